
// Reads. They follow from the model: an action only says what is wanted. All are serializable, so they work without
// a leader and at a standby, and the watch keeps their results current.

/** Time between two attempts, in milliseconds. */
const RETRY = 2000;
/** How often a read is repeated at once if its member is behind the watch, and the pause before each repeat. */
const LAGGING_READS = 20;
const LAGGING_PAUSE = 50;

/** @typedef {(signal: AbortSignal, missed: Change[]) => Promise<void>} Work */

/**
 * Starts each read that the model lacks.
 * @param {Session} session
 */
function startReads(session) {
  if (!session.spans) return;
  const { folders, search, usage, entry, editor } = session;
  if (entry) readEntry(session, entry, editor);
  for (const folder of folders.values()) readFolder(session, folder);
  if (search) readMatches(session, search);
  for (const [prefix, folder] of usage) {
    if (!folder.isDue) continue;
    run(session, folder.job, async (signal) => {
      folder.answer = await call(session, "setstone/usage", { prefix: btoa(prefix), depth: 1 }, signal);
      noteRead(folder);
    });
  }
}

/** @param {{ at: Date | null, isDue: boolean }} reading */
function noteRead(reading) {
  reading.at = new Date();
  reading.isDue = false;
}

/** Age in milliseconds at which a reading is repeated. */
const READING_AGE = 3000;
/** Number of keys above which counting the usage costs the member too much to repeat it unasked. */
const RECOUNTED_KEYS = 10000;

/**
 * Repeats the readings that have aged. Not with a login: each call renews a token, so an open page would never log out.
 * @param {Session} session
 */
function renewReadings(session) {
  if (session.token !== null) return;
  const { entry, usage } = session;
  const readings = [entry?.history, ...(entry?.leases.values() ?? []), ...(totalKeys(session) <= RECOUNTED_KEYS ? usage.values() : [])];
  for (const reading of readings) {
    if (reading?.at && Math.abs(Date.now() - reading.at.getTime()) >= READING_AGE) reading.isDue = true;
  }
}

/**
 * Does the work of a job, unless the job is busy or was denied. The work gets the watch events that arrive
 * meanwhile, because its answer may be older than they are.
 * @param {Session} session
 * @param {Job} job
 * @param {Work} work
 * @param {string} [undone] what the login form says if the login has ended
 */
async function run(session, job, work, undone) {
  if (job.isBusy || job.failure?.isDenied) return;
  job.isBusy = true;
  const { signal } = session.reads;
  /** @type {Change[]} */
  const missed = [];
  session.missed.add(missed);
  const failure = await work(signal, missed).then(() => null, failureOf).finally(() => session.missed.delete(missed));
  job.failure = signal.aborted ? null : failure;
  if (job.failure) {
    if (job.failure.needsLogin) askForLogin(session, undone);
    changed();
    await pause(RETRY);
  }
  job.isBusy = false;
  changed();
}

/**
 * Reads everything again, because changes were missed. What is shown stays until it is replaced, unless the user may
 * now read other keys.
 * @param {Session} session
 * @param {boolean} hasOtherKeys
 */
function reload(session, hasOtherKeys) {
  session.reads.abort();
  session.reads = new AbortController();
  if (!session.folders.has("")) session.folders.set("", newFolder(""));
  for (const folder of session.folders.values()) {
    folder.next = folder.prefix;
    folder.job = newJob();
    if (hasOtherKeys) folder.items = [];
  }
  if (session.search) session.search = newSearch(session.search.needle, session.search.wanted);
  for (const prefix of session.usage.keys()) session.usage.set(prefix, { answer: null, ...newReading() });
  const { entry } = session;
  if (!entry) return;
  entry.asOf = 0n;
  entry.history = null;
  entry.leases.clear();
  entry.job = newJob();
  if (!spanOf(session, entry.key)) {
    entry.current = undefined;
    entry.chosen = null;
    entry.against = null;
  }
}

/**
 * Returns the span with a key, if the user may read the key.
 * @param {Session} session
 * @param {string} key
 */
const spanOf = (session, key) => session.spans?.find((span) => span.from <= key && key < span.end);

/**
 * Reads a range at a revision that the watch has reached, or at a later one. Behind a load balancer, the member that
 * answers may be behind the one that delivers the watch.
 * @param {Session} session
 * @param {Span | undefined} span
 * @param {object} request
 * @param {AbortSignal} signal
 */
async function readCurrent(session, span, request, signal) {
  const watched = span?.revision ?? 0n;
  for (let attempt = 0; attempt < LAGGING_READS; attempt += 1) {
    const answer = await call(session, "kv/range", { ...request, serializable: true }, signal);
    if (revisionOf(answer) >= watched) return answer;
    await pause(LAGGING_PAUSE);
  }
  throw new Failure({ message: "the member is behind the others" });
}

/**
 * Reads some of the first keys of a range that the user may read. `next` is where to continue; `end` if nothing is left.
 * @param {Session} session
 * @param {{ from: string, end: string, limit: number }} range
 * @param {AbortSignal} signal
 * @returns {Promise<{ keys: string[], next: string }>}
 */
async function readKeys(session, { from, end, limit }, signal) {
  const [span, following] = (session.spans ?? []).filter((one) => one.end > from && one.from < end);
  if (!span) return { keys: [], next: end };
  const range = rangeOf({ from: from > span.from ? from : span.from, end: end < span.end ? end : span.end });
  /** @type {{ kvs?: { key: string }[], more?: boolean }} */
  const { kvs = [], more } = await readCurrent(session, span, { ...range, limit, keys_only: true }, signal);
  const keys = kvs.map((pair) => atob(pair.key));
  return { keys, next: more ? keys.at(-1) + "\0" : (following?.from ?? end) };
}
