
// Shapes of the left side: the tree and Find.

/** @param {Session} session */
function keysShape(session) {
  const { spans, search } = session;
  const failed = [...session.folders.values()].find((folder) => folder.job.failure);
  const find = () => {
    session.search = session.findText === "" ? null : newSearch(fromText(session.findText));
  };
  /** @param {{ target: HTMLInputElement }} event */
  const oninput = ({ target }) => {
    session.findText = target.value;
    if (target.value === "") find();
  };
  const field = { type: "search", placeholder: "Keys that contain …", autocomplete: "off", spellcheck: "false" };
  return h("nav", { id: "keys", "aria-label": "Keys" },
    h("form", { id: "search", role: "search", onsubmit: find },
      h("input", { id: "find", "aria-label": "Find keys that contain", ...field, value: session.findText, oninput }),
      h("button", {}, "Find"),
      mayWrite(session, "", END) && button("New key", () => visit(placeOf(session.folder, "new")))),
    spans && permissionsShape(spans, session.writable),
    usageShape(session),
    failureLine(failed?.job, "the keys"),
    search ? matchesShape(session, search) : treeShape(session));
}

/**
 * @param {Span[]} spans
 * @param {Range[] | null} writable
 */
function permissionsShape(spans, writable) {
  if (spans.length === 0) return h("p", { id: "permitted" }, "You may read no keys. Ask an administrator for a role that permits it.");
  /** @type {(range: Range | undefined) => boolean} */
  const isAll = (range) => range?.from === "\0" && range.end === END;
  if (isAll(spans[0]) && (!writable || isAll(writable[0]))) return null;
  const names = spans.map(({ from, end }) => {
    if (isAll({ from, end })) return "all keys";
    if (end === from + "\0") return nameOf(from);
    if (end === endOf(from)) return nameOf(from) + "*";
    return end === END ? `from ${nameOf(from)} on` : `from ${nameOf(from)} to before ${nameOf(end)}`;
  });
  return h("details", { id: "permitted" },
    h("summary", {}, "What you may read"),
    h("ul", { class: "code" }, names.map((name) => h("li", {}, name))),
    button("Check again", reconnect, { class: "link" }));
}

/**
 * @param {Session} session
 * @param {Search} search
 */
function matchesShape(session, search) {
  const { matches, next, searched } = search;
  const keys = count(Math.max(matches.length, next === END ? totalKeys(session) : searched), "key");
  const extent = next === END ? keys : `the first ${keys}${isSearching(search) ? " …" : ""}`;
  return h("div", { id: "found" },
    h("p", { role: "status", class: "quiet" }, `${count(matches.length, "match", "matches")} in ${extent}`),
    failureLine(search.job, "further keys"),
    h("ul", {}, matches.map((key) => {
      const properties = { class: "code", "aria-current": key === session.entry?.key && "true" };
      return h("li", { key }, button(nameOf(key), () => visit(placeOf(key), true), properties));
    })),
    next !== END && !isSearching(search) && button("Search on", () => {
      search.wanted = matches.length + MATCHES;
    }));
}

/** @param {Row} row */
function rowName({ kind, start, parent }) {
  if (kind === "more") return lacksItems(parent) ? "Reading …" : "Show more …";
  return itemName(parent.prefix, start);
}

/**
 * Returns the name of a key or a folder within its parent.
 * @type {(prefix: string, start: string) => string}
 */
const itemName = (prefix, start) => nameOf(start.slice(prefix.length)) || "(the name of the folder)";

/** @param {Session} session */
function treeShape(session) {
  const rows = rowsOf(session);
  if (session.spans?.length === 0) return null;
  if (rows.length === 0) return h("p", { key: "empty", class: "quiet" }, mayReadAll(session, "") ? "There are no keys." : "There are no keys that you may read.");
  const { cursor } = session;
  const selected = session.entry ? `key ${session.entry.key}` : `folder ${session.folder}`;
  const stop = rows.find((row) => row.id === cursor?.id) ?? rows.find((row) => row.start >= (cursor?.start ?? "")) ?? rows.at(-1);
  return h("ul", { id: "tree", role: "tree", "aria-label": "Keys" }, rows.map((row, place) => {
    const name = rowName(row);
    return h("li", {
      key: row.id,
      id: row === stop && "tree-stop",
      class: row.start === row.parent.prefix ? "quiet" : row.kind,
      role: "treeitem",
      tabindex: row === stop ? "0" : "-1",
      style: `padding-left: ${2 + row.depth}rem`,
      "aria-label": name,
      "aria-level": String(row.depth + 1),
      "aria-expanded": row.kind === "folder" && String(session.folders.has(row.start)),
      "aria-selected": row.id === selected && "true",
      onclick: () => activate(session, row),
      onkeydown: (event) => onTreeKey(session, rows, place, event),
    }, name);
  }));
}

/**
 * Does what a click on a row does.
 * @param {Session} session
 * @param {Row} row
 */
function activate(session, { id, kind, start, parent }) {
  // "Show more" leaves the cursor at the first new row.
  session.cursor = { id: kind === "more" ? "" : id, start };
  if (kind === "more") parent.wanted = parent.items.length + ITEMS;
  else if (kind === "key") visit(placeOf(start), true);
  // The user may look around while the editor stays open.
  else if (session.folders.has(start) || session.editor) foldOrUnfold(session, start);
  else visit(placeOf(start, "folder"), true);
}

/**
 * Opens or closes a folder of the tree. If that hides the folder that is shown, shows its parent.
 * @param {Session} session
 * @param {string} prefix
 */
function foldOrUnfold(session, prefix) {
  toggleFolder(session, prefix);
  const isHidden = !session.entry && !session.editor && !session.folders.has(session.folder);
  if (isHidden) visit(placeOf(foldersOf(prefix).at(-2) ?? "", "folder"), true);
}

/**
 * Moves through the tree by keyboard, as in other trees: arrows, Home, End, Enter and Space.
 * @param {Session} session
 * @param {Row[]} rows
 * @param {number} place
 * @param {KeyboardEvent} event
 */
function onTreeKey(session, rows, place, event) {
  const row = rows[place];
  const isOpen = row.kind === "folder" && session.folders.has(row.start);
  /** @param {Row | undefined} target */
  const moveTo = (target = row) => {
    session.cursor = { id: target.id, start: target.start };
    model.focus = "tree-stop";
  };
  const press = () => activate(session, row);
  /** @type {Record<string, () => unknown>} */
  const actions = {
    ArrowDown: () => moveTo(rows[place + 1]),
    ArrowUp: () => moveTo(rows[place - 1]),
    Home: () => moveTo(rows[0]),
    End: () => moveTo(rows.at(-1)),
    ArrowRight: () => (isOpen ? moveTo(rows[place + 1]) : row.kind === "folder" && foldOrUnfold(session, row.start)),
    ArrowLeft: () => (isOpen ? foldOrUnfold(session, row.start) : moveTo(rows.slice(0, place).findLast(({ depth }) => depth < row.depth))),
    Enter: press,
    " ": press,
  };
  if (!actions[event.key] || event.ctrlKey || event.altKey || event.metaKey) return;
  event.preventDefault();
  actions[event.key]();
}
