
// Shapes of the right side: the open key, and the editor.

/** Number of bytes that a hex dump shows at most. */
const DUMPED = 1 << 16;

/** @typedef {{ forms: Form[], usual: Form, texts: Partial<Record<Form, string>> }} Renderings */

/** @type {WeakMap<Change, Renderings>} A value may have a megabyte, and the page is drawn five times a second. */
const renderings = new WeakMap();

/**
 * Returns a value as text, in the wanted form if it has that.
 * @param {Change} pair
 * @param {Form | null} wanted
 */
function rendered(pair, wanted) {
  let known = renderings.get(pair);
  if (!known) {
    const text = toText(pair.value);
    const json = text !== null && /^\s*[[{]/.test(text) ? indented(text) : null;
    const rest = pair.value.length - DUMPED;
    /** @type {Renderings["texts"]} */
    const texts = { hex: hexDump(pair.value.slice(0, DUMPED)) + (rest > 0 ? `\n… and ${count(rest, "byte")} more` : "") };
    // Line ends and tabs may format the text. Whatever else cannot be seen is escaped.
    if (text !== null) texts.text = text.replace(/[^\n\t]+/g, visible);
    if (json !== null) texts.json = json.replace(/[^\n\t]+/g, visible);
    const usual = json !== null ? "json" : toPlainText(pair.value) !== null ? "text" : "hex";
    known = { forms: /** @type {Form[]} */ (Object.keys(texts)), usual, texts };
    renderings.set(pair, known);
  }
  const form = wanted && known.forms.includes(wanted) ? wanted : known.usual;
  return { form, forms: known.forms, text: known.texts[form] ?? "" };
}

/** @param {Session} session */
function titleOf({ entry, editor }) {
  if (editor && editor.newKey !== null) return "New key";
  return entry && nameOf(entry.key);
}

/** @param {Session} session */
function entryShape(session) {
  const { entry, editor } = session;
  const title = titleOf(session);
  if (!title) return h("p", { id: "no-entry", class: "quiet" }, "Choose a key to see its value and its history.");
  return h("section", { id: "entry", "aria-labelledby": "entry-title" },
    button("Back to the keys", () => visit(""), { id: "back" }),
    h("h2", { id: "entry-title", class: "code", tabindex: "-1" }, title),
    session.isStandby && h("p", { key: "standby", class: "hint" }, "This cluster is a standby. Its copy may be old."),
    failureLine(entry?.job, "the key"),
    editor ? editorShape(session, editor) : entry && viewShape(session, entry),
    entry?.history && historyShape(entry, entry.history, editor !== null));
}

/** @param {Entry} entry */
function messageOf({ current, history, chosen, deletion, note }) {
  if (deletion === "unknown") return "It is unknown whether the key was deleted: the answer was lost. You can safely delete it again.";
  if (deletion === "sending") return "Deleting …";
  if (note) return note;
  if (chosen && current !== undefined) {
    return `This is the older revision ${chosen.revision}. ${current ? `The current one is ${current.revision}.` : "The key was deleted since."}`;
  }
  if (current !== null) return "";
  return history?.changes.length ? "There is no such key any more." : "There is no such key.";
}

/**
 * @param {Session} session
 * @param {Entry} entry
 */
function viewShape(session, entry) {
  const { current, chosen } = entry;
  const pair = chosen ?? current;
  const message = h("p", { id: "message", class: "hint", role: "status" }, messageOf(entry));
  if (!pair) return h("div", { id: "view" }, message);
  const { form, forms, text } = rendered(pair, entry.form);
  const facts = [
    ["Revision", `${pair.revision}, version ${pair.version}, created at ${pair.created}`],
    ["Size", count(pair.value.length, "byte")],
    ...(pair.lease ? [["Lease", `${BigInt.asUintN(64, pair.lease).toString(16)}${lifeText(entry.leases.get(pair.lease))}`]] : []),
  ];
  const edit = () => {
    session.editor = newEditor(current ?? null, pair);
    model.focus = "edited";
  };
  const group = { name: "forms", legend: "Show the value as", enabled: forms, chosen: form };
  return h("div", { id: "view" },
    message,
    h("dl", { id: "facts" }, facts.flatMap(([name, fact]) => [h("dt", {}, name), h("dd", {}, fact)])),
    formChoice({ ...group, forms: ["json", "text", "hex"] }, (wanted) => {
      entry.form = wanted;
    }),
    h("pre", { id: "value", tabindex: "0", "aria-label": "Value" }, text),
    h("p", { id: "actions", class: "buttons" },
      button("Edit", edit),
      !chosen && button("Delete", () => remove(session, entry, pair), { class: "danger" })));
}

/** @param {Lease | undefined} lease */
function lifeText(lease) {
  const life = lease?.life ?? "unknown";
  if (life === "unknown") return "";
  if (life === "gone") return ": has ended";
  const until = life.until.toDateString() === new Date().toDateString() ? life.until.toLocaleTimeString() : life.until.toLocaleString();
  return `: ${life.granted} s, until ${until} unless it is renewed`;
}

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
    if (change.version === 0) return h("li", { key, class: "quiet" }, `Revision ${key}: deleted`);
    const label = `Revision ${key}: ${count(change.value.length, "byte")}`;
    // The editor hides the view, so the values open in place.
    if (isEditing) return h("li", { key }, h("details", {}, h("summary", {}, label), h("pre", {}, startOfValue(change))));
    const choose = () => {
      entry.chosen = change.revision === entry.current?.revision ? null : change;
    };
    return h("li", { key }, button(label, choose, { class: "link", "aria-current": change.revision === shown?.revision && "true" }));
  });
  const readAgain = () => {
    entry.history = null;
    entry.chosen = null;
  };
  const readOn = () => {
    if (!lacksRevisions(history)) history.wanted = changes.length + REVISIONS;
  };
  return h("div", { id: "past" },
    h("h3", {}, "History"),
    newer > 0 && h("p", { key: "newer" }, button(`Show ${count(newer, "newer revision")}`, readAgain, { key: "newer", class: "link" })),
    h("ol", { id: "history" }, rows),
    failureLine(history.job, "older revisions"),
    isComplete
      ? h("p", { key: "complete", class: "quiet" }, "These are all revisions that the store still has.")
      : button("Show older revisions", readOn, { id: "older", "aria-busy": String(lacksRevisions(history)) }));
}

/** Number of bytes of each revision that the editor shows below it. */
const PREVIEWED = 1000;

/** @param {Change} change */
const startOfValue = ({ value }) => nameOf(value.slice(0, PREVIEWED)) + (value.length > PREVIEWED ? " …" : "");

/**
 * @param {Session} session
 * @param {Editor} editor
 */
function editorShape(session, editor) {
  const { entry } = session;
  const { newKey, base, write, notation } = editor;
  const field = { class: "code", autocomplete: "off", spellcheck: "false", readonly: write !== null };
  /** @type {(take: (text: string) => void) => (event: { target: HTMLInputElement }) => void} */
  const typed = (take) => ({ target }) => {
    take(target.value);
    editor.note = "";
  };
  const rename = typed((text) => {
    editor.newKey = text;
    session.entry = null;
  });
  const cancel = () => {
    if (newKey !== null) return visit("");
    if (!mayDropEdit(session)) return;
    session.editor = null;
    model.focus = "entry-title";
  };
  const isConflict = entry !== null && hasConflict(entry, editor);
  const hasTtl = newKey !== null || (isConflict ? !entry.current && !survivingLease(entry, editor) : !base);
  const forms = /** @type {Editor["notation"][]} */ (["text", "hex"]);
  const group = { name: "notation", legend: "Edit the value as", forms, enabled: write ? [] : forms, chosen: notation };
  const oldRevision = oldRevisionText(editor);
  const onsubmit = () => {
    if (isConflict) editor.note = "Not saved.";
    else save(session, editor, base);
  };
  return h("form", { id: "editor", onsubmit },
    oldRevision && h("p", { key: "old", class: "hint" }, oldRevision),
    newKey !== null && h("label", { key: "key" }, "Key", h("input", { id: "new-key", name: "key", ...field, value: newKey, oninput: rename })),
    h("div", { class: "heading" }, h("label", { for: "edited" }, "Value"), formChoice(group, (form) => switchNotation(editor, form))),
    h("textarea", { id: "edited", name: "value", rows: "8", ...field, value: editor.text, oninput: typed((text) => { editor.text = text; }) }),
    hasTtl && h("label", { key: "ttl" }, "TTL in seconds", h("input", {
      id: "ttl", ...field, inputmode: "numeric", placeholder: "none", value: editor.ttl, oninput: typed((text) => { editor.ttl = text; }),
    })),
    h("p", { key: "buttons", class: "buttons" },
      h("button", { class: "primary", "aria-busy": String(write?.isSending === true) }, "Save"),
      button("Cancel", cancel, { id: "cancel" })),
    h("p", { id: "message", class: write?.isSending ? "quiet" : "notice", role: "status" }, saveText(editor)),
    isConflict && conflictShape(session, entry, editor));
}

/** @param {Editor} editor */
function oldRevisionText({ base, source }) {
  if (!source || source.revision === base?.revision) return "";
  const effect = base ? `Save replaces the current revision ${base.revision}.` : "Save creates the deleted key again.";
  const lease = !base && source.lease ? " It gets a lease only if you give a TTL." : "";
  return `You are editing the value of the older revision ${source.revision}. ${effect}${lease}`;
}

/** @param {Editor} editor */
function saveText({ write, note }) {
  if (!write) return note;
  if (write.isSending) return "Saving …";
  return `It is unknown whether the value was saved: the answer was lost. Save repeats the same write, which is safe. ${note}`;
}

/**
 * Returns the lease that the edited key had, unless it is known to be gone; otherwise 0.
 * @param {Entry} entry
 * @param {Editor} editor
 */
const survivingLease = (entry, { base }) => (base && entry.leases.get(base.lease)?.life !== "gone" ? base.lease : 0n);

/**
 * Returns what another client has done to the key, and the act that overrides it. It stands below Save, so that it
 * never appears under the pointer.
 * @param {Session} session
 * @param {Entry} entry
 * @param {Editor} editor
 */
function conflictShape(session, entry, editor) {
  const { current } = entry;
  const { base, notation } = editor;
  const frame = { id: "conflict", class: "notice" };
  if (current) {
    const what = base ? "The key has changed since you opened it." : "The key exists already.";
    const changesLease = editor.newKey === null ? current.lease !== (base?.lease ?? 0n) : current.lease !== 0n;
    const kept = current.lease ? "It has another lease now, which it keeps." : "It has no lease any more.";
    // Each revision gets a new button, so a click that began on the last one does nothing.
    const overwriting = { key: String(current.revision), class: "danger" };
    return h("div", frame,
      h("p", { role: "alert" }, what, changesLease && ` ${editor.newKey === null ? kept : "Overwriting detaches it from its lease."}`),
      h("p", { key: "label" }, `Its value at revision ${current.revision}:`),
      h("pre", { id: "theirs", tabindex: "0" }, rendered(current, notation).text),
      button("Overwrite with my value", () => save(session, editor, current), overwriting));
  }
  const lease = survivingLease(entry, editor);
  const isLeaseGone = Boolean(base?.lease) && !lease;
  const how = lease ? " with its lease" : editor.ttl.trim() ? " with a new lease" : isLeaseGone ? " without a lease" : "";
  return h("div", frame,
    h("p", { role: "alert" }, isLeaseGone ? "The key and its lease are gone." : "The key was deleted since you opened it."),
    button("Create it again" + how, () => save(session, editor, null, lease), { class: "danger" }));
}
