
// The tree of keys. A slash ends the name of a folder. A folder is read when it is opened, page by page, and
// whatever it contains costs one request in the list of its parent.

/** Keys of one request, at most and at least, and items that are added at a time. */
const PAGE = 500;
const PROBE = 10;
const ADDED = 200;

/** The keys from `from` to `end`, without the part `prefix` of their names. */
class Folder {
  constructor(prefix, from = prefix, end = endOf(prefix)) {
    Object.assign(this, { prefix, from, end });
    /** The first key that is not in the list yet; null if all are. */
    this.next = from;
    /** Items by name. */
    this.children = new Map();
    this.list = null;
    this.isLoading = false;
  }

  holds(key) {
    return key >= this.from && (this.end === "\0" || key < this.end);
  }
}

/** What each item stands for: `{ start, folder }`, `{ start, key }`, or `{ rest }` for the rest of a folder. */
const entries = new WeakMap();

/** The folders at the top: one for all keys, or one for each range that the user may read. */
let tops = [];

function newItem(entry, name) {
  const item = make("li", { role: "treeitem", tabindex: "-1", "aria-label": name }, make("span", { class: "name" }, name));
  entries.set(item, entry);
  if (entry.folder) {
    item.setAttribute("aria-expanded", "false");
    entry.folder.list = make("ul", { role: "group", hidden: "" });
    item.append(entry.folder.list);
  }
  if (!byId("tree").querySelector("[tabindex='0']")) item.tabIndex = 0;
  return item;
}

/** Returns the name of the item in `folder` that is `key`, or the folder in which it is. */
function partOf(folder, key) {
  const rest = key.slice(folder.prefix.length);
  const name = rest.match(/^\/*[^/]+\//)?.[0];
  return { name: name ?? rest, isFolder: name !== undefined };
}

/** Adds the item for a key, in the order of the keys. */
function addChild(folder, key) {
  const { name, isFolder } = partOf(folder, key);
  const start = folder.prefix + name;
  const entry = isFolder ? { start, folder: new Folder(start) } : { start, key };
  const item = newItem(entry, nameOf(name) || "(the name of the folder)");
  const isLater = (other) => other && (entries.get(other).start ?? "\uffff") > start;
  const later = isLater(folder.list.lastElementChild) ? [...folder.list.children].find(isLater) : null;
  folder.list.insertBefore(item, later);
  folder.children.set(name, item);
  return entry;
}

/** Reads further keys of a folder. */
async function loadMore(folder) {
  if (folder.isLoading) return;
  folder.isLoading = true;
  try {
    let limit = PAGE;
    for (let added = 0; folder.next !== null && added < ADDED;) {
      const before = added;
      const range = { key: btoa(folder.next || "\0"), range_end: btoa(folder.end) };
      const { kvs = [], more } = await call("kv/range", { ...range, limit, keys_only: true, serializable: true });
      for (const key of kvs.map((pair) => atob(pair.key))) {
        if (key < folder.next) continue; // in the folder that was added last
        const { folder: inner } = addChild(folder, key);
        folder.next = inner ? inner.end : key + "\0";
        added += 1;
      }
      if (!more) folder.next = null;
      // Large folders follow each other. The first key of each is enough.
      limit = added - before > 2 ? PAGE : Math.max(PROBE, Math.floor(limit / 4));
    }
  } finally {
    folder.isLoading = false;
  }
  const last = folder.list.lastElementChild;
  const hasRest = last && entries.get(last).rest;
  if (hasRest) last.remove();
  if (folder.next !== null) folder.list.append(newItem({ rest: folder }, "Show more …"));
}

/** Shows a key that was written, or removes one that was deleted. */
function changeTree(folder, key, isDeleted) {
  if (folder.next !== null && key >= folder.next) return;
  const { name } = partOf(folder, key);
  if (!folder.children.has(name) && !isDeleted) addChild(folder, key);
  const item = folder.children.get(name);
  if (!item) return;
  const inner = entries.get(item).folder;
  if (inner) changeTree(inner, key, isDeleted);
  if (inner ? inner.next === null && inner.children.size === 0 : isDeleted) {
    if (item.tabIndex === 0) focusItem(item.previousElementSibling ?? item.nextElementSibling ?? parentOf(item), false);
    item.remove();
    folder.children.delete(name);
  }
}

const parentOf = (item) => item.parentElement.closest("[role=treeitem]");

function focusItem(item, moves = true) {
  if (!item) return;
  for (const other of byId("tree").querySelectorAll("[tabindex='0']")) other.tabIndex = -1;
  item.tabIndex = 0;
  if (moves) item.focus();
}

async function expand(item, isOpen) {
  const { folder } = entries.get(item);
  item.setAttribute("aria-expanded", String(isOpen));
  folder.list.hidden = !isOpen;
  if (isOpen && folder.next === folder.from) await loadMore(folder);
}

/** Does what a click on an item does. */
async function activate(item) {
  const { folder, rest, key } = entries.get(item);
  if (folder) return expand(item, item.getAttribute("aria-expanded") !== "true");
  if (key !== undefined) return visit(placeOf(key));
  const before = item.previousElementSibling;
  await loadMore(rest);
  return focusItem(before?.nextElementSibling);
}

function selectItem(key) {
  for (const item of byId("tree").querySelectorAll("[aria-selected]")) item.removeAttribute("aria-selected");
  let folder = tops.find((top) => top.holds(key));
  while (folder) {
    const item = folder.children.get(partOf(folder, key).name);
    if (item && entries.get(item).key === key) item.setAttribute("aria-selected", "true");
    folder = item && entries.get(item).folder;
  }
}

/** Opens the folders on the way to a key, as far as their lists have them, and selects the open key. */
async function revealItem(key) {
  let folder = tops.find((top) => top.holds(key));
  while (folder) {
    const item = folder.list.closest("[role=treeitem]");
    if (item) await expand(item, true);
    folder = entries.get(folder.children.get(partOf(folder, key).name))?.folder;
  }
  selectItem(open?.key ?? "");
}

/** Moves through the tree by keyboard, as in other trees: arrows, Home, End, Enter and Space. */
function onTreeKey(event) {
  const item = event.target.closest("[role=treeitem]");
  if (!item || event.ctrlKey || event.altKey || event.metaKey) return;
  const shown = [...byId("tree").querySelectorAll("[role=treeitem]")].filter((other) => other.offsetParent);
  const place = shown.indexOf(item);
  const isOpen = item.getAttribute("aria-expanded");
  const actions = {
    ArrowDown: () => focusItem(shown[place + 1]),
    ArrowUp: () => focusItem(shown[place - 1]),
    Home: () => focusItem(shown[0]),
    End: () => focusItem(shown.at(-1)),
    ArrowRight: () => (isOpen === "false" ? expand(item, true) : isOpen && focusItem(shown[place + 1])),
    ArrowLeft: () => (isOpen === "true" ? expand(item, false) : focusItem(parentOf(item))),
    Enter: () => activate(item),
    " ": () => activate(item),
  };
  if (!actions[event.key]) return;
  event.preventDefault();
  attempt(actions[event.key]);
}

/** Shows the folders again from the start. */
async function showTree(folders) {
  tops = folders;
  byId("tree").replaceChildren();
  if (folders.length === 1 && folders[0].prefix === "" && folders[0].end === "\0") {
    folders[0].list = byId("tree");
    return loadMore(folders[0]);
  }
  for (const folder of folders) {
    const isPrefix = folder.end === endOf(folder.from);
    const name = isPrefix ? nameOf(folder.from) + "*" : `${nameOf(folder.from)} … ${nameOf(folder.end)}`;
    byId("tree").append(newItem({ start: folder.from, folder }, name));
  }
  return undefined;
}
