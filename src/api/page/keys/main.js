
// Start of the page, its places, and the login.

const places = new Places(() => mayDropEdit(model.session), showPlace);

/**
 * Goes to a place, unless the user wants to keep an edit.
 * @param {string} place
 */
function visit(place, keepsFocus = false) {
  if (!mayDropEdit(model.session)) return;
  places.push(place);
  showPlace();
  if (keepsFocus) model.focus = null;
}

/** Opens what the URL names. */
function showPlace() {
  const { session } = model;
  const { kind, name } = targetAt(places.current);
  session.folder = kind === "key" ? (foldersOf(name).at(-1) ?? "") : name;
  session.entry = kind === "key" ? newEntry(name) : null;
  session.editor = kind === "new" ? newEditor(null, null, startOfNewKey(name)) : null;
  reveal(session, name);
  // The tree has no row for a prefix that ends in several slashes.
  if (kind === "folder" && !session.folders.has(name)) toggleFolder(session, name);
  model.focus = session.editor ? "new-key" : name ? "entry-title" : session.cursor && "tree-stop";
  changed();
}

/**
 * Hides a session behind the login form. It returns if its user logs in again.
 * @param {Session} session
 * @param {string} [undone] what the user has asked for in vain. It must name no key
 */
function askForLogin(session, undone) {
  if (session !== model.session || model.login) return;
  session.token = null;
  session.reads.abort();
  const reason = session.user === null ? "This store now requires authentication" : "Your login has ended";
  const note = undone ? `${reason}, so ${undone}.` : session.user === null ? "" : `${reason}. Log in again.`;
  model.login = { note, isSending: false };
  model.focus = "user";
  places.hide();
  reconnect();
  changed();
}

/**
 * @param {Login} login
 * @param {string} name
 * @param {string} password
 */
async function logIn(login, name, password) {
  if (login.isSending) return;
  login.isSending = true;
  login.note = "";
  try {
    const { token } = await call({ token: null }, "auth/authenticate", { name, password });
    enter(name, token);
  } catch (error) {
    const { message } = failureOf(error);
    if (message === "authentication is not enabled") enter(name, null);
    else login.note = `Not logged in: ${message}.`;
  }
  login.isSending = false;
  changed();
}

/**
 * Leaves the login form. The session of another user is dropped, with its edit and its place.
 * @param {string} name
 * @param {string | null} token null if authentication is off
 */
function enter(name, token) {
  if (model.session.user !== null && model.session.user !== name) dropSession();
  const { session } = model;
  session.user = token === null ? null : name;
  session.token = token;
  places.showTo(name);
  // A reload has hidden the place until its owner is back.
  if (!session.entry && !session.editor) showPlace();
  session.link.canResume = false;
  // Nothing is shown or read until the permissions are known again.
  session.spans = null;
  model.login = null;
  reconnect();
}

function dropSession() {
  model.session.token = null;
  model.session.reads.abort();
  model.session = newSession(null);
  places.showTo(null);
  places.replace("");
}

function logOut() {
  if (!mayDropEdit(model.session)) return;
  dropSession();
  askForLogin(model.session);
}

addEventListener("click", dropSecondClick, { capture: true });
addEventListener("beforeunload", (event) => hasEdit(model.session) && event.preventDefault());
document.addEventListener("visibilitychange", () => model.session.link.transport === "fetch" && reconnect());
showPlace();
reconnect();
keepCheckingHealth();
