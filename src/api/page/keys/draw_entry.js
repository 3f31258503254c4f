
// Shapes of the right side: the open folder or key.

/** Number of bytes that a hex dump shows at most. */
const DUMPED = 1 << 16;

/** @typedef {{ forms: Form[], usual: Form, texts: Partial<Record<Form, string>> }} Renderings */

/** @type {WeakMap<Change, Renderings>} A value may have a megabyte, and the page is drawn five times a second. */
const renderings = new WeakMap();

/** Returns whether a value has line ends, and all are CRLF. */
const hasCrlf = (/** @type {string} */ value) => value.includes("\r\n") && !/\r(?!\n)|(?<!\r)\n/.test(value);

/**
 * @param {string} value
 * @param {Form} form one that the value has
 */
function render(value, form) {
  const rest = value.length - DUMPED;
  if (form === "hex") return hexDump(value.slice(0, DUMPED)) + (rest > 0 ? `\n… and ${count(rest, "byte")} more` : "");
  const text = toText(value) ?? "";
  const laidOut = form === "json" ? indented(text) : hasCrlf(value) ? text.replaceAll("\r\n", "\n") : text;
  // Line ends and tabs may format the text. Whatever else cannot be seen is escaped.
  return laidOut.replace(HIDDEN, (c) => (c === "\n" || c === "\t" ? c : visible(c)));
}

/**
 * Returns a value as text, in the wanted form if it has that.
 * @param {Change} pair
 * @param {Form | null} wanted
 */
function rendered(pair, wanted) {
  let known = renderings.get(pair);
  if (!known) {
    const usual = usualForm(pair.value);
    known = { forms: FORMS.slice(usual === "json" ? 0 : toText(pair.value) === null ? 2 : 1), usual, texts: {} };
    renderings.set(pair, known);
  }
  const form = wanted && known.forms.includes(wanted) ? wanted : known.usual;
  return { form, forms: known.forms, text: known.texts[form] ??= render(pair.value, form) };
}

/** Number of characters of a piece of a long text. The browser lays out only the pieces in view. */
const PIECE = 1 << 14;

/**
 * Returns a text, and a long one in pieces.
 * @param {string} text
 * @returns {Shape[]}
 */
function textShapes(text) {
  if (text.length <= 4 * PIECE) return [text];
  const pieces = [];
  for (let at = 0; at < text.length;) {
    const part = text.slice(at, at + PIECE);
    // A piece ends after a line if it can, and never within a character.
    const piece = at + PIECE >= text.length ? part : part.slice(0, part.lastIndexOf("\n") + 1) || part.replace(/[\ud800-\udbff]$/, "");
    pieces.push(h("span", { key: String(pieces.length), class: "piece" }, piece));
    at += piece.length;
  }
  return pieces;
}

/** @param {Session} session */
function titleOf({ entry, editor, folder }) {
  if (editor && editor.newKey !== null) return "New key";
  return nameOf(entry?.key ?? folder) || null;
}

/** @param {Session} session */
function entryShape(session) {
  const { entry, editor, folder } = session;
  const title = titleOf(session);
  if (!title) return h("p", { id: "no-entry", class: "quiet" }, "Choose a key to see its value and its history.");
  const isFolder = !entry && !editor;
  return h("section", { id: "entry", class: isFolder && "folder", "aria-labelledby": "entry-title" },
    h("div", { id: "pane", class: editor !== null && "editing" },
      button("Back to the keys", () => visit(placeOf(folder, "folder")), { id: "back" }),
      breadcrumbsShape(foldersOf(folder).filter((prefix) => !isFolder || prefix !== folder)),
      h("div", { id: "heading" },
        h("h2", { id: "entry-title", class: "code", tabindex: "-1" }, title),
        !editor && copyButton(entry ? "Copy key" : "Copy prefix", entry?.key ?? folder, nameOf)),
      failureLine(entry?.job, "the key"),
      editor ? editorShape(session, editor) : entry ? viewShape(session, entry) : folderShape(session, session.folders.get(folder))),
    entry?.history && historyShape(entry, entry.history, editor !== null));
}

/** @param {string[]} prefixes */
function breadcrumbsShape(prefixes) {
  const links = prefixes.map((prefix, at) => linkTo(itemName(prefixes[at - 1] ?? "", prefix), placeOf(prefix, "folder")));
  return h("nav", { id: "breadcrumbs", "aria-label": "Breadcrumbs" }, h("ol", {}, [linkTo("All keys", ""), ...links].map((link) => h("li", {}, link))));
}

/**
 * @param {Session} session
 * @param {Folder | undefined} folder
 */
function folderShape(session, folder) {
  if (!folder) return null;
  const { prefix, items } = folder;
  const emptiness = mayReadAll(session, prefix) ? "This folder has no keys." : "This folder has no keys that you may read.";
  const readOn = () => {
    folder.wanted = items.length + ITEMS;
  };
  return h("div", { id: "contents" },
    h("ul", { class: "code" }, items.map(({ start, isFolder }) => (
      h("li", { key: start }, linkTo(itemName(prefix, start), placeOf(start, isFolder ? "folder" : "key")))
    ))),
    isReadWhole(folder) ? items.length === 0 && h("p", { class: "quiet" }, emptiness) : !lacksItems(folder) && button("Show more", readOn));
}

/** @param {Entry} entry */
function messageOf({ current, history, chosen, deletion, note }) {
  if (deletion === "unknown") return "It is unknown whether the key was deleted: the answer was lost. You can safely delete it again.";
  if (deletion === "sending") return "Deleting …";
  if (note) return note;
  if (chosen && current !== undefined) {
    const isCompacted = history?.isComplete && history.changes.every(({ revision }) => revision !== chosen.revision);
    const since = current ? `The current one is ${current.revision}.` : "The key was deleted since.";
    return `This is the older revision ${chosen.revision}${isCompacted ? ", which the store no longer has" : ""}. ${since}`;
  }
  if (current !== null) return "";
  return history?.changes.length ? "There is no such key any more." : "There is no such key.";
}

/**
 * Returns the line with the outcome of the last action, or with what is special about the key.
 * @param {Entry} entry
 */
function messageShape(entry) {
  const { saved, current } = entry;
  const text = messageOf(entry);
  if (text || !saved) return h("p", { id: "message", class: "hint", role: "status" }, text);
  const since = current?.revision === saved ? "" : " The key has changed since.";
  return h("p", { id: "message", class: since ? "hint" : "hint saved", role: "status" }, `Saved as revision ${saved}.${since}`);
}

/**
 * @param {Session} session
 * @param {Entry} entry
 */
function viewShape(session, entry) {
  const { current, chosen, against } = entry;
  const pair = chosen ?? current;
  const isWritable = mayWrite(session, entry.key);
  const edit = () => {
    session.editor = newEditor(current ?? null, pair ?? null);
    entry.saved = 0n;
    model.focus = "edited";
  };
  if (!pair) return h("div", { id: "view" }, messageShape(entry), current === null && isWritable && button("Create", edit));
  const { form, forms, text } = rendered(pair, entry.form);
  /** @type {[string, ...Part[]][]} */
  const facts = [
    ["Revision", `${pair.revision}, version ${pair.version}, created at ${pair.created}`],
    ["Size", count(pair.value.length, "byte"), form === "text" && hasCrlf(pair.value) && ", with CRLF line ends"],
  ];
  if (pair.lease) facts.push(["Lease", BigInt.asUintN(64, pair.lease).toString(16), ...lifeShapes(entry.leases.get(pair.lease))]);
  const choose = (/** @type {Form} */ wanted) => {
    entry.form = wanted;
  };
  return h("div", { id: "view" },
    messageShape(entry),
    h("dl", { id: "facts" }, facts.flatMap(([name, ...fact]) => [h("dt", {}, name), h("dd", {}, fact)])),
    h("div", { id: "actions", class: "toolbar" },
      isWritable && button("Edit", edit),
      copyButton("Copy value", pair.value, toHex),
      isWritable && !chosen && button("Delete", () => remove(session, entry, pair), { class: "danger" }),
      comparisonChoice(entry, pair),
      formChoice({ name: "forms", legend: "Show the value as", enabled: forms, chosen: form }, choose)),
    against && against.revision !== pair.revision
      ? differenceShape([pair, against], form)
      : h("pre", { id: "value", tabindex: "0", "aria-label": "Value" }, textShapes(text)));
}

/**
 * @param {Lease | undefined} lease
 * @returns {Part[]}
 */
function lifeShapes(lease) {
  if (!lease?.at || lease.life === "unknown") return [];
  if (lease.life === "gone") return [": has ended"];
  return [`: ${lease.life.granted} s, of which ${lease.life.left} s were left at ${timeText(lease.at)}. `, repeatButton("Ask again", [lease])];
}
