
// Draws the model.

function draw() {
  const { session, login, outage } = model;
  const title = login ? null : titleOf(session);
  const treeHadFocus = document.activeElement?.getAttribute("role") === "treeitem";
  const content = login ? [loginShape(login)] : session.spans && [keysShape(session), entryShape(session)];
  const { children } = h("div", {},
    h("header", {},
      h("h1", {}, "Setstone"),
      h("p", { id: "status", class: "quiet" }, !login && statusText(session)),
      !login && linkShape(session),
      !login && session.user !== null && button("Log out", logOut, { id: "logout" })),
    outage && h("p", { id: "outage", class: "notice", role: "alert" }, outage),
    !outage && model.isFull && h("p", { id: "full", class: "notice", role: "alert" },
      "The store is out of space: you can read and delete keys, but not save them. ", h("code", {}, "setstone status"), " says what helps."),
    !login && session.isStandby && h("p", { id: "standby", class: "hint" }, "This cluster is a standby. It is read-only, and its copy may be old."),
    !login && websocketHint(session.link),
    h("main", { "data-open": !login && Boolean(session.entry ?? session.editor) }, content));
  patch(byId("page") ?? document.body, children);
  document.title = `Setstone: ${title ?? "keys"}`;

  if (treeHadFocus && document.activeElement === document.body) model.focus ??= "tree-stop";
  if (model.focus) {
    // A field would scroll to the end of a long value.
    if (model.focus === "edited") document.querySelector("textarea")?.setSelectionRange(0, 0);
    // A narrow window shows either the tree or the key.
    [model.focus, "entry-title", "tree-stop"].map(byId).find((element) => element?.checkVisibility())?.focus();
  } else if (document.activeElement?.checkVisibility() === false) {
    byId("entry-title")?.focus();
  }
  if (content) model.focus = null;
  if (session.revealsEntry && session.spans && (!session.entry || session.entry.history) && ![...session.folders.values()].some(lacksItems)) {
    session.revealsEntry = false;
    document.querySelector("#tree [aria-selected]")?.scrollIntoView({ block: "nearest" });
  }
}

/** @param {Session} session */
function statusText(session) {
  const parts = [session.user !== null && "User " + visible(session.user), session.spans && count(totalKeys(session), "key")];
  return parts.filter(Boolean).join(" · ");
}

/** @param {Session} session */
function linkShape({ link, spans }) {
  if (spans?.length === 0 && link.state !== "broken") return null;
  const texts = {
    connecting: "Connecting …",
    live: "Live",
    paused: "Paused while this tab is hidden",
    broken: `Not live: ${link.problem}. Trying again …`,
  };
  const isDoubtful = link.state === "live" && model.outage !== "";
  const properties = { id: "link", role: "status", class: isDoubtful ? "connecting" : link.state, "data-transport": link.transport };
  return h("p", properties, isDoubtful ? "Connected" : texts[link.state]);
}

/**
 * Says what to set if only the websocket fails. A browser does not tell a page why it did. Chromium sends no
 * `Sec-Fetch-Site` with it, so behind a proxy that changes the host, the member takes it for that of another site.
 * @param {Link} link
 */
function websocketHint({ state, transport }) {
  return state === "live" && transport === "fetch" && h("details", { id: "fallback", class: "hint", open: true },
    h("summary", {}, "The websocket did not open, so this tab follows changes only while it is visible."),
    "A proxy must pass the Upgrade header, and keep the Host header. If it changes the host, start the members with ",
    h("code", {}, `--cors ${location.origin}`), ".");
}

/** @param {Login} login */
function loginShape(login) {
  /** @param {{ target: HTMLFormElement }} event */
  const onsubmit = ({ target }) => {
    const fields = new FormData(target);
    logIn(login, String(fields.get("user")), String(fields.get("password")));
  };
  return h("form", { id: "login", onsubmit },
    h("h2", {}, "Log in"),
    h("label", {}, "User", h("input", { id: "user", name: "user", autocomplete: "username", required: true })),
    h("label", {}, "Password", h("input", { name: "password", type: "password", autocomplete: "current-password" })),
    h("p", { class: "buttons" }, h("button", { class: "primary", "aria-busy": String(login.isSending) }, "Log in")),
    h("p", { class: "bad", role: "alert" }, login.note));
}
