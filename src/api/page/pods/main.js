
// The page of the admin port. It asks this port for the reports of all pods and for the decisions, again and again.

const INTERVAL = 2000;
const DEADLINE = 10000;

/**
 * @param {{text: string, look: string}} headline
 * @param {string} readiness
 */
function showSummary({ text, look }, readiness) {
  setText(byId("headline"), text);
  byId("headline").className = look;
  setText(byId("readiness"), readiness);
}

/** @param {Reports} reports */
function showPods({ pods, problems, survives }) {
  const own = ownStatus(pods);
  const cluster = compare(pods);
  for (const pod of pods) showPod(pod, cluster);
  for (const [ordinal, row] of rows) {
    if (pods.some((pod) => pod.ordinal === ordinal)) continue;
    row.line.remove();
    rows.delete(ordinal);
  }
  showSummary(headline(pods, cluster), readiness(pods, cluster));
  setText(byId("survival"), cluster.leader && survives ? `The cluster survives ${survives}.` : "");
  setText(byId("following"), following(cluster.view));
  const identity = cluster.id && `Cluster ${cluster.id}, revision ${cluster.view.consensus.revision}.`;
  setText(byId("source"), [usage(cluster.view), identity, `As ${visible(own.name)} sees it.`].filter(Boolean).join(" "));
  setChildren(byId("notices"), causes(problems, pods, cluster).map(causeBox));
}

/**
 * Takes back every statement about the present, because the member that serves this page does not answer.
 * @param {?{name: string, at: Date}} last its last answer
 */
function showUnknown(last) {
  const silence = `${visible(last?.name ?? "This member")} does not answer, so the state of all pods is unknown.`;
  showSummary({ text: "Unknown whether clients can read and write", look: "bad" }, silence);
  for (const id of ["survival", "following"]) setText(byId(id), "");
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
  return make("li", {}, time, make("span", {}, visible(source)), make("span", {}, ...richText(text)));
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

byId("manual-close").addEventListener("click", () => /** @type {HTMLDialogElement} */ (byId("manual")).close());
follow();
