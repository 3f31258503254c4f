
// The one live connection. It finds out what the user may read, and watches that: over a websocket, which does not
// count against the browser's six connections to a host. If that fails, it streams by `fetch` while the tab is visible.

/** Times in milliseconds: for a websocket to open, between two heartbeats on it, and before a first reconnection. */
const UPGRADE_DEADLINE = 10000;
const HEARTBEAT = 20000;
const FIRST_RETRY = 200;
/** Number of missed revisions above which reading again is cheaper than catching up. */
const RESUMED_REVISIONS = 10000n;

const PROGRESS_REQUEST = { progress_request: {} };

/**
 * @typedef {object} WatchAnswer
 * @property {{ revision?: string }} header
 * @property {string} [watch_id]
 * @property {boolean} [created]
 * @property {boolean} [canceled]
 * @property {string} [cancel_reason]
 * @property {string} [compact_revision]
 * @property {{ kv: Record<string, string> }[]} [events]
 */

/** @typedef {(token: string | null, requests: object[], signal: AbortSignal) => AsyncGenerator<string>} Transport */

/** @type {Transport} */
async function* linesOfWebsocket(token, requests, signal) {
  const address = new URL("v3/watch", location.href);
  address.protocol = address.protocol.replace("http", "ws");
  const socket = new WebSocket(address, token ? ["Bearer", token] : []);
  /** @type {string[]} */
  const lines = [];
  let isClosed = false;
  let isSilent = false;
  let wake = () => {};
  const close = () => {
    isClosed = true;
    wake();
  };
  const opening = setTimeout(close, UPGRADE_DEADLINE);
  // Scripts do not see the member's pings, so only an answer shows that the connection still exists.
  const heartbeat = setInterval(() => {
    if (isSilent) close();
    else socket.send(toJson(PROGRESS_REQUEST));
    isSilent = true;
  }, HEARTBEAT);
  socket.onopen = () => {
    clearTimeout(opening);
    for (const request of requests) socket.send(toJson(request));
  };
  socket.onmessage = ({ data }) => {
    isSilent = false;
    lines.push(data);
    wake();
  };
  socket.onclose = close;
  signal.addEventListener("abort", close);
  try {
    while (!isClosed || lines.length > 0) {
      if (lines.length === 0) await new Promise((resolve) => { wake = () => resolve(null); });
      yield* lines.splice(0);
    }
  } finally {
    clearTimeout(opening);
    clearInterval(heartbeat);
    socket.close();
  }
}

/** @type {Transport} */
async function* linesOfFetch(token, requests, signal) {
  const { body } = await post(token, "watch", requests.map(toJson).join(""), signal);
  const reader = body?.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  while (reader) {
    const { value, done } = await reader.read();
    if (done) return;
    const lines = (rest + value).split("\n");
    rest = lines.pop() ?? "";
    yield* lines;
  }
}

/**
 * Yields the answers of a watch stream, and closes it when the caller stops. Any other end is a `Failure`.
 * @param {Session} session
 * @param {Link["transport"]} transport
 * @param {object[]} requests
 * @param {AbortSignal} signal
 * @returns {AsyncGenerator<WatchAnswer, never>}
 */
async function* watch(session, transport, requests, signal) {
  const closing = new AbortController();
  const lines = transport === "websocket" ? linesOfWebsocket : linesOfFetch;
  try {
    signal.throwIfAborted();
    for await (const line of lines(session.token, requests, AbortSignal.any([signal, closing.signal]))) {
      signal.throwIfAborted();
      const { result, error } = JSON.parse(line);
      if (!result) throw new Failure(error ?? {});
      if (result.canceled && !result.compact_revision) throw new Failure({ message: result.cancel_reason?.split("desc = ").at(-1) });
      yield result;
    }
  } catch (error) {
    if (error instanceof Failure) throw error;
  } finally {
    closing.abort();
  }
  throw new Failure({ message: "the connection has ended" });
}

let connection = new AbortController();

/** Closes the live connection. Opens a new one, unless the page waits for a login. */
function reconnect() {
  connection.abort();
  connection = new AbortController();
  if (!model.login) stayConnected(model.session, connection.signal);
}

/**
 * @param {Session} session
 * @param {AbortSignal} signal
 */
async function stayConnected(session, signal) {
  const { link } = session;
  link.state = "connecting";
  while (!signal.aborted) {
    const failure = await connect(session, signal).then(() => null, failureOf);
    if (signal.aborted) return;
    const wasLive = hasState(link, "live");
    if (failure?.needsLogin || (failure?.isDenied && session.user === null)) return askForLogin(session);
    if (failure) link.state = wasLive ? "connecting" : "broken";
    // The member may return from an older copy, whose revisions mean other changes. And if no watch gets through,
    // each attempt must read the keys again.
    if (hasState(link, "broken")) link.canResume = false;
    link.problem = failure?.message ?? "";
    changed();
    if (hasState(link, "paused")) return;
    // After a failure, the websocket gets another chance. A tab that returns from hiding does not wait for it again.
    link.transport = "websocket";
    await pause(wasLive ? FIRST_RETRY : RETRY);
  }
}

/** @type {(link: Link, state: Link["state"]) => boolean} */
const hasState = (link, state) => link.state === state;

/**
 * Connects once, and follows the changes until that fails. Returns if there is nothing to follow for now.
 * @param {Session} session
 * @param {AbortSignal} signal
 */
async function connect(session, signal) {
  const { link } = session;
  const spans = await survey(session, signal);
  changed();
  if (spans.length === 0) {
    link.state = "connecting";
    return;
  }
  if (link.transport === "websocket") {
    const failure = await follow(session, spans, signal).catch(failureOf);
    if (signal.aborted || hasState(link, "live")) throw failure;
    link.transport = "fetch";
  }
  if (document.hidden) {
    link.state = "paused";
    return;
  }
  await follow(session, spans, signal);
}

/**
 * Reads which keys the user may read, and how many there are. Reloads the page's data unless a watch can catch up.
 * @param {Session} session
 * @param {AbortSignal} signal
 */
async function survey(session, signal) {
  let { cluster } = session;
  /** @type {(range: { from: string, end: string }) => Promise<Span>} */
  const counted = async (range) => {
    const answer = await call(session, "kv/range", { ...rangeOf(range), count_only: true, serializable: true }, signal);
    cluster = answer.header.cluster_id;
    return { ...range, keys: Number(answer.count ?? 0), revision: revisionOf(answer) };
  };
  const all = await counted({ from: "\0", end: END }).catch((error) => {
    if (!failureOf(error).isDenied || session.user === null) throw error;
    return null;
  });
  // Who may read all keys gets them also if the roles cannot be read. The member checks each write anyway.
  const permissions = session.user === null ? null : await permissionsOf(session, signal).catch((error) => {
    if (!all || signal.aborted) throw error;
    return null;
  });
  const spans = all ? [all] : await Promise.all(rangesOf(permissions ?? [], "READ").map(counted));
  session.writable = permissions && rangesOf(permissions, "WRITE");
  const before = session.spans ?? [];
  const hasSameKeys = session.spans !== null && cluster === session.cluster && spans.length === before.length
    && spans.every(({ from, end }, place) => from === before[place].from && end === before[place].end);
  const canCatchUp = hasSameKeys && session.link.canResume && spans.every(({ revision }, place) => {
    const missed = revision - before[place].revision;
    return missed >= 0n && missed <= RESUMED_REVISIONS;
  });
  if (canCatchUp) return before;
  session.spans = spans;
  session.cluster = cluster;
  session.link.canResume = true;
  reload(session, !hasSameKeys);
  return spans;
}

/** @typedef {{ permType?: string, key?: string, range_end?: string }} Permission */

/**
 * Returns the permissions of the user's roles.
 * @param {Session} session
 * @param {AbortSignal} signal
 * @returns {Promise<Permission[]>}
 */
async function permissionsOf(session, signal) {
  /** @type {{ roles?: string[] }} */
  const { roles = [] } = await call(session, "auth/user/get", { name: session.user }, signal);
  if (roles.includes("root")) return [{ permType: "READWRITE", range_end: btoa("\0") }];
  /** @type {{ perm?: Permission[] }[]} */
  const answers = await Promise.all(roles.map((role) => call(session, "auth/role/get", { role }, signal)));
  return answers.flatMap(({ perm = [] }) => perm);
}

/**
 * Returns the ranges with an access. Those that overlap or touch are joined.
 * @param {Permission[]} all
 * @param {"READ" | "WRITE"} access
 */
function rangesOf(all, access) {
  const permissions = all.filter(({ permType = "READ" }) => permType.includes(access));
  const ranges = permissions.map(({ key = "", range_end = "" }) => {
    const end = atob(range_end) || atob(key) + "\0";
    return { from: atob(key) || "\0", end: atob(range_end) === "\0" ? END : end };
  });
  /** @type {typeof ranges} */
  const joined = [];
  for (const range of ranges.filter(({ from, end }) => from < end).sort((a, b) => (a.from < b.from ? -1 : 1))) {
    const last = joined.at(-1);
    if (!last || last.end < range.from) joined.push(range);
    else if (last.end < range.end) last.end = range.end;
  }
  return joined;
}

/**
 * Applies the changes of the spans to the session, until the stream fails.
 * @param {Session} session
 * @param {Span[]} spans
 * @param {AbortSignal} signal
 */
async function follow(session, spans, signal) {
  const { link } = session;
  const requests = spans.map((span, place) => ({
    create_request: { ...rangeOf(span), start_revision: span.revision + 1n, watch_id: place + 1 },
  }));
  // A proxy that buffers the stream passes no answer.
  const late = new AbortController();
  const creating = setTimeout(() => late.abort(), DEADLINE);
  let created = 0;
  try {
    for await (const answer of watch(session, link.transport, requests, AbortSignal.any([signal, late.signal]))) {
      if (answer.compact_revision) {
        link.canResume = false;
        throw new Failure({ message: "the missed changes were compacted" });
      }
      if (answer.created) created += 1;
      if (created === spans.length) {
        clearTimeout(creating);
        link.state = "live";
      }
      if (isProgress(answer)) {
        for (const span of spans) if (span.revision < revisionOf(answer)) span.revision = revisionOf(answer);
      }
      for (const { kv } of answer.events ?? []) takeChange(session, spans[Number(answer.watch_id) - 1], changeOf(kv));
      changedSoon();
    }
  } finally {
    clearTimeout(creating);
  }
}

/**
 * Returns whether an answer says that the stream has delivered all events up to its revision.
 * @param {WatchAnswer} answer
 */
const isProgress = (answer) => answer.watch_id === "-1" && !answer.created;

/**
 * @param {Session} session
 * @param {Span} span
 * @param {Change} change
 */
function takeChange(session, span, change) {
  span.revision = change.revision;
  if (change.version === 0) span.keys -= 1;
  if (change.version === 1) span.keys += 1;
  for (const missed of session.missed) missed.push(change);
  for (const folder of session.folders.values()) changeFolder(folder, change);
  if (session.search) changeMatches(session.search, change);
  if (session.entry) changeEntry(session, session.entry, change);
}

/** Keeps true what no watch tells: whether the member has a leader, and whether its cluster is a standby. */
async function keepCheckingHealth() {
  /** @param {string} path of a probe, which needs no user */
  const probe = (path) => fetch(path, { cache: "no-store", signal: AbortSignal.timeout(DEADLINE) });
  for (; ; await pause(RETRY)) {
    if (document.hidden) continue;
    try {
      const whole = await (await probe("health")).json();
      // A full store stays current, but its alarm hides every other reason.
      model.isFull = /NOSPACE/.test(whole.reason);
      const { health, reason } = model.isFull ? await (await probe("health?exclude=NOSPACE")).json() : whole;
      const cause = /no leader/i.test(reason) ? "No leader answers" : `The cluster is not healthy (${visible(reason)})`;
      model.outage = health === "true" ? "" : `${cause}. The keys shown may be old, and changes may fail.`;
      const { session } = model;
      // Without a leader, the member does not tell its role.
      if (!/no leader/i.test(reason)) {
        const primary = await probe("primary");
        const isStandby = /role is (standby|halted)/.test(await primary.text());
        if (primary.ok || isStandby) session.isStandby = isStandby;
      }
      renewReadings(session);
    } catch {
      model.outage = "The member does not answer. The keys shown may be old.";
    }
    changed();
  }
}
