
// The problems, as one box for each cause.

/** What every pod reports about a cluster without a leader, the most telling first. */
const OUTAGE = ["needs_operator", "no_leader", "no_answer", "member_down", "peer_unreached"];
/** What a pod shows while it joins. */
const ARRIVAL = ["no_leader", "not_serving", "no_answer", "member_down"];
/** Faults because of which a member does not serve. */
const FAULTS = ["needs_operator", "level_too_low", "storage_failed", "state_damaged", "corrupt", "volume_short", "disk_sick"];
/** For the code of a symptom, the codes that explain it if the same member has one. */
const EXPLANATIONS = { no_leader: FAULTS, not_serving: FAULTS, no_space: ["volume_short"], standby_lags: ["cannot_follow"] };

const SEVERITIES = { critical: "Critical", warning: "Warning", info: "Note" };

/**
 * The problems of one cause. Those with `code` state it, and the others are its symptoms.
 * @typedef {{code: string, problems: Problem[]}} Cause
 */

/**
 * Groups the problems by their causes, the most severe first.
 * @param {Problem[]} problems
 * @param {Pod[]} pods
 * @param {Cluster} cluster
 * @returns {Cause[]}
 */
function causes(problems, pods, cluster) {
  const arriving = pods.filter((pod) => isArriving(pod, cluster)).map((pod) => pod.status?.name ?? pod.address);
  /** @param {Problem} problem */
  const isOrdinary = ({ code, member }) => code === "incomplete"
    || (ARRIVAL.includes(code) && arriving.includes(member)) || (code === "peer_unreached" && arriving.length > 0);
  const open = problems.filter((problem) => !isOrdinary(problem));
  const firstOf = (/** @type {string[]} */ codes, among = open) => codes.find((code) => among.some((one) => one.code === code));
  /** @param {Problem} problem */
  const causeOf = ({ code, member }) => {
    if (!cluster.leader && OUTAGE.includes(code)) return firstOf(OUTAGE);
    if (code === "peer_unreached") return firstOf(["no_answer", "link_broken", "cut_off"]) ?? code;
    return firstOf(EXPLANATIONS[code] ?? [], open.filter((other) => other.member === member)) ?? code;
  };
  return [...Map.groupBy(open, causeOf)].map(([code, all]) => ({ code, problems: all }));
}

/**
 * Returns a line for each text of these problems, with the pods that report it.
 * @param {Problem[]} problems
 */
function problemLines(problems) {
  return [...Map.groupBy(problems, ({ text }) => text)].map(([text, all]) => {
    const names = [...new Set(all.flatMap(({ member }) => (member ? visible(shortName(member)) : [])))].sort();
    return make("li", {}, ...(names.length > 0 ? [make("strong", {}, names.join(", ")), ": "] : []), ...richText(text));
  });
}

/** @param {Cause} cause */
function causeBox({ code, problems }) {
  const stating = problems.filter((problem) => problem.code === code);
  // The table says which pods have no leader, and which peers they do not reach.
  const symptoms = problems.filter((problem) => ![code, "no_leader", "peer_unreached"].includes(problem.code));
  const steps = [...new Set(stating.map(({ nextStep }) => nextStep))];
  const { severity } = problems[0];
  return make("div", { class: `notice ${severity}`, "data-code": code },
    make("p", { class: "title" }, make("strong", {}, SEVERITIES[severity]), " ", manualLink("docs/errors.md", "Problem codes", code)),
    make("ul", {}, ...problemLines(stating), ...problemLines(symptoms)),
    ...steps.map((step) => make("p", { class: "step" }, make("strong", {}, "Next step: "), ...richText(step))));
}

/** A text in backticks, a flag, or a page of the manual with an optional section. */
const MARKED = /`([^`]+)`|(?<![\w-])(--[a-z][a-z-]+)|\b((?:docs|k8s)\/[\w/-]+\.md)(?:, "([^"]+)")?/g;

/**
 * Returns the text of a member with its commands as code, and its references as links.
 * @param {string} raw
 */
function richText(raw) {
  const text = visible(raw);
  /** @type {(Node | string)[]} */
  const parts = [];
  let done = 0;
  for (const { 0: whole, 1: quoted, 2: flag, 3: page, 4: section, index } of text.matchAll(MARKED)) {
    parts.push(text.slice(done, index), page ? manualLink(page, section, section ?? page) : codeOf(quoted ?? flag));
    done = index + whole.length;
  }
  return [...parts, text.slice(done)];
}

/**
 * Returns code, and for a command also a button that copies it.
 * @param {string} text
 */
function codeOf(text) {
  const code = make("code", {}, text);
  if (!/^(setstone|kubectl|etcdctl) /.test(text)) return code;
  const button = make("button", { type: "button", class: "copy", "aria-label": `Copy ${text}` });
  button.addEventListener("click", () => copyFrom(button, text));
  return make("span", { class: "command" }, code, button);
}
