
// Shapes of the editor.

/**
 * @param {Session} session
 * @param {Editor} editor
 */
function editorShape(session, editor) {
  const { entry } = session;
  const { newKey, base, write, draft } = editor;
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
    if (newKey !== null) return visit(placeOf(session.folder, "folder"));
    if (!mayDropEdit(session)) return;
    session.editor = null;
    model.focus = "entry-title";
  };
  const isConflict = entry !== null && hasConflict(entry, editor);
  const hasTtl = newKey !== null || (isConflict ? !entry.current && !survivingLease(entry, editor) : !base);
  const group = { name: "notation", legend: "Edit the value as", enabled: write ? [] : FORMS, chosen: draft.notation };
  const oldRevision = oldRevisionText(editor);
  const onsubmit = () => {
    if (isConflict) editor.note = "Not saved.";
    else save(session, editor, base);
  };
  return h("form", { id: "editor", onsubmit },
    oldRevision && h("p", { key: "old", class: "hint" }, oldRevision),
    newKey !== null && h("label", { key: "key" }, "Key", h("input", { id: "new-key", name: "key", ...field, value: newKey, oninput: rename })),
    h("textarea", { id: "edited", "aria-label": "Value", placeholder: "Value", ...field, value: draft.text, oninput: typed((text) => { draft.text = text; }) }),
    hasTtl && h("label", { key: "ttl" }, "TTL in seconds", h("input", {
      id: "ttl", ...field, inputmode: "numeric", placeholder: "none", value: editor.ttl, oninput: typed((text) => { editor.ttl = text; }),
    })),
    // The Tab key reaches it after the fields, but it stands above the value, where no message moves it.
    h("div", { class: "toolbar" },
      h("button", { class: "primary", "aria-busy": String(write?.isSending === true) }, "Save"),
      button("Cancel", cancel, { id: "cancel" }),
      formChoice(group, (form) => switchNotation(editor, form))),
    h("p", { id: "message", class: write?.isSending ? "quiet" : "notice", role: "status" }, saveText(editor)),
    isConflict ? conflictShape(session, entry, editor) : h("p", { id: "kept", class: "quiet" }, keptText(draft)));
}

/**
 * Says how the saved bytes differ from the text in the field.
 * @param {Draft} draft
 */
function keptText({ notation, loaded }) {
  if (notation === "json" && isOneLine(loaded)) return "The indents are only for editing: the value stays in one line. To change its spaces, choose Text.";
  return notation !== "hex" && loaded.includes("\r") ? "Each line keeps its own line end, such as CRLF." : "";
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
 * Returns what another client has done to the key, and the act that overrides it. That button takes the place of the
 * last line, which has no control, so it never appears under a pointer that is about to click.
 * @param {Session} session
 * @param {Entry} entry
 * @param {Editor} editor
 */
function conflictShape(session, entry, editor) {
  const { current } = entry;
  const { base, draft } = editor;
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
      h("pre", { id: "theirs", tabindex: "0" }, textShapes(rendered(current, draft.notation).text)),
      button("Overwrite with my value", () => save(session, editor, current), overwriting));
  }
  const lease = survivingLease(entry, editor);
  const isLeaseGone = Boolean(base?.lease) && !lease;
  const how = lease ? " with its lease" : editor.ttl.trim() ? " with a new lease" : isLeaseGone ? " without a lease" : "";
  return h("div", frame,
    h("p", { role: "alert" }, isLeaseGone ? "The key and its lease are gone." : "The key was deleted since you opened it."),
    button("Create it again" + how, () => save(session, editor, null, lease), { class: "danger" }));
}
