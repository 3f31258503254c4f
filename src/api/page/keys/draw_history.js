
// Shapes of the history of a key, and of the difference between two revisions.

/**
 * @param {Entry} entry
 * @param {Revisions} history
 * @param {boolean} isEditing
 */
function historyShape(entry, history, isEditing) {
  const { changes, newer, isComplete } = history;
  if (changes.length === 0 && isComplete) return null;
  const shown = entry.chosen ?? entry.current;
  const rows = changes.map((change) => {
    const key = String(change.revision);
    const span = history.times.get(change);
    const time = span && h("span", { key: "time", class: "quiet written" }, ` ${spanText(span)}`);
    if (change.version === 0) return h("li", { key, class: "quiet" }, h("span", { class: "what" }, `Revision ${key}: deleted`), time);
    const label = `Revision ${key}: ${count(change.value.length, "byte")}`;
    // The editor hides the view, so the values open in place.
    if (isEditing) return h("li", { key }, h("details", {}, h("summary", {}, h("span", { class: "what" }, label), time), h("pre", {}, startOfValue(change))));
    const choose = () => {
      entry.chosen = change.revision === entry.current?.revision ? null : change;
      entry.saved = 0n;
    };
    return h("li", { key }, button(label, choose, { class: "link what", "aria-current": change.revision === shown?.revision && "true" }), time);
  });
  const readAgain = () => {
    entry.history = null;
    entry.chosen = null;
    entry.wanted = REVISIONS;
  };
  const readOn = () => {
    if (!lacksRevisions(entry, history)) entry.wanted = changes.length + REVISIONS;
  };
  return h("div", { id: "past" },
    h("h3", {}, "History"),
    newer > 0 && h("p", { key: "newer" }, button(`Show ${count(newer, "newer revision")}`, readAgain, { key: "newer", class: "link" })),
    h("ol", { id: "history" }, rows),
    failureLine(history.job, "older revisions"),
    isComplete
      ? h("p", { key: "complete", class: "quiet" }, "These are all revisions that the store still has.")
      : button("Show older revisions", readOn, { id: "older", "aria-busy": String(lacksRevisions(entry, history)) }),
    history.at && changes.length > 1 && h("p", { id: "checked", class: "quiet" },
      `Checked for compaction at ${timeText(history.at)}. `, repeatButton("Check now", [history])));
}

/** @param {TimeSpan} span */
function spanText({ from_millis, to_millis }) {
  if (!to_millis) return "at an unknown time";
  const [from, to] = [from_millis ?? 0, to_millis].map((millis) => timeText(new Date(Number(millis))));
  if (!from_millis) return `before ${to}`;
  return from === to ? `at ${to}` : `between ${from} and ${to}`;
}

/** Number of bytes of each revision that the editor shows below it. */
const PREVIEWED = 1000;

/** @param {Change} change */
function startOfValue({ value }) {
  const start = value.slice(0, PREVIEWED);
  return (toPlainText(start)?.replace(/[^\n\t]+/g, visible) ?? nameOf(start)) + (value.length > PREVIEWED ? " …" : "");
}

/**
 * Returns the choice of a revision with which to compare the shown one.
 * @param {Entry} entry
 * @param {Change} shown
 */
function comparisonChoice(entry, shown) {
  const { history, current, against } = entry;
  const all = new Map([current, ...(history?.changes ?? []), against].flatMap((change) => (
    change && change.version > 0 && change.revision !== shown.revision ? [/** @type {const} */ ([String(change.revision), change])] : []
  )));
  /** @param {{ target: HTMLSelectElement }} event */
  const onchange = ({ target }) => {
    entry.against = all.get(target.value) ?? null;
  };
  return all.size > 0 && h("select", { id: "against", "aria-label": "Compare with", onchange },
    h("option", { key: "none", value: "", selected: !all.has(String(against?.revision)) }, "Compare with …"),
    [...all].map(([key, change]) => h("option", { key, value: key, selected: change === against }, `revision ${key}`)));
}

/** Number of unchanged lines around a change, and of all lines that a difference shows at most. */
const CONTEXT = 3;
const DIFF_LINES = 1000;

/** @type {{ before: string, after: string, shapes: Shape[] }} */
let lastDiff = { before: "", after: "", shapes: [] };

/**
 * Returns the lines that differ, with some around them.
 * @param {string} before
 * @param {string} after
 */
function diffShapes(before, after) {
  if (lastDiff.before === before && lastDiff.after === after) return lastDiff.shapes;
  const lines = diffLines(before, after);
  const isNear = (/** @type {number} */ at) => lines.slice(Math.max(0, at - CONTEXT), at + CONTEXT + 1).some(({ sign }) => sign !== " ");
  /** @type {Shape[]} */
  const shapes = [];
  for (let at = 0; at < lines.length && shapes.length < DIFF_LINES; at += 1) {
    const { sign, text } = lines[at];
    if (isNear(at)) shapes.push(h({ "+": "ins", "-": "del", " ": "span" }[sign], { key: String(at) }, `${sign} ${text}`));
    else if (at === 0 || isNear(at - 1)) shapes.push(h("span", { key: String(at), class: "quiet" }, "…"));
  }
  if (shapes.length >= DIFF_LINES) shapes.push(h("span", { key: "rest", class: "quiet" }, `Only the first ${count(DIFF_LINES, "line")} are shown.`));
  lastDiff = { before, after, shapes };
  return shapes;
}

/**
 * Returns the difference between two revisions, from the older to the newer one.
 * @param {Change[]} both
 * @param {Form} wanted
 */
function differenceShape(both, wanted) {
  const [older, newer] = both.toSorted((a, b) => Number(a.revision - b.revision));
  const form = [wanted, ...FORMS].find((one) => both.every((change) => rendered(change, one).form === one)) ?? "hex";
  const [before, after] = [older, newer].map((change) => rendered(change, form).text);
  const sameness = older.value === newer.value ? "the values are equal" : "the values differ only in what this form does not show";
  return h("div", { id: "difference" },
    h("p", { class: "quiet" }, `From revision ${older.revision} to ${newer.revision}${before === after ? `, ${sameness}.` : ":"}`),
    before !== after && h("pre", { tabindex: "0", "aria-label": "Difference" }, diffShapes(before, after)));
}
