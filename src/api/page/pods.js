
// The page of the admin port. It asks this port for the reports of all pods and for the decisions, again and
// again. What a report has is decided by the member; this page only compares the reports.

const INTERVAL = 2000;
const DEADLINE = 10000;

/**
 * The parts of a member's status that this page reads. `crates/base/src/status.rs` defines them.
 * @typedef {{id: string, name: string, learner: boolean}} Member
 * @typedef {{node: ?string, zone: ?string}} Place
 * @typedef {{members: number, nodes: ?number, zones: ?number, locations: {ordinal: number, location: Place}[]}} Survival
 * @typedef {object} Status
 * @property {string} name
 * @property {string} version
 * @property {boolean} ready
 * @property {boolean} serving
 * @property {{name: string, holds: boolean, detail: string}[]} clauses
 * @property {{decided: string, hint: ?string}} start
 * @property {?{start: number, decided: string}} lastStop
 * @property {string[]} unreached
 * @property {{is: string, lost?: boolean, cluster: string, node: string, boot: number, stateBytes: number,
 *   logBytes: number, snapshotBytes: number, freeBytes: number, sick: ?string}} disk
 * @property {{leader: ?string, term: number, lastIndex: number, committedIndex: number, appliedIndex: number,
 *   revision: number, failure: ?string}} consensus
 * @property {Member[]} members
 * @property {Place} location
 * @property {?Survival} survival
 * @property {?string} follows
 * @property {?{seconds: ?number, revisions: ?number}} lag
 */

/**
 * The answers of `/pods` and `/events`. A pod has either a status, or an address and a reason.
 * @typedef {{ordinal: number, isAnswering?: boolean, status?: Status, address?: string, reason?: string}} Pod
 * @typedef {{code: string, severity: string, member: ?string, text: string, nextStep: string}} Problem
 * @typedef {{pods: Pod[], problems: Problem[]}} Reports
 * @typedef {{number: number, at: string, source: string, text: string}} Decision
 */

/**
 * What the reports say together.
 * @typedef {{id: ?string, leader: ?string, members: Member[], survival: ?Survival, committed: number}} Cluster
 */

/** Returns the ordinal of a node id such as `2#1841`. */
const ordinalOf = (/** @type {string} */ id) => Number(id.split("#")[0]);

/** Returns the status of the member that serves this page. */
const ownStatus = (/** @type {Pod[]} */ pods) => pods.find((pod) => pod.isAnswering).status;

/** Returns the conditions of readiness that do not hold. */
const failing = (/** @type {Status} */ report) => report.clauses.filter((clause) => !clause.holds);

/**
 * @param {Pod[]} pods
 * @returns {Cluster}
 */
function compare(pods) {
  const reports = pods.map((pod) => pod.status).filter(Boolean);
  reports.sort((a, b) => b.consensus.term - a.consensus.term || b.consensus.appliedIndex - a.consensus.appliedIndex);
  // A member remembers its leader for a while after it has last heard from it.
  const led = reports.find((report) => report.consensus.leader && failing(report).every(({ name }) => name !== "leader known"));
  const knowing = reports.find((report) => report.members.length > 0);
  return {
    id: knowing?.disk.cluster,
    leader: led?.consensus.leader,
    members: knowing?.members ?? [],
    survival: [led, ...reports].find((report) => report?.survival)?.survival,
    committed: Math.max(0, ...reports.map((report) => report.consensus.committedIndex)),
  };
}

/**
 * Returns the member whose disk a pod has. A pod that does not answer is taken to have the newest disk of its ordinal.
 * @param {Pod} pod
 * @param {Cluster} cluster
 */
function memberOf({ ordinal, status }, cluster) {
  if (!status) return cluster.members.findLast((member) => ordinalOf(member.id) === ordinal);
  const counts = status.disk.cluster === cluster.id && !status.disk.lost;
  return cluster.members.find((member) => counts && member.id === status.disk.node);
}

/**
 * @param {Pod} pod
 * @param {Cluster} cluster
 */
const nameOf = (pod, cluster) => visible(pod.status?.name || memberOf(pod, cluster)?.name || pod.address);

/**
 * @param {Pod} pod
 * @param {Cluster} cluster
 */
function role(pod, cluster) {
  const member = memberOf(pod, cluster);
  if (!member) return cluster.members.length > 0 ? "not a member" : "–";
  if (member.id === cluster.leader) return "leader";
  return member.learner ? "learner" : "voter";
}

/**
 * Returns the state of the cluster in a sentence or two. Without a leader, it begins with the cause.
 * @param {Pod[]} pods
 * @param {Cluster} cluster
 */
function headline(pods, cluster) {
  const ready = `${pods.filter((pod) => pod.status?.ready).length} of ${count(pods.length, "pod")} ready`;
  if (cluster.leader) {
    const leader = cluster.members.find((member) => member.id === cluster.leader);
    return `${ready}, leader: ${visible(leader?.name || cluster.leader)}`;
  }
  const own = ownStatus(pods);
  if (cluster.members.length === 0 && failing(own).some(({ name }) => name === "disk open")) {
    return `${visible(own.name)} is opening its disk, so the state of the other pods is unknown.`;
  }
  const voters = cluster.members.filter((member) => !member.learner);
  const missing = voters.filter((voter) => !pods.some((pod) => pod.status && memberOf(pod, cluster) === voter));
  if (voters.length > 0 && 2 * missing.length >= voters.length) {
    const names = missing.map((voter) => visible(voter.name || voter.id)).join(", ");
    return `No majority: ${missing.length} of ${voters.length} voters ${missing.length === 1 ? "is" : "are"} missing (${names}).`;
  }
  const silent = pods.filter((pod) => !pod.status).map((pod) => nameOf(pod, cluster));
  return silent.length > 0 ? `No leader, and no answer from ${silent.join(", ")}.` : `No leader, ${ready}.`;
}

/**
 * Returns the state of a pod in a few words, their class, and the reasons why the pod does not serve.
 * @param {Pod} pod
 */
function state({ status: report, reason }) {
  if (!report) return { text: "No answer", look: "bad", reasons: [reason] };
  if (report.disk.sick) return { text: "Sick disk", look: "bad", reasons: [report.disk.sick] };
  if (report.ready && report.serving) return { text: "Ready", look: "good", reasons: [] };
  const reasons = failing(report).map((clause) => clause.name + (clause.detail ? ": " + clause.detail : ""));
  if (report.ready) return { text: "Ready, but does not serve", look: "quiet", reasons };
  return { text: "Not ready", look: "bad", reasons };
}

/**
 * @param {Pod} pod
 * @param {Cluster} cluster
 */
function behind(pod, cluster) {
  if (!pod.status || pod.status.consensus.lastIndex === 0) return "–";
  const entries = cluster.committed - pod.status.consensus.appliedIndex;
  return entries > 0 ? count(entries, "entry", "entries") : "0";
}

/** @param {Status} [report] */
function disk(report) {
  if (!report) return "–";
  const { stateBytes, logBytes, snapshotBytes, freeBytes } = report.disk;
  const free = freeBytes ? `, ${size(freeBytes)} free` : "";
  return size(stateBytes + logBytes + snapshotBytes) + free;
}

/**
 * Returns the details of a pod as pairs of a title and a text.
 * @param {Pod} pod
 * @param {string} name
 */
function details(pod, name) {
  const report = pod.status;
  if (!report) return [["address", pod.address]];
  const { disk, consensus, start, lastStop } = report;
  return [
    ["start", start.decided],
    ["what helps", start.hint],
    ["last stop", lastStop && `of start ${lastStop.start}: ${lastStop.decided}`],
    ["disk", `${disk.is}; node ${disk.node}, start ${disk.boot}`],
    ["consensus", `term ${consensus.term}, applied ${consensus.appliedIndex} of ${consensus.lastIndex}`],
    ["failure", consensus.failure],
    ["store, log, snapshots", [disk.stateBytes, disk.logBytes, disk.snapshotBytes].map(size).join(", ")],
    ["no answer from", report.unreached.join("; ")],
    ["version", report.version],
  ].filter(([, text]) => text && text !== name);
}

/**
 * Rows by ordinal. A row stays, and only its texts change, so that focus and selection stay too.
 * @type {Map<number, Record<string, HTMLElement>>}
 */
const rows = new Map();

/** @param {number} ordinal */
function addRow(ordinal) {
  const cell = (label) => make("td", { role: "cell", "data-label": label });
  /** @type {Record<string, HTMLElement>} */
  const row = {
    name: make("summary"), facts: make("dl"),
    role: cell("Role"), state: make("td", { role: "cell" }), behind: cell("Behind"), disk: cell("Disk"),
    node: cell("Node"), zone: cell("Zone"),
  };
  const head = make("th", { role: "rowheader", scope: "row" }, make("details", {}, row.name, row.facts));
  row.line = make("tr", { role: "row" }, head, row.role, row.state, row.behind, row.disk, row.node, row.zone);
  const after = [...rows.keys()].filter((other) => other > ordinal).sort((a, b) => a - b)[0];
  byId("pods").insertBefore(row.line, rows.get(after)?.line ?? null);
  rows.set(ordinal, row);
  return row;
}

/**
 * Replaces the children of an element, if its text changes.
 * @param {HTMLElement} element
 * @param {Node[]} children
 */
function setChildren(element, children) {
  const made = make("div", {}, ...children);
  if (made.textContent !== element.textContent) element.replaceChildren(...made.childNodes);
}

/**
 * @param {Pod} pod
 * @param {Cluster} cluster
 */
function showPod(pod, cluster) {
  const row = rows.get(pod.ordinal) ?? addRow(pod.ordinal);
  const name = nameOf(pod, cluster);
  setText(row.name, name);
  const facts = details(pod, name).flatMap(([title, text]) => [make("dt", {}, title), make("dd", {}, visible(text))]);
  setChildren(row.facts, facts);
  setText(row.role, role(pod, cluster));
  const { text, look, reasons } = state(pod);
  const lines = reasons.map((reason) => make("li", {}, visible(reason)));
  const title = make("strong", { class: look }, text);
  setChildren(row.state, lines.length > 0 ? [title, make("ul", {}, ...lines)] : [title]);
  setText(row.behind, behind(pod, cluster));
  setText(row.disk, disk(pod.status));
  const place = cluster.survival?.locations.find((one) => one.ordinal === pod.ordinal)?.location ?? pod.status?.location;
  setText(row.node, visible(place?.node ?? "–"));
  setText(row.zone, visible(place?.zone ?? "–"));
}

/** @param {Problem} problem */
function notice({ code, severity, member, text, nextStep }) {
  const title = make("strong", {}, visible(`${severity} ${code}${member ? ` (${member})` : ""}: `));
  const look = severity === "info" ? "quiet" : "notice";
  return make("p", { class: look }, title, visible(text), make("br"), visible(`Next step: ${nextStep}`));
}

/** @param {Status} report */
function following({ follows, lag }) {
  if (!lag) return "";
  return ` It follows the cluster ${follows}. Lag: ${lag.seconds ?? "unknown"} seconds, ${lag.revisions ?? "unknown"} revisions.`;
}

/** @param {?Survival} survival */
function mayFail(survival) {
  if (!survival) return "";
  const { members, nodes, zones } = survival;
  return `May still fail: members ${members}, nodes ${nodes ?? "unknown"}, zones ${zones ?? "unknown"}.`;
}

/**
 * @param {string} text
 * @param {boolean} isBad
 */
function showSummary(text, isBad) {
  setText(byId("summary"), text);
  byId("summary").classList.toggle("bad", isBad);
}

/** @param {Reports} reports */
function showPods({ pods, problems }) {
  const own = ownStatus(pods);
  const cluster = compare(pods);
  for (const pod of pods) showPod(pod, cluster);
  for (const [ordinal, row] of rows) {
    if (pods.some((pod) => pod.ordinal === ordinal)) continue;
    row.line.remove();
    rows.delete(ordinal);
  }
  showSummary(headline(pods, cluster), !cluster.leader);
  setText(byId("survival"), cluster.leader ? mayFail(cluster.survival) : "");
  setText(byId("source"), `As ${visible(own.name)} sees it. Cluster ${own.disk.cluster}, revision ${own.consensus.revision}.${following(own)}`);
  setChildren(byId("notices"), problems.map(notice));
}

/**
 * Takes back every statement about the present, because the member that serves this page does not answer.
 * @param {?{name: string, at: Date}} last its last answer
 */
function showUnknown(last) {
  showSummary(`${visible(last?.name ?? "This member")} does not answer, so the state of all pods is unknown.`, true);
  setText(byId("survival"), "");
  const since = last ? `Its last answer came at ${last.at.toLocaleTimeString()}. ` : "";
  setText(byId("source"), `${since}The page keeps trying. Every other pod serves the same page.`);
  byId("notices").replaceChildren();
  for (const row of rows.values()) {
    setChildren(row.state, [make("strong", { class: "quiet" }, "Unknown")]);
    for (const cell of [row.role, row.behind, row.disk]) setText(cell, "–");
    row.facts.replaceChildren();
  }
}

/**
 * The lines of the decisions. A line stays, so that a screen reader announces only the new ones.
 * @type {Map<string, HTMLElement>}
 */
let decisionLines = new Map();

/** @param {Decision} decision */
function decisionLine({ at, source, text }) {
  const time = make("time", { datetime: at, class: "quiet" }, new Date(at).toLocaleString());
  return make("li", {}, time, make("span", {}, visible(source)), make("span", {}, visible(text)));
}

/**
 * Lists the decisions by their times, as `setstone events` does, but the newest first. Their numbers tell only when they
 * reached a leader, which may be long after they were made.
 * @param {Decision[]} decisions
 */
function showDecisions(decisions) {
  const sorted = decisions.toSorted((a, b) => Date.parse(b.at) - Date.parse(a.at) || b.number - a.number);
  const before = decisionLines;
  decisionLines = new Map(sorted.map((decision) => {
    const key = `${decision.number} ${decision.at}`;
    return [key, before.get(key) ?? decisionLine(decision)];
  }));
  for (const [key, line] of before) if (!decisionLines.has(key)) line.remove();
  const list = byId("events");
  for (const [place, line] of [...decisionLines.values()].entries()) {
    if (list.children[place] !== line) list.insertBefore(line, list.children[place] ?? null);
  }
  byId("no-events").hidden = sorted.length > 0;
}

/** @param {string} path */
async function get(path) {
  // The server of a program that embeds the member may show this page at any path, with or without a final slash.
  const url = `${location.origin}${location.pathname.replace(/\/?$/, "/")}${path}`;
  const response = await fetch(url, { signal: AbortSignal.timeout(DEADLINE), cache: "no-store" });
  if (!response.ok) throw new Error(`${path}: status ${response.status}`);
  return response.json();
}

/**
 * The last answer of the member that serves this page.
 * @type {?{name: string, at: Date}}
 */
let lastAnswer = null;

async function refresh() {
  /** @type {?[Reports, {events: Decision[]}]} */
  const answers = await Promise.all([get("pods"), get("events")]).catch(() => null);
  if (!answers) return showUnknown(lastAnswer);
  const [reports, { events }] = answers;
  lastAnswer = { name: ownStatus(reports.pods).name, at: new Date() };
  showPods(reports);
  showDecisions(events);
}

async function follow() {
  try {
    if (!document.hidden) await refresh();
  } finally {
    setTimeout(follow, INTERVAL);
  }
}

follow();
