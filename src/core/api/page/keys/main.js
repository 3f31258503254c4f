
// Start of the page: login, the ranges that the user may read, search, and live changes.

/** Keys that a search reads at a time, and matches after which it stops. */
const SEARCHED = 2000;
const MATCHES = 100;
const RETRY = 2000;

let user = null;
let total = null;
/** Ends the watcher, and the search. */
let watching = new AbortController();
let searching = new AbortController();

function showStatus(text) {
  const parts = [user && "User " + visible(user), total !== null && count(total, "key"), text];
  setText(byId("status"), parts.filter(Boolean).join(" · "));
}

/** Says so while the member cannot tell whether its keys are current. A watch stays silent then. */
async function keepChecking() {
  for (;;) {
    let text = "";
    try {
      // This needs no user.
      const answer = await fetch("health", { cache: "no-store", signal: AbortSignal.timeout(DEADLINE) });
      const { health, reason } = await answer.json();
      if (health !== "true") text = `The cluster is not healthy (${visible(reason)}). The keys shown may be old, and changes may fail.`;
    } catch {
      text = "The member does not answer. The keys shown may be old.";
    }
    setText(byId("outage"), text);
    byId("outage").hidden = text === "";
    await new Promise((resolve) => setTimeout(resolve, RETRY));
  }
}

/** Runs what the user asked for. A failure becomes a message, or the login. */
async function attempt(action) {
  try {
    await action();
  } catch (error) {
    if (error.name === "AbortError") return;
    if (error.needsLogin) return showLogin(user ? "Log in again: " + error.message : "");
    const text = error.name === "TimeoutError" ? "The member does not answer." : error.message;
    if (byId("entry").hidden) showStatus(visible(text));
    else say(visible(text));
  }
}

function showLogin(reason) {
  token = null;
  // The next user may see other keys.
  byId("usage").removeAttribute("open");
  byId("usage").lastElementChild.replaceChildren();
  watching.abort();
  byId("keys").hidden = byId("entry").hidden = true;
  byId("login").hidden = false;
  setText(byId("login").querySelector("[role=alert]"), reason);
  setText(byId("status"), "");
  byId("login").elements.user.focus();
}

async function login() {
  const { user: name, password } = byId("login").elements;
  const alert = byId("login").querySelector("[role=alert]");
  try {
    ({ token } = await call("auth/authenticate", { name: name.value, password: password.value }));
  } catch (error) {
    return setText(alert, visible(error.message));
  }
  user = name.value;
  password.value = "";
  byId("login").hidden = true;
  byId("logout").hidden = false;
  return start();
}

/** Returns the ranges of keys that the user may read. */
async function readable() {
  const { roles = [] } = await call("auth/user/get", { name: user });
  const found = await Promise.all(roles.map((role) => call("auth/role/get", { role })));
  const permissions = found.flatMap(({ perm = [] }) => perm).filter(({ permType }) => permType !== "WRITE");
  return permissions.map(({ key = "", range_end = "" }) => {
    const from = atob(key);
    const end = range_end ? atob(range_end) : from + "\0";
    return new Folder(end === endOf(from) ? from : "", from, end);
  });
}

async function start() {
  const all = { key: btoa("\0"), range_end: btoa("\0") };
  let folders = [new Folder("", "\0", "\0")];
  let revision;
  try {
    const answer = await call("kv/range", { ...all, count_only: true, serializable: true });
    total = Number(answer.count ?? 0);
    revision = answer.header.revision;
  } catch (error) {
    if (!error.isForbidden || !user) throw error;
    total = null;
    folders = await readable();
  }
  byId("keys").hidden = false;
  showStatus("");
  await showTree(folders);
  watching = new AbortController();
  follow(folders, Number(revision ?? 0) + 1, watching.signal);
  // An edit outlasts a new login, and a new start after a compaction.
  if (hasEdit()) byId("entry").hidden = false;
  else if (open || places.current !== "") await attempt(showPlace);
}

/** Takes one change from the watcher. */
function change({ type, kv }) {
  const isDeleted = type === "DELETE";
  const pair = pairOf(kv);
  if (total !== null) total += isDeleted ? -1 : Number(pair.version === 1);
  for (const top of tops.filter((top) => top.holds(pair.key))) changeTree(top, pair.key, isDeleted);
  changeEntry(pair.key, isDeleted ? null : pair);
}

/** Follows the changes from a revision on until `signal`, and connects again after a failure. */
async function follow(folders, next, signal) {
  while (!signal.aborted) {
    const requests = folders.map(({ from, end }) => ({
      create_request: { key: btoa(from), range_end: btoa(end), start_revision: next > 1 ? next : 0 },
    }));
    try {
      for await (const { header, canceled, compact_revision, events = [] } of stream("watch", requests, signal)) {
        // The changes since then are gone.
        if (compact_revision) return attempt(start);
        if (canceled) break;
        events.forEach(change);
        next = Math.max(next, Number(header.revision) + 1);
        showStatus("");
      }
    } catch (error) {
      if (signal.aborted) return undefined;
      if (error.needsLogin) return showLogin("Log in again: " + error.message);
    }
    showStatus("not live: connecting again …");
    await new Promise((resolve) => setTimeout(resolve, RETRY));
  }
  return undefined;
}

/** Reads the keys page by page, and lists those that contain the text. */
async function search(from, needle) {
  searching.abort();
  searching = new AbortController();
  const { signal } = searching;
  const [note, list, more] = byId("found").children;
  let seen = 0;
  let next = from;
  let found = 0;
  more.hidden = true;
  while (next !== null && found < MATCHES) {
    const top = tops.find((top) => top.holds(next)) ?? tops[0];
    const range = { key: btoa(next), range_end: btoa(top.end), limit: SEARCHED, keys_only: true, serializable: true };
    const { kvs = [], more: hasMore } = await call("kv/range", range, signal);
    const keys = kvs.map((pair) => atob(pair.key));
    const matches = keys.filter((key) => key.includes(needle));
    list.append(...matches.map((key) => {
      const button = make("button", { type: "button", class: "code" }, nameOf(key));
      button.addEventListener("click", () => attempt(() => visit(placeOf(key))));
      return make("li", {}, button);
    }));
    seen += keys.length;
    found += matches.length;
    next = hasMore ? keys.at(-1) + "\0" : (tops[tops.indexOf(top) + 1]?.from ?? null);
    setText(note, `${count(list.childElementCount, "match", "matches")} in ${count(seen, "key")}${next === null ? "" : " …"}`);
  }
  more.hidden = next === null;
  more.onclick = () => attempt(() => search(next, needle));
}

function onSearch() {
  const needle = fromText(byId("find").value);
  searching.abort();
  byId("found").hidden = needle === "";
  byId("tree").hidden = needle !== "";
  byId("found").children[1].replaceChildren();
  if (needle !== "") attempt(() => search(tops[0].from, needle));
}

/** Runs an action instead of what the browser does for the event. */
const on = (id, event, action) => byId(id).addEventListener(event, (details) => {
  details.preventDefault();
  attempt(() => action(details));
});

on("login", "submit", login);
on("logout", "click", () => location.reload());
on("search", "submit", onSearch);
byId("find").addEventListener("search", () => byId("find").value === "" && onSearch());
on("new", "click", () => visit(NEW_KEY));
on("back", "click", () => visit(""));
on("edit", "click", () => edit(open.shown));
on("delete", "click", remove);
on("older", "click", showOlder);
on("editor", "submit", save);
on("cancel", "click", cancel);
addEventListener("beforeunload", (event) => hasEdit() && event.preventDefault());
byId("forms").addEventListener("change", showValue);
byId("tree").addEventListener("keydown", onTreeKey);
byId("tree").addEventListener("click", (event) => {
  const item = event.target.closest("[role=treeitem]");
  if (!item) return;
  focusItem(item);
  attempt(() => activate(item));
});
followFolder(byId("usage"), "");
attempt(start);
keepChecking();
