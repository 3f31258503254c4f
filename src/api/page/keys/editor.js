
// The editor. Save replaces only the revision from which the edit began, however often it is pressed. Replacing any
// other revision is a separate act.

/** etcd's longest TTL, in seconds. */
const LONGEST_TTL = 9000000000;
/** Size above which JSON opens as text. With indents, a megabyte has so many lines that a field needs ten seconds. */
const INDENTED_BYTES = 1 << 16;

/**
 * @param {Change | null} base
 * @param {Change | null} source null to begin without a value
 * @param {string | null} newKey null for the open key
 * @returns {Editor}
 */
function newEditor(base, source, newKey = null) {
  const loaded = source?.value ?? "";
  const form = usualForm(loaded);
  const draft = draftOf(loaded, form === "json" && loaded.length > INDENTED_BYTES ? "text" : form) ?? { notation: "hex", loaded, text: toHex(loaded) };
  return { newKey, base, source, draft, ttl: "", write: null, note: "" };
}

/**
 * Returns the text with which the name of a new key in a folder begins. A field cannot hold every prefix.
 * @param {string} folder
 */
const startOfNewKey = (folder) => (/[\r\n]/.test(folder) ? null : toPlainText(folder)) ?? "";

const INVALID_HEX = "the value is not hex. Use pairs of the digits 0 to 9 and a to f.";

/**
 * @param {Editor} editor
 * @param {Form} notation
 */
function switchNotation(editor, notation) {
  const value = valueOf(editor.draft);
  const draft = value === null ? null : draftOf(value, notation);
  const why = notation === "json" ? "the value is no object or array in valid JSON." : "a text field would change these bytes.";
  editor.draft = draft ?? editor.draft;
  editor.note = draft ? "" : `Not switched: ${value === null ? INVALID_HEX : why}`;
}

/**
 * Returns whether the editor has something that may not be saved.
 * @param {Session} session
 */
function hasEdit({ editor, folder }) {
  if (!editor) return false;
  const isNamed = Boolean(editor.newKey) && editor.newKey !== startOfNewKey(folder);
  return editor.write !== null || isNamed || editor.ttl !== "" || valueOf(editor.draft) !== (editor.source?.value ?? "");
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
  const value = valueOf(editor.draft);
  const keepsLease = replaced !== null && editor.newKey === null;
  const ttlText = keepsLease || lease ? "" : editor.ttl.trim();
  const ttl = Number(ttlText);
  if (!key) return "the key is empty.";
  if (value === null) return INVALID_HEX;
  if (ttlText !== "" && !(/^\d+$/.test(ttlText) && ttl >= 1 && ttl <= LONGEST_TTL)) {
    return `the TTL must be a whole number of seconds, from 1 to ${LONGEST_TTL.toLocaleString("en")}.`;
  }
  const wasJson = editor.draft.notation === "json" || isJson(toText(editor.source?.value ?? ""));
  const error = wasJson ? jsonError(toText(value) ?? "") : null;
  if (error !== null && !confirm("The value is no longer valid JSON. Save it anyway?")) {
    // The position in the error must be one in the field.
    return `the value is not valid JSON. ${(editor.draft.notation !== "hex" && jsonError(editor.draft.text)) || error}`;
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
 * @param {Failure | { isDone: boolean, revision: bigint }} outcome of one attempt
 */
function takeOutcome(session, editor, write, outcome) {
  if (!(outcome instanceof Failure)) {
    if (outcome.isDone) closeSaved(session, write, outcome.revision);
    else if (editor.write === write) {
      editor.write = null;
      editor.note = write.isUnknown ? OVERTAKEN : "Not saved.";
    }
    return;
  }
  if (outcome.needsLogin) askForLogin(session, write.isUnknown ? undefined : "your edit was not saved");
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
  const applied = [entry.current, ...(entry.history?.changes ?? [])].find((change) => (
    change && change.version > 0 && change.revision > write.since && change.value === write.value && change.lease === write.lease
  ));
  if (applied) {
    closeSaved(session, write, applied.revision);
  } else if (write.isUnknown && !write.isSending && !isSame(entry.current, write.expected)) {
    editor.write = null;
    editor.note = OVERTAKEN;
  }
}

/**
 * @param {Session} session
 * @param {Write} write
 * @param {bigint} saved its revision
 */
function closeSaved(session, { key }, saved) {
  session.editor = null;
  session.folder = foldersOf(key).at(-1) ?? "";
  if (session.entry) Object.assign(session.entry, { chosen: null, against: null, note: "", saved });
  reveal(session, key);
  if (session !== model.session) return;
  places.replace(placeOf(key));
  model.focus = "entry-title";
}
