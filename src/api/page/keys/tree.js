
// The tree of keys. A slash ends the name of a folder. An open folder is read page by page, and a folder in it costs
// at most one request, however many keys it has.

/** Number of keys of one request, at most and at least. */
const MOST_KEYS = 500;
const FEWEST_KEYS = 10;
/** Number of items that "Show more" adds. Changes may move the length of a list by half of that. */
const ITEMS = 200;

/**
 * @param {string} prefix
 * @returns {Folder}
 */
const newFolder = (prefix) => ({ prefix, items: [], next: prefix, wanted: ITEMS, job: newJob() });

/**
 * Returns the item of a folder that is a key, or that contains it.
 * @param {string} prefix
 * @param {string} key
 * @returns {Item}
 */
function itemOf(prefix, key) {
  const name = key.slice(prefix.length).match(/^\/*[^/]+\//)?.[0];
  return { start: name ? prefix + name : key, isFolder: name !== undefined, witness: key };
}

/** @type {(folder: Folder, start: string) => number} */
const placeIn = (folder, start) => firstPlace(folder.items, (item) => item.start >= start);

/** @param {Folder} folder */
const isReadWhole = (folder) => folder.next >= endOf(folder.prefix);

/** @param {Folder} folder */
function lacksItems(folder) {
  const read = placeIn(folder, folder.next);
  return !isReadWhole(folder) && (read < folder.items.length || read <= folder.wanted - ITEMS / 2);
}

/**
 * Drops the items beyond the wanted number.
 * @param {Folder} folder
 */
function shorten(folder) {
  const [dropped] = folder.items.splice(folder.wanted);
  if (dropped && dropped.start < folder.next) folder.next = dropped.start;
}

/**
 * Applies a change. Applying a run of changes again does no harm, because the last change of each key decides.
 * @param {Folder} folder
 * @param {Change} change
 */
function changeFolder(folder, { key, version }) {
  if (!key.startsWith(folder.prefix) || key >= folder.next) return;
  const item = itemOf(folder.prefix, key);
  const place = placeIn(folder, item.start);
  const known = folder.items[place]?.start === item.start ? folder.items[place] : null;
  if (version > 0) {
    folder.items.splice(place, known ? 1 : 0, item);
    if (folder.items.length > folder.wanted + ITEMS / 2) shorten(folder);
  } else if (known && !known.isFolder) {
    folder.items.splice(place, 1);
  } else if (known?.witness === key) {
    known.witness = null;
  }
}

/**
 * Reads what a folder lacks: further items, or a witness.
 * @param {Session} session
 * @param {Folder} folder
 */
function readFolder(session, folder) {
  const doubted = folder.items.find((item) => item.witness === null);
  if (lacksItems(folder)) run(session, folder.job, (signal, missed) => readItems(session, folder, signal, missed));
  else if (doubted) run(session, folder.job, (signal, missed) => readWitness(session, folder, doubted.start, signal, missed));
  else folder.job.failure = null;
}

/**
 * @param {Session} session
 * @param {Folder} folder
 * @param {AbortSignal} signal
 * @param {Change[]} missed
 */
async function readItems(session, folder, signal, missed) {
  const end = endOf(folder.prefix);
  for (let limit = MOST_KEYS; !isReadWhole(folder) && placeIn(folder, folder.next) < folder.wanted;) {
    const from = folder.next;
    missed.length = 0;
    const { keys, next } = await readKeys(session, { from, end, limit }, signal);
    // New keys have filled the list meanwhile.
    if (folder.next !== from) return;
    const items = keys.map((key) => itemOf(folder.prefix, key)).filter((item, place, all) => item.start !== all[place - 1]?.start);
    const last = items.at(-1);
    folder.next = last?.isFolder && endOf(last.start) > next ? endOf(last.start) : next;
    // The first item may start before `from`, at the beginning of a permitted range.
    const first = placeIn(folder, items.length > 0 && items[0].start < from ? items[0].start : from);
    folder.items.splice(first, placeIn(folder, folder.next) - first, ...items);
    for (const change of missed) changeFolder(folder, change);
    // Large folders follow each other. The first key of each is enough.
    limit = items.length > 2 ? MOST_KEYS : Math.max(FEWEST_KEYS, Math.floor(limit / 4));
    changedSoon();
  }
  shorten(folder);
}

/**
 * Finds a key in the folder `start`, or removes that folder from its parent.
 * @param {Session} session
 * @param {Folder} parent
 * @param {string} start
 * @param {AbortSignal} signal
 * @param {Change[]} missed
 */
async function readWitness(session, parent, start, signal, missed) {
  const end = endOf(start);
  /** @type {{ keys: string[], next: string }} */
  let page = { keys: [], next: start };
  while (page.keys.length === 0 && page.next < end) page = await readKeys(session, { from: page.next, end, limit: 1 }, signal);
  const place = placeIn(parent, start);
  if (parent.items[place]?.start !== start) return;
  parent.items.splice(place, 1, ...page.keys.map((key) => itemOf(parent.prefix, key)));
  for (const change of missed) changeFolder(parent, change);
}

/**
 * Opens a folder, or closes it with those in it.
 * @param {Session} session
 * @param {string} prefix
 */
function toggleFolder(session, prefix) {
  if (!session.folders.has(prefix)) session.folders.set(prefix, newFolder(prefix));
  else for (const open of session.folders.keys()) if (open.startsWith(prefix)) session.folders.delete(open);
}

/**
 * Returns the folders on the way to a key or a folder, from the top.
 * @param {string} key
 */
function foldersOf(key) {
  const prefixes = [];
  for (let item = itemOf("", key); item.isFolder; item = itemOf(item.start, key)) prefixes.push(item.start);
  return prefixes;
}

/**
 * Opens the folders on the way to a key.
 * @param {Session} session
 * @param {string} key
 */
function reveal(session, key) {
  for (const prefix of foldersOf(key)) {
    if (!session.folders.has(prefix)) toggleFolder(session, prefix);
  }
  session.revealsEntry = true;
}

/**
 * A line of the tree. `start` is the key, the folder's prefix, or the key with which the rest of a folder begins.
 * @typedef {{ id: string, kind: "key" | "folder" | "more", start: string, parent: Folder, depth: number }} Row
 */

/**
 * Returns the lines of an open folder. The open key is among them, even if the list ends before it.
 * @param {Session} session
 * @param {string} prefix
 * @returns {Row[]}
 */
function rowsOf(session, prefix = "", depth = 0) {
  const parent = session.folders.get(prefix);
  if (!parent) return [];
  /** @type {(item: Item) => Row[]} */
  const rows = ({ start, isFolder }) => {
    const kind = isFolder ? "folder" : "key";
    return [{ id: `${kind} ${start}`, kind, start, parent, depth }, ...(isFolder ? rowsOf(session, start, depth + 1) : [])];
  };
  const all = parent.items.flatMap(rows);
  if (isReadWhole(parent)) return all;
  all.push({ id: `more ${depth} ${parent.next}`, kind: "more", start: parent.next, parent, depth });
  const open = session.entry ? session.entry.current?.key : session.folders.get(session.folder)?.items[0]?.start;
  const item = open?.startsWith(prefix) && open >= parent.next ? itemOf(prefix, open) : null;
  return item && parent.items[placeIn(parent, item.start)]?.start !== item.start ? [...all, ...rows(item)] : all;
}
