
// The editor. Save replaces only the revision from which the edit began, however often it is pressed. Replacing any
// other revision is a separate act.

/** etcd's longest TTL, in seconds. */
const LONGEST_TTL = 9000000000;

/**
 * Returns whether a text field gives the text back as it is. It changes carriage returns.
 * @param {string | null} text
 * @returns {text is string}
 */
const fitsField = (text) => text !== null && !text.includes("\r");

/**
 * @param {Change | null} base
 * @param {Change | null} source null for a new key
 * @returns {Editor}
 */
function newEditor(base, source) {
  const value = source?.value ?? "";
  const text = toPlainText(value);
  const isText = fitsField(text);
  return {
    newKey: source ? null : "",
    base,
    source,
    notation: isText ? "text" : "hex",
    text: isText ? text : toHex(value),
    ttl: "",
    write: null,
    note: "",
  };
}

/**
 * Returns the bytes in the editor, or null if its hex is invalid.
 * @param {Editor} editor
 */
const editedValue = ({ notation, text }) => (notation === "hex" ? fromHex(text) : fromText(text));

const INVALID_HEX = "the value is not hex. Use pairs of the digits 0 to 9 and a to f.";

/**
 * @param {Editor} editor
 * @param {Editor["notation"]} notation
 */
function switchNotation(editor, notation) {
  const value = editedValue(editor);
  const text = value === null ? null : notation === "hex" ? toHex(value) : toText(value);
  if (fitsField(text)) Object.assign(editor, { notation, text, note: "" });
  else editor.note = `Not switched: ${value === null ? INVALID_HEX : "a text field would change these bytes."}`;
}

/**
 * Returns whether the editor has something that may not be saved.
 * @param {Session} session
 */
function hasEdit({ editor }) {
  if (!editor) return false;
  return editor.write !== null || Boolean(editor.newKey || editor.ttl) || editedValue(editor) !== (editor.source?.value ?? "");
}

/**
 * Asks the user before an edit is dropped.
 * @param {Session} session
 */
function mayDropEdit(session) {
  if (session.editor?.write) return confirm("It is unknown whether your changes were saved. Close the editor?");
  return !hasEdit(session) || confirm("Discard the changes that are not saved?");
}

/**
 * Returns whether the key is known to differ from what the edit began with.
 * @param {Entry} entry
 * @param {Editor} editor
 */
function hasConflict({ current }, { base, write }) {
  return !write && current !== undefined && !isSame(current, base);
}

/**
 * Returns the write for what is in the editor, or the reason why there is none.
 * @param {Session} session
 * @param {Editor} editor
 * @param {Change | null} replaced
 * @param {bigint} lease for a key that is created without a TTL
 * @returns {Write | string}
 */
function writeOf(session, editor, replaced, lease) {
  const key = editor.newKey === null ? session.entry?.key : fromText(editor.newKey);
  const value = editedValue(editor);
  const keepsLease = replaced !== null && editor.newKey === null;
  const ttlText = keepsLease || lease ? "" : editor.ttl.trim();
  const ttl = Number(ttlText);
  if (!key) return "the key is empty.";
  if (value === null) return INVALID_HEX;
  if (ttlText !== "" && !(/^\d+$/.test(ttlText) && ttl >= 1 && ttl <= LONGEST_TTL)) {
    return `the TTL must be a whole number of seconds, from 1 to ${LONGEST_TTL.toLocaleString("en")}.`;
  }
  const watched = spanOf(session, key)?.revision ?? 0n;
  const known = session.entry?.asOf ?? 0n;
  return {
    key,
    value,
    expected: replaced,
    since: watched > known ? watched : known,
    ttl,
    lease: keepsLease ? replaced.lease : ttl > 0 ? null : lease,
    keepsLease,
    isSending: false,
    isUnknown: false,
  };
}

/**
 * Writes the edit in place of a revision, or repeats the write whose outcome is unknown.
 * @param {Session} session
 * @param {Editor} editor
 * @param {Change | null} replaced null to create the key
 */
async function save(session, editor, replaced, lease = 0n) {
  const write = editor.write ?? writeOf(session, editor, replaced, lease);
  if (typeof write === "string") {
    editor.note = `Not saved: ${write}`;
    return;
  }
  if (write.isSending) return;
  write.isSending = true;
  editor.write = write;
  editor.note = "";
  const entry = session.entry ??= newEntry(write.key);
  const outcome = await sendWrite(session, write).catch(failureOf);
  write.isSending = false;
  if (!(outcome instanceof Failure)) learn(session, entry, outcome.pair, outcome.revision);
  if (session.editor === editor) takeOutcome(session, editor, write, outcome);
  changed();
}

/**
 * Sends a write once. Grants its lease first, and revokes that if the write is certainly not applied.
 * @param {Session} session
 * @param {Write} write
 */
async function sendWrite(session, write) {
  write.lease ??= BigInt((await call(session, "lease/grant", { TTL: write.ttl })).ID);
  const { key, value, expected, lease, keepsLease } = write;
  const revoke = () => {
    // A lease that this call misses has no key, and expires.
    if (write.ttl > 0 && !write.isUnknown) call(session, "lease/revoke", { ID: lease }).catch(failureOf);
  };
  try {
    const request_put = { key: btoa(key), value: btoa(value), ...(keepsLease ? { ignore_lease: true } : { lease }) };
    const outcome = await unlessChanged(session, key, expected, { request_put });
    // A browser repeats a request by itself if its connection breaks, so the comparison may fail on this very write.
    if (outcome.pair?.lease !== lease) revoke();
    return outcome;
  } catch (error) {
    if (failureOf(error).isRefusal) revoke();
    else write.isUnknown = true;
    throw error;
  }
}

/**
 * @param {Session} session
 * @param {Editor} editor
 * @param {Write} write
 * @param {Failure | { isDone: boolean }} outcome of one attempt
 */
function takeOutcome(session, editor, write, outcome) {
  if (!(outcome instanceof Failure)) {
    if (outcome.isDone) closeSaved(session, write);
    else if (editor.write === write) {
      editor.write = null;
      editor.note = write.isUnknown ? OVERTAKEN : "Not saved.";
    }
    return;
  }
  if (outcome.needsLogin) askForLogin(session);
  if (outcome.lacksLease) session.entry?.leases.clear();
  // The refusal of a repeat says nothing about the first attempt, unless no attempt can succeed any more.
  if (!write.isUnknown || outcome.lacksLease) editor.write = null;
  if (!write.isUnknown) editor.note = outcome.needsLogin ? "Not saved, because the login had ended." : `Not saved: ${outcome.message}.`;
  else if (outcome.lacksLease) editor.note = "The lease is gone. The history shows whether your write was applied before.";
  else if (outcome.isRefusal) editor.note = `The repeat was refused: ${outcome.message}.`;
  settleWrite(session);
}

const OVERTAKEN = "The key has changed meanwhile. The history shows whether your write was applied before.";

/**
 * Ends a write without its answer, if the key shows the outcome.
 * @param {Session} session
 */
function settleWrite(session) {
  const { entry, editor } = session;
  const write = editor?.write;
  if (!entry || !editor || !write || entry.current === undefined) return;
  const isApplied = [entry.current, ...(entry.history?.changes ?? [])].some((change) => (
    change && change.version > 0 && change.revision > write.since && change.value === write.value && change.lease === write.lease
  ));
  if (isApplied) {
    closeSaved(session, write);
  } else if (write.isUnknown && !write.isSending && !isSame(entry.current, write.expected)) {
    editor.write = null;
    editor.note = OVERTAKEN;
  }
}

/**
 * @param {Session} session
 * @param {Write} write
 */
function closeSaved(session, { key }) {
  session.editor = null;
  if (session.entry) session.entry.chosen = null;
  reveal(session, key);
  if (session !== model.session) return;
  places.replace(placeOf(key));
  model.focus = "entry-title";
}
