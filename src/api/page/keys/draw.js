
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
    h("main", { "data-open": Boolean(title) }, content));
  patch(byId("page") ?? document.body, children);
  document.title = `Setstone: ${title ?? "keys"}`;

  if (treeHadFocus && document.activeElement === document.body) model.focus ??= "tree-stop";
  const focused = model.focus && byId(model.focus);
  if (focused) focused.focus();
  if (content) model.focus = null;
  if (session.revealsEntry && session.entry?.history && ![...session.folders.values()].some(lacksItems)) {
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
