
// What fills the store, as bars. A folder is asked for when it is opened, and again each time.

/** Returns a bar with parts of these classes and sizes, where `whole` is its full length. */
function bar(whole, parts) {
  return make("span", { class: "bar", "aria-hidden": "true" }, ...Object.entries(parts).map(([name, bytes]) => {
    const part = make("span", { class: name });
    part.style.width = `${whole > 0 ? Math.min(100, (100 * bytes) / whole) : 0}%`;
    return part;
  }));
}

function labelled(name, text, shown) {
  return [make("span", { class: "code" }, name), " ", make("span", { class: "quiet" }, text), shown];
}

function usageItem(prefix, whole, { name = "", is_prefix, keys = 0, live_bytes = 0, history_bytes = 0 }) {
  const [key, live, history] = [atob(name), Number(live_bytes), Number(history_bytes)];
  const text = `${count(Number(keys), "key")}, ${size(live)} live, ${size(history)} history`;
  const parts = labelled(nameOf(key.slice(prefix.length) || key), text, bar(whole, { live, history }));
  if (!is_prefix) return make("li", {}, ...parts);
  const folder = make("details", {}, make("summary", {}, ...parts), make("ul"));
  followFolder(folder, key);
  return make("li", {}, folder);
}

function limitItem({ prefix, max_keys = 0, max_bytes = 0, keys = 0, bytes = 0 }) {
  const numbers = [
    { used: Number(keys), most: Number(max_keys), show: (number) => count(number, "key") },
    { used: Number(bytes), most: Number(max_bytes), show: size },
  ].filter(({ most }) => most > 0);
  const text = numbers.map(({ used, most, show }) => `${show(used)} of ${show(most)}`).join(", ");
  const limit = Math.max(...numbers.map(({ used, most }) => used / most));
  return make("li", {}, ...labelled("Limit of " + nameOf(atob(prefix)), text, bar(1, { limit })));
}

async function showUsage(list, prefix) {
  const answer = await call("setstone/usage", { prefix: btoa(prefix), depth: 1 });
  const { rows = [], limits = [], total: { live_bytes = 0, history_bytes = 0 } = {}, all_rows = 0 } = answer;
  const whole = Number(live_bytes) + Number(history_bytes);
  list.replaceChildren(...rows.map((row) => usageItem(prefix, whole, row)));
  const more = Number(all_rows) - rows.length;
  if (more > 0 || rows.length === 0) list.append(make("li", { class: "quiet" }, more > 0 ? `and ${more} smaller` : "No keys"));
  if (prefix === "") list.append(...limits.map(limitItem));
}

/** Fills the list of a `details` element whenever it is opened. */
function followFolder(folder, prefix) {
  folder.addEventListener("toggle", () => folder.open && attempt(() => showUsage(folder.lastElementChild, prefix)));
}
