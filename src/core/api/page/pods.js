
// The page of the admin port. It asks this port for the reports of all pods and for the decisions, again and
// again. What a report has is decided by the member; this page only compares the reports.

const INTERVAL = 2000;
const DEADLINE = 10000;
/** As many as the cluster keeps. */
const MOST_EVENTS = 256;

/** Returns the ordinal of a member id such as `2#1841`. */
const ordinalOf = (id) => Number(id.split("#")[0]);

/** Returns what the reports say together: the leader, the members, and the newest committed entry. */
function compare(pods) {
  const reports = pods.map((pod) => pod.status).filter(Boolean);
  const newest = (list) => list.sort((a, b) => b.consensus.term - a.consensus.term)[0];
  const led = newest(reports.filter((report) => report.consensus.leader));
  const knowing = newest(reports.filter((report) => report.members.length > 0));
  return {
    leader: led?.consensus.leader ?? null,
    members: knowing?.members ?? [],
    // A member of an older version has no survey.
    survival: newest([led, ...reports].filter((report) => report?.survival))?.survival,
    committed: Math.max(0, ...reports.map((report) => report.consensus.committedIndex)),
  };
}

function role(pod, cluster) {
  const member = cluster.members.findLast((member) => ordinalOf(member.id) === pod.ordinal);
  if (!member) return cluster.members.length > 0 ? "not a member" : "";
  if (member.id === cluster.leader) return "leader";
  return member.learner ? "learner" : "voter";
}

/** Returns the state of a pod in a few words, and the reasons why it is not ready. */
function state(pod) {
  const report = pod.status;
  if (!report) return { text: "No answer", isGood: false, reasons: [pod.reason] };
  const failing = report.clauses.filter((clause) => !clause.holds);
  const reasons = failing.map((clause) => clause.name + (clause.detail ? ": " + clause.detail : ""));
  if (report.disk.sick) return { text: "Sick disk", isGood: false, reasons: [report.disk.sick] };
  if (report.ready && report.serving) return { text: "Ready", isGood: true, reasons: [] };
  return { text: report.ready ? "Ready, but does not serve" : "Not ready", isGood: report.ready, reasons };
}

function behind(pod, cluster) {
  if (!pod.status || pod.status.consensus.lastIndex === 0) return "–";
  const entries = cluster.committed - pod.status.consensus.appliedIndex;
  return entries > 0 ? count(entries, "entry", "entries") : "0";
}

function disk(report) {
  if (!report) return "–";
  const { stateBytes, logBytes, snapshotBytes, freeBytes } = report.disk;
  const free = freeBytes ? `, ${size(freeBytes)} free` : "";
  return size(stateBytes + logBytes + snapshotBytes) + free;
}

/** Returns the details of a pod as pairs of a title and a text. */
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

/** Rows by ordinal. A row stays, and only its texts change, so that focus and selection stay too. */
const rows = new Map();

function addRow(ordinal) {
  const cell = (label) => make("td", { role: "cell", "data-label": label });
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

/** Replaces the children of an element, if its text changes. */
function setChildren(element, children) {
  const made = make("div", {}, ...children);
  if (made.textContent !== element.textContent) element.replaceChildren(...made.childNodes);
}

function showPod(pod, cluster) {
  const row = rows.get(pod.ordinal) ?? addRow(pod.ordinal);
  const member = cluster.members.findLast((member) => ordinalOf(member.id) === pod.ordinal);
  const name = visible(pod.status?.name || member?.name || pod.address);
  setText(row.name, name);
  const facts = details(pod, name).flatMap(([title, text]) => [make("dt", {}, title), make("dd", {}, visible(text))]);
  setChildren(row.facts, facts);
  setText(row.role, role(pod, cluster));
  const { text, isGood, reasons } = state(pod);
  const lines = reasons.map((reason) => make("li", {}, visible(reason)));
  const headline = make("strong", { class: isGood ? "good" : "bad" }, text);
  setChildren(row.state, lines.length > 0 ? [headline, make("ul", {}, ...lines)] : [headline]);
  setText(row.behind, behind(pod, cluster));
  setText(row.disk, disk(pod.status));
  const place = cluster.survival?.locations.find((one) => one.ordinal === pod.ordinal)?.location ?? pod.status?.location;
  setText(row.node, visible(place?.node ?? "–"));
  setText(row.zone, visible(place?.zone ?? "–"));
}

/** Returns the notice of a problem. */
function notice({ code, severity, member, text, nextStep }) {
  const title = make("strong", {}, visible(`${severity} ${code}${member ? ` (${member})` : ""}: `));
  const look = severity === "info" ? "quiet" : "notice";
  return make("p", { class: look }, title, visible(text), make("br"), visible(`Next step: ${nextStep}`));
}

function following({ follows, lag }) {
  if (!lag) return "";
  return ` It follows the cluster ${follows}. Lag: ${lag.seconds ?? "unknown"} seconds, ${lag.revisions ?? "unknown"} revisions.`;
}

function mayFail(survival) {
  if (!survival) return "";
  const { members, nodes, zones } = survival;
  return `May still fail: members ${members}, nodes ${nodes ?? "unknown"}, zones ${zones ?? "unknown"}.`;
}

function showPods({ pods, problems = [] }) {
  const own = pods.find((pod) => pod.isAnswering).status;
  const cluster = compare(pods);
  for (const pod of pods) showPod(pod, cluster);
  for (const [ordinal, row] of rows) {
    if (pods.some((pod) => pod.ordinal === ordinal)) continue;
    row.line.remove();
    rows.delete(ordinal);
  }
  const ready = pods.filter((pod) => pod.status?.ready).length;
  const leader = cluster.members.find((member) => member.id === cluster.leader)?.name ?? "none";
  setText(byId("summary"), `${ready} of ${count(pods.length, "pod")} ready, leader: ${visible(leader)}`);
  setText(byId("survival"), mayFail(cluster.survival));
  setText(byId("source"), `As ${visible(own.name)} sees it. Cluster ${own.disk.cluster}, revision ${own.consensus.revision}.${following(own)}`);
  setChildren(byId("notices"), problems.map(notice));
}

/** The newest event that is shown. */
let newestEvent = -1;

function showEvents({ events }) {
  const isOtherCluster = events.length > 0 && events.at(-1).number < newestEvent;
  if (isOtherCluster) {
    byId("events").replaceChildren();
    newestEvent = -1;
  }
  for (const event of events.filter((event) => event.number > newestEvent)) {
    const time = make("time", { datetime: event.at, class: "quiet" }, new Date(event.at).toLocaleString());
    const source = make("span", {}, visible(event.source));
    byId("events").prepend(make("li", {}, time, source, make("span", {}, visible(event.text))));
    newestEvent = event.number;
  }
  while (byId("events").childElementCount > MOST_EVENTS) byId("events").lastElementChild.remove();
  byId("no-events").hidden = newestEvent >= 0;
}

async function get(path) {
  // The server of a program that embeds the member may show this page at any path, with or without a final slash.
  const url = `${location.origin}${location.pathname.replace(/\/?$/, "/")}${path}`;
  const response = await fetch(url, { signal: AbortSignal.timeout(DEADLINE), cache: "no-store" });
  if (!response.ok) throw new Error(`${path}: status ${response.status}`);
  return response.json();
}

async function follow() {
  if (!document.hidden) {
    try {
      const [pods, events] = await Promise.all([get("pods"), get("events")]);
      showPods(pods);
      showEvents(events);
      document.body.removeAttribute("aria-busy");
    } catch (error) {
      setText(byId("summary"), "This member does not answer. What follows is old. Trying again …");
      console.warn(error);
    }
  }
  setTimeout(follow, INTERVAL);
}

follow();
