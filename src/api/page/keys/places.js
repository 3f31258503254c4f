
// Places of the page, and the browser's history of them. A place is the fragment of the URL, which the browser does
// not send to the member: empty for the tree alone, `#key=…` for a key, `#folder=…` for a folder, and `#new=…` for a
// new key in a folder.

/** @typedef {"key" | "folder" | "new"} PlaceKind */

/**
 * Returns the place of a key or a folder. Bytes are escaped one by one, because a key need not be UTF-8.
 * @param {string} key one character for each byte
 * @param {PlaceKind} kind
 */
function placeOf(key, kind = "key") {
  if (key === "") return kind === "new" ? "#new" : "";
  return `#${kind}=` + key.replace(/[^\w/.:@~-]/g, (c) => "%" + c.charCodeAt(0).toString(16).toUpperCase().padStart(2, "0"));
}

/**
 * Returns what a place names.
 * @param {string} place
 * @returns {{ kind: PlaceKind, name: string }}
 */
function targetAt(place) {
  const [, kind, escaped = ""] = /^#(key|folder|new)(?:=(.*))?$/.exec(place) ?? [];
  const name = escaped.replace(/%([0-9a-f]{2})/gi, (_, digits) => String.fromCharCode(parseInt(digits, 16)));
  if (kind === "new") return { kind, name };
  if (kind === "key" && name !== "") return { kind, name };
  return { kind: "folder", name: name === "" || name.endsWith("/") ? name : name + "/" };
}

/**
 * The browser's history. Its entries are numbered, so that a step that the user takes back can be undone. An entry
 * belongs to the user who was logged in when it was made, and only that user gets its place.
 */
class Places {
  #history = globalThis.history;
  /** @type {number} Number of the entry that the page shows. */
  #shown = this.#history.state?.number ?? 0;
  /** @type {string | null} */
  #user = null;
  #isHidden = false;

  /**
   * @param {() => boolean} mayLeave asks whether the page may leave the place that it shows
   * @param {() => void} moved shows the current place after back, forward or a change of the URL
   */
  constructor(mayLeave, moved) {
    this.#adopt(this.#shown);
    globalThis.addEventListener("popstate", ({ state }) => {
      // An entry without a number is new: the user has changed the URL.
      const number = state?.number ?? this.#shown + 1;
      this.#adopt(number);
      if (number === this.#shown) return;
      if (mayLeave()) {
        this.#shown = number;
        moved();
      } else {
        this.#history.go(this.#shown - number);
      }
    });
  }

  /** @returns {string} */
  get current() {
    const { owner, place } = this.#history.state;
    return owner === null || owner === this.#user ? place : "";
  }

  /**
   * Shows the places of a user from now on. The current entry becomes that user's, unless it has an owner.
   * @param {string | null} user
   */
  showTo(user) {
    this.#user = user;
    this.#isHidden = false;
    this.#adopt(this.#shown);
  }

  /** Takes the user's places out of the URL, until `showTo`. */
  hide() {
    this.#isHidden = true;
    this.#adopt(this.#shown);
  }

  /**
   * Adds an entry for a place, unless it is the current one.
   * @param {string} place
   */
  push(place) {
    if (place === this.current) return;
    this.#shown += 1;
    this.#write({ number: this.#shown, owner: this.#user, place }, "pushState");
  }

  /**
   * Changes the place of the current entry.
   * @param {string} place
   */
  replace(place) {
    this.#write({ number: this.#shown, owner: this.#user, place });
  }

  /**
   * Completes the current entry, and makes its URL show what the present user may see.
   * @param {number} number
   */
  #adopt(number) {
    const { owner = null, place = globalThis.location.hash } = this.#history.state ?? {};
    this.#write({ number, owner: owner ?? (this.#isHidden ? null : this.#user), place });
  }

  /**
   * @param {{ number: number, owner: string | null, place: string }} state
   * @param {"pushState" | "replaceState"} method
   */
  #write(state, method = "replaceState") {
    const { pathname, search } = globalThis.location;
    const isShown = state.owner === null || (state.owner === this.#user && !this.#isHidden);
    this.#history[method](state, "", pathname + search + (isShown ? state.place : ""));
  }
}
