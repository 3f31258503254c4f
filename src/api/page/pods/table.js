
// The table of the pods.

/**
 * Returns the state of a pod in a few words, their class, and the reasons why the pod does not serve.
 * @param {Pod} pod
 * @param {Cluster} cluster
 */
function state(pod, cluster) {
  const { status: report, reason } = pod;
  const arrives = isArriving(pod, cluster);
  if (!report) return { text: arrives ? "Not started" : "No answer", look: arrives ? "quiet" : "bad", reasons: [reason] };
  if (report.disk.sick) return { text: "Sick disk", look: "bad", reasons: [report.disk.sick] };
  if (report.ready && report.serving) return { text: "Ready", look: "good", reasons: [] };
  // That clause only explains an exception for Kubernetes. Until consensus runs, the start says what the pod waits for.
  const clauses = failing(report).filter(({ name }) => name !== "next pod needed");
  const reasons = [...(report.times || isOpening(report) ? [] : [report.start.decided]), ...clauses.map(({ name, detail }) => detail || name)];
  if (arrives) return { text: "Starting", look: "quiet", reasons };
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
  // Until consensus runs, a member has not measured its disk.
  if (!report?.times) return "–";
  const { stateBytes, logBytes, snapshotBytes, freeBytes } = report.disk;
  const free = freeBytes ? `; volume has ${size(freeBytes)} free` : "";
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
    ["disk", disk.is === "blank" ? disk.is : `${disk.is}; id ${disk.node}, start ${disk.boot}`],
    ["consensus", `term ${consensus.term}, applied ${consensus.appliedIndex} of ${consensus.lastIndex}`],
    ["failure", consensus.failure],
    ["store, log, snapshots", report.times && [disk.stateBytes, disk.logBytes, disk.snapshotBytes].map(size).join(", ")],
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
 * @param {(Node | string)[]} children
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
  const { text, look, reasons } = state(pod, cluster);
  const lines = reasons.map((reason) => make("li", {}, visible(reason)));
  const title = make("strong", { class: look }, text);
  setChildren(row.state, lines.length > 0 ? [title, make("ul", {}, ...lines)] : [title]);
  setText(row.behind, behind(pod, cluster));
  setText(row.disk, disk(pod.status));
  const place = cluster.survival?.locations.find((one) => one.ordinal === pod.ordinal)?.location ?? pod.status?.location;
  setText(row.node, visible(place?.node ?? "–"));
  setText(row.zone, visible(place?.zone ?? "–"));
}
