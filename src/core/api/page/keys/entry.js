
// One key: its value in several forms, its lease, its history, and the editor.

/** Bytes that a hex dump shows at most. */
const DUMPED = 1 << 16;
/** Revisions that are read at a time. */
const REVISIONS = 10;

/** The open key: its newest pair, the pair that is shown, and the older ones that were read. */
let open = null;

/** Returns the state of a key that nothing was read of; `key` is null for a new one. */
const unread = (key) => ({ key, newest: null, shown: null, history: [], isComplete: key === null });

const say = (text) => setText(byId("message"), text);

/** The value with which the editor was opened. */
let unedited = "";

/** Returns whether the editor has changes that are not saved. */
function hasEdit() {
  const { hidden, elements } = byId("editor");
  return !hidden && (elements.value.value !== unedited || elements.key.value !== "");
}

const mayLeave = () => !hasEdit() || confirm("Discard the changes that are not saved?");

const places = new Places(mayLeave, () => byId("keys").hidden || attempt(showPlace));

/** Goes to a place, unless the user wants to keep an edit. */
async function visit(place) {
  if (!mayLeave()) return;
  places.push(place);
  await showPlace();
}

/** Shows what the URL names. */
async function showPlace() {
  if (places.current === NEW_KEY) return editNew();
  const key = keyAt(places.current);
  return key === null ? close() : Promise.all([openKey(key), revealItem(key)]);
}

/** Shows the panel of a key with nothing but its title. */
function showPanel(key, title) {
  open = unread(key);
  selectItem(key ?? "");
  document.title = `Setstone: ${title}`;
  document.body.dataset.open = "";
  byId("entry").hidden = false;
  byId("editor").hidden = byId("view").hidden = true;
  setText(byId("entry-title"), title);
  say("");
}

async function openKey(key) {
  showPanel(key, nameOf(key));
  byId("entry-title").focus();
  const mine = open;
  let whyOld = "";
  const pair = await read(key).catch((error) => {
    if (!error.lacksLeader && !error.isOfStandby) throw error;
    whyOld = error.isOfStandby ? "This cluster is a standby." : "No leader answers.";
    return read(key, 0, true);
  });
  if (open !== mine) return;
  say(whyOld && `${whyOld} This is the member's own copy, which may be old.`);
  // The watcher may have delivered a newer pair meanwhile.
  showNewest(open.newest?.revision > pair?.revision ? open.newest : pair);
}

/** Shows a pair that is the newest of its key; null if the key was deleted. */
function showNewest(pair) {
  open.newest = pair;
  byId("view").hidden = !pair && open.history.length === 0;
  byId("edit").disabled = byId("delete").disabled = !pair;
  if (!pair) return say(open.history.length > 0 ? "There is no such key any more." : "There is no such key.");
  if (open.history[0]?.revision !== pair.revision) open.history.unshift(pair);
  return showPair(pair);
}

function showPair(pair) {
  open.shown = pair;
  const facts = [
    ["Revision", `${pair.revision}, version ${pair.version}, created at ${pair.created}`],
    ["Size", count(pair.value.length, "byte")],
  ];
  byId("facts").replaceChildren(...facts.flatMap(([name, text]) => [make("dt", {}, name), make("dd", {}, text)]));
  if (pair.lease !== "0") attempt(() => showLease(pair));
  const text = toText(pair.value);
  const json = text !== null && /^\s*[[{]/.test(text) ? indented(text) : null;
  const forms = { json, text, hex: "" };
  for (const radio of document.querySelectorAll("#forms input")) radio.disabled = forms[radio.value] === null;
  const form = json !== null ? "json" : text !== null ? "text" : "hex";
  document.querySelector(`#forms input[value=${form}]`).checked = true;
  showValue();
  showHistory();
}

function showValue() {
  const { value } = open.shown;
  const form = document.querySelector("#forms input:checked").value;
  const rest = value.length - DUMPED;
  const dump = () => hexDump(value.slice(0, DUMPED)) + (rest > 0 ? `\n… and ${count(rest, "byte")} more` : "");
  // Line ends and tabs may format the text. Whatever else cannot be seen is escaped.
  const lines = (text) => text.replace(/[^\n\t]+/g, visible);
  setText(byId("value"), form === "hex" ? dump() : lines(form === "json" ? indented(toText(value)) : toText(value)));
}

async function showLease(pair) {
  const id = BigInt(pair.lease);
  const { TTL = "0", grantedTTL = "0" } = await call("lease/timetolive", { ID: pair.lease });
  if (open.shown !== pair) return;
  const end = new Date(Date.now() + 1000 * Number(TTL)).toLocaleTimeString();
  const rest = Number(TTL) < 0 ? "has expired" : `${grantedTTL} s, until ${end} unless it is renewed`;
  byId("facts").append(make("dt", {}, "Lease"), make("dd", {}, `${BigInt.asUintN(64, id).toString(16)}: ${rest}`));
}

function showHistory() {
  byId("history").replaceChildren(...open.history.map((pair) => {
    if (pair.isDeletion) return make("li", { class: "quiet" }, `Revision ${pair.revision}: deleted`);
    const button = make("button", { type: "button" }, `Revision ${pair.revision}: ${count(pair.value.length, "byte")}`);
    if (pair === open.shown) button.setAttribute("aria-current", "true");
    button.addEventListener("click", () => showPair(pair));
    return make("li", {}, button);
  }));
  byId("older").hidden = open.isComplete;
}

/** Reads older revisions, the newest first, until the store has no more. */
async function showOlder() {
  const mine = open;
  for (let number = 0; number < REVISIONS && !mine.isComplete; number += 1) {
    const oldest = mine.history.at(-1);
    if (oldest.version === 1) {
      mine.history.push(...await beforeCreation(mine.key, oldest.created));
      mine.isComplete = true;
    } else {
      const older = await atRevision(mine.key, oldest.revision - 1);
      if (older) mine.history.push(older);
      mine.isComplete = !older;
    }
  }
  if (open !== mine) return;
  if (mine.isComplete) say("These are all revisions that the store still has.");
  showHistory();
}

/** Returns the pair at a revision, or null if that revision was compacted. */
async function atRevision(key, revision) {
  try {
    return await read(key, revision).catch((error) => {
      if (!error.isOfStandby) throw error;
      return read(key, revision, true);
    });
  } catch (error) {
    if (error.isCompacted) return null;
    throw error;
  }
}

/** Returns the changes of a key before it was created anew, the newest first. Only a watcher can tell them. */
async function beforeCreation(key, created) {
  const found = [];
  const ending = new AbortController();
  const signal = AbortSignal.any([ending.signal, AbortSignal.timeout(DEADLINE)]);
  try {
    for (let start = 1; start > 0;) {
      const create_request = { key: btoa(key), start_revision: start };
      start = 0;
      for await (const { compact_revision, events = [] } of stream("watch", [{ create_request }], signal)) {
        if (compact_revision) {
          start = Number(compact_revision);
          break;
        }
        for (const { type, kv } of events) {
          const pair = pairOf(kv);
          if (pair.revision >= created) return found;
          found.unshift(Object.assign(pair, { isDeletion: type === "DELETE" }));
        }
      }
    }
    return found;
  } finally {
    ending.abort();
  }
}

/** Returns whether a text field would give the text back as it is. */
function isEditable(text) {
  const field = make("textarea");
  field.value = text;
  return field.value === text;
}

/** Opens the editor for the shown value, or for a new key if there is no pair. */
function edit(pair) {
  const { elements } = byId("editor");
  const text = pair ? toText(pair.value) : "";
  const isText = text !== null && isEditable(text);
  byId("editor").dataset.form = isText ? "text" : "hex";
  elements.value.value = unedited = isText ? text : toHex(pair.value);
  setText(byId("notation"), isText ? "" : "(in hex, because a text field would change it)");
  elements.key.value = "";
  byId("name").hidden = pair !== null;
  byId("view").hidden = true;
  byId("editor").hidden = false;
  say("");
  (pair ? elements.value : elements.key).focus();
}

function editNew() {
  showPanel(null, "New key");
  edit(null);
}

async function save() {
  const { elements, dataset } = byId("editor");
  const value = dataset.form === "hex" ? fromHex(elements.value.value) : fromText(elements.value.value);
  if (value === null) return say("Not saved: the value is not hex. Use pairs of the digits 0 to 9 and a to f.");
  const key = open.key ?? fromText(elements.key.value);
  if (key === "") return say("Not saved: the key is empty.");
  const mine = open;
  const { newest } = mine;
  const put = { key: btoa(key), value: btoa(value), ignore_lease: newest !== null };
  const isSaved = await unlessChanged(key, newest?.revision ?? 0, { request_put: put });
  if (open !== mine) return undefined;
  if (isSaved) {
    places.replace(placeOf(key));
    return openKey(key);
  }
  if (open.key === null) return say("Not saved: the key exists already.");
  mine.newest = await read(key);
  return say("Not saved: the key has changed since you opened it. Save again to overwrite that change.");
}

async function remove() {
  const { key, newest } = open;
  if (!confirm(`Delete ${nameOf(key)}?`)) return;
  const request = { request_delete_range: { key: btoa(key) } };
  const isDeleted = await unlessChanged(key, newest.revision, request);
  if (open?.key !== key) return;
  if (isDeleted) await visit("");
  else say("Not deleted: the key has changed since you opened it.");
}

/** Drops the edit without a question, because the user asked for that. */
function cancel() {
  byId("editor").hidden = true;
  return open.key === null ? visit("") : openKey(open.key);
}

function close() {
  open = null;
  selectItem("");
  document.title = "Setstone: keys";
  delete document.body.dataset.open;
  byId("entry").hidden = byId("editor").hidden = true;
  byId("tree").querySelector("[tabindex='0']")?.focus();
}

/** Takes a change from the watcher; `pair` is null after a deletion. */
function changeEntry(key, pair) {
  if (open?.key !== key || (pair && pair.revision <= (open.newest?.revision ?? 0))) return;
  if (!byId("editor").hidden) return say("The key has changed since you opened it.");
  const isNewest = open.shown === open.newest;
  if (isNewest || !pair) return showNewest(pair);
  open.newest = pair;
  open.history.unshift(pair);
  return showHistory();
}
