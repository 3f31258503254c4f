
// The open key: its value, its lease and its history.

/** Number of older revisions that are read at a time, and of new ones that the list takes from the watch. */
const REVISIONS = 10;
const LIVE_REVISIONS = 100;
/** Time of silence after which a search for a deletion first asks again, in milliseconds. */
const PROGRESS_PATIENCE = 1000;

/**
 * @param {string} key
 * @returns {Entry}
 */
const newEntry = (key) => ({
  key,
  current: undefined,
  asOf: 0n,
  history: null,
  chosen: null,
  against: null,
  wanted: REVISIONS,
  form: null,
  leases: new Map(),
  deletion: "none",
  note: "",
  saved: 0n,
  job: newJob(),
});

/**
 * Notes what a key is at a revision of the store, unless a later state is known.
 * @param {Session} session
 * @param {Entry} entry
 * @param {Change | null} pair
 * @param {bigint} revision
 */
function learn(session, entry, pair, revision) {
  if (revision < entry.asOf) return;
  entry.asOf = revision;
  if (entry.current === undefined || pair?.revision !== entry.current?.revision) {
    if (entry.deletion === "unknown") entry.deletion = "none";
    entry.note = "";
    // The end of a lease may be the cause.
    if (!pair) entry.leases.clear();
  }
  entry.current = pair;
  settleWrite(session);
}

/**
 * Applies a watch event.
 * @param {Session} session
 * @param {Entry} entry
 * @param {Change} change
 */
function changeEntry(session, entry, change) {
  const { history } = entry;
  if (change.key !== entry.key || !history || change.revision <= history.asOf) return;
  history.asOf = change.revision;
  if (history.newer > 0 || history.changes.length >= entry.wanted + LIVE_REVISIONS) history.newer += 1;
  else history.changes.unshift(change);
  learn(session, entry, change.version > 0 ? change : null, change.revision);
}

/**
 * Reads what the open key lacks.
 * @param {Session} session
 * @param {Entry} entry
 * @param {Editor | null} editor
 */
function readEntry(session, entry, editor) {
  const { history } = entry;
  if (!history) {
    run(session, entry.job, (signal, missed) => readPair(session, entry, signal, missed));
    return;
  }
  if (lacksRevisions(entry, history)) {
    run(session, history.job, (signal) => readOlder(session, entry.key, history, signal), "older revisions were not read");
  } else if (history.isDue) {
    run(session, history.job, (signal) => dropCompacted(session, entry.key, history, signal));
  }
  const undated = history.changes.filter((change) => !history.times.has(change));
  if (undated.length > 0) run(session, history.dating, (signal) => readTimes(session, history, undated, signal));
  const ids = [entry.chosen ?? entry.current, editor?.base].flatMap((pair) => (pair?.lease ? [pair.lease] : []));
  for (const id of entry.leases.keys()) if (!ids.includes(id)) entry.leases.delete(id);
  for (const id of ids) {
    const lease = entry.leases.get(id) ?? { life: "unknown", ...newReading() };
    entry.leases.set(id, lease);
    if (!lease.isDue || lease.life === "gone") continue;
    run(session, lease.job, async (signal) => {
      const { TTL = 0, grantedTTL = 0 } = await call(session, "lease/timetolive", { ID: id }, signal);
      lease.life = Number(TTL) < 0 ? "gone" : { granted: Number(grantedTTL), left: Number(TTL) };
      noteRead(lease);
    });
  }
}

/** @type {(entry: Entry, history: Revisions) => boolean} */
const lacksRevisions = ({ wanted }, { isComplete, changes }) => !isComplete && changes.length < wanted;

/**
 * @param {Session} session
 * @param {Entry} entry
 * @param {AbortSignal} signal
 * @param {Change[]} missed
 */
async function readPair(session, entry, signal, missed) {
  const key = btoa(entry.key);
  const answer = await readCurrent(session, spanOf(session, entry.key), { key }, signal);
  const pair = pairOf(answer);
  const asOf = revisionOf(answer);
  entry.history = {
    changes: pair ? [pair] : [], asOf, newer: 0, isComplete: false, at: new Date(), isDue: false, job: newJob(),
    times: new WeakMap(), dating: newJob(),
  };
  learn(session, entry, pair, asOf);
  for (const change of missed) changeEntry(session, entry, change);
}

/**
 * Adds the change before the oldest one of the list.
 * @param {Session} session
 * @param {string} key
 * @param {Revisions} history
 * @param {AbortSignal} signal
 */
async function readOlder(session, key, history, signal) {
  const oldest = history.changes.at(-1);
  const revision = oldest ? oldest.revision - 1n : history.asOf;
  const wasAbsent = !oldest || oldest.version === 1;
  const older = await (wasAbsent ? lastDeletion : pairAt)(session, key, revision, signal);
  if (older) history.changes.push(older);
  else history.isComplete = true;
}

/**
 * @param {Session} session
 * @param {Revisions} history
 * @param {Change[]} changes the newest first
 * @param {AbortSignal} signal
 */
async function readTimes(session, history, changes, signal) {
  const request = { first_revision: changes.at(-1)?.revision, last_revision: changes[0].revision };
  /** @type {{ spans?: TimeSpan[] }} */
  const { spans = [] } = await call(session, "setstone/times", request, signal);
  for (const change of changes) {
    const span = spans.find(({ last_revision = 0 }) => BigInt(last_revision) >= change.revision);
    history.times.set(change, span && BigInt(span.first_revision ?? 0) <= change.revision ? span : {});
  }
}

/**
 * Removes the changes that a compaction has taken from the store.
 * @param {Session} session
 * @param {string} key
 * @param {Revisions} history
 * @param {AbortSignal} signal
 */
async function dropCompacted(session, key, history, signal) {
  const { changes } = history;
  for (let oldest = changes.at(-1); oldest; oldest = changes.at(-1)) {
    // A value stays as long as any revision at which it held.
    const revision = oldest.version === 0 ? oldest.revision : (changes.at(-2)?.revision ?? 1n) - 1n;
    if (revision === 0n) break;
    const request = { key: btoa(key), revision, count_only: true, serializable: true };
    const failure = await call(session, "kv/range", request, signal).then(() => null, failureOf);
    if (!failure) break;
    if (!failure.isCompacted) throw failure;
    changes.pop();
    history.isComplete = true;
  }
  noteRead(history);
}

/** @typedef {(session: Session, key: string, revision: bigint, signal: AbortSignal) => Promise<Change | null>} Past */

/**
 * Returns the pair at a revision, or null if that revision was compacted.
 * @type {Past}
 */
const pairAt = (session, key, revision, signal) =>
  call(session, "kv/range", { key: btoa(key), revision, serializable: true }, signal).then(pairOf, (error) => {
    if (failureOf(error).isCompacted) return null;
    throw error;
  });

/**
 * Returns the last deletion of a key up to a revision, or null if the store has none. Only a watch tells deletions.
 * @type {Past}
 */
async function lastDeletion(session, key, revision, signal) {
  /** @type {Change | null} */
  let last = null;
  let start = 1n;
  // The member may drop a progress request, and a stream by `fetch` cannot repeat it. So the stream is repeated.
  for (let patience = PROGRESS_PATIENCE; ; patience *= 2) {
    const create_request = { key: btoa(key), start_revision: start, filters: ["NOPUT"] };
    const transport = session.link.state === "live" ? session.link.transport : "fetch";
    const ending = AbortSignal.any([signal, AbortSignal.timeout(patience)]);
    try {
      for await (const answer of watch(session, transport, [{ create_request }, PROGRESS_REQUEST], ending)) {
        for (const deletion of (answer.events ?? []).map(({ kv }) => changeOf(kv))) {
          if (deletion.revision > revision) return last;
          last = deletion;
          start = deletion.revision;
        }
        if (isProgress(answer) && revisionOf(answer) >= revision) return last;
        if (!answer.compact_revision) continue;
        last = null;
        start = BigInt(answer.compact_revision);
        if (start > revision) return null;
        break;
      }
    } catch (error) {
      if (signal.aborted || !ending.aborted) throw error;
      if (patience > DEADLINE) throw noAnswer();
    }
  }
}

/**
 * Deletes the open key, if it is still at the revision that the user sees.
 * @param {Session} session
 * @param {Entry} entry
 * @param {Change} seen
 */
async function remove(session, entry, seen) {
  if (entry.deletion === "sending" || !confirm(`Delete ${nameOf(entry.key)}?`)) return;
  const wasUnknown = entry.deletion === "unknown";
  entry.deletion = "sending";
  entry.note = "";
  try {
    const request = { request_delete_range: { key: btoa(entry.key) } };
    const { pair, revision } = await unlessChanged(session, entry.key, seen, request);
    entry.deletion = "none";
    learn(session, entry, pair, revision);
    if (pair) entry.note = "The key has changed since you asked to delete it, so its new value stays.";
  } catch (error) {
    const failure = failureOf(error);
    const mayApply = (wasUnknown || !failure.isRefusal) && entry.current?.revision === seen.revision;
    entry.deletion = mayApply ? "unknown" : "none";
    const isUndone = failure.isRefusal && !wasUnknown;
    if (isUndone) entry.note = failure.needsLogin ? "Not deleted, because the login had ended." : `Not deleted: ${failure.message}.`;
    if (failure.needsLogin) askForLogin(session, isUndone ? "the key was not deleted" : undefined);
  }
  changed();
}
