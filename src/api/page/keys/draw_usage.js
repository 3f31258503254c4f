
// Shapes of "What fills the store". A folder is read when it is opened, and shown with the time of that.

/** @typedef {{ name?: string, is_prefix?: boolean, keys?: string, live_bytes?: string, history_bytes?: string }} UsageRow */
/** @typedef {{ prefix?: string, max_keys?: string, max_bytes?: string, keys?: string, bytes?: string }} UsageLimit */
/** @typedef {{ rows?: UsageRow[], limits?: UsageLimit[], total?: UsageRow, all_rows?: string }} UsageAnswer */

/**
 * Returns a name, a text and a bar.
 * @param {string} name
 * @param {string} text
 * @param {Record<string, number>} parts of the bar by their class, as shares of its length
 */
function labelledBar(name, text, parts) {
  const bar = Object.entries(parts).map(([kind, share]) => h("span", { class: kind, style: `width: ${100 * Math.min(1, share)}%` }));
  return [h("span", { class: "code" }, name), " ", h("span", { class: "quiet" }, text), h("span", { class: "bar", "aria-hidden": "true" }, bar)];
}

/**
 * @param {string} name
 * @param {UsageRow} row
 * @param {UsageRow} total
 */
function usageBar(name, row, total) {
  const whole = Number(total.live_bytes ?? 0) + Number(total.history_bytes ?? 0) || 1;
  const live = Number(row.live_bytes ?? 0);
  const history = Number(row.history_bytes ?? 0);
  const text = `${count(Number(row.keys ?? 0), "key")}, ${size(live)} live, ${size(history)} history`;
  return labelledBar(name, text, { live: live / whole, history: history / whole });
}

/** @param {UsageLimit} limit */
function limitShape({ prefix = "", max_keys, max_bytes, keys, bytes }) {
  const numbers = [
    { used: Number(keys ?? 0), most: Number(max_keys ?? 0), show: (/** @type {number} */ number) => count(number, "key") },
    { used: Number(bytes ?? 0), most: Number(max_bytes ?? 0), show: size },
  ].filter(({ most }) => most > 0);
  const text = numbers.map(({ used, most, show }) => `${show(used)} of ${show(most)}`).join(", ");
  const limit = Math.max(0, ...numbers.map(({ used, most }) => used / most));
  return h("li", { key: "limit " + prefix }, labelledBar("Limit of " + nameOf(atob(prefix)), text, { limit }));
}

/**
 * @param {Session} session
 * @param {string} prefix
 * @param {Shape[]} summary
 * @returns {Tag}
 */
function usageShape(session, prefix = "", summary = ["What fills the store"]) {
  const usage = session.usage.get(prefix);
  /** @param {Event} event */
  const onclick = (event) => {
    event.preventDefault();
    if (!usage) session.usage.set(prefix, { answer: null, ...newReading() });
    else for (const open of session.usage.keys()) if (open.startsWith(prefix)) session.usage.delete(open);
  };
  const content = usage?.answer ? usageList(session, prefix, usage.answer) : h("p", { class: "quiet" }, "Counting …");
  return h("details", { id: prefix === "" && "usage", open: usage !== undefined },
    h("summary", { onclick }, summary),
    prefix === "" && countedShape([...session.usage.values()]),
    usage && (failureLine(usage.job, "the usage") ?? content));
}

/** @param {Usage[]} open */
function countedShape(open) {
  const times = open.flatMap(({ at }) => (at ? [at.getTime()] : []));
  return times.length > 0 && h("p", { id: "counted", class: "quiet" }, `Counted at ${timeText(new Date(Math.min(...times)))}. `, repeatButton("Count again", open));
}

/**
 * @param {Session} session
 * @param {string} prefix
 * @param {UsageAnswer} answer
 */
function usageList(session, prefix, { rows = [], limits = [], total = {}, all_rows = "0" }) {
  const smaller = Number(all_rows) - rows.length;
  return h("ul", {},
    prefix === "" && h("li", { key: "total", class: "total" }, usageBar("Total", total, total)),
    rows.map((row) => {
      const key = atob(row.name ?? "");
      const bar = usageBar(nameOf(key.slice(prefix.length) || key), row, total);
      return h("li", { key: "row " + key }, row.is_prefix && key !== prefix ? usageShape(session, key, bar) : bar);
    }),
    smaller > 0 && h("li", { key: "smaller", class: "quiet" }, `and ${smaller.toLocaleString("en")} smaller`),
    prefix === "" && limits.map(limitShape));
}
