
// Places of the page, and the browser's history of them. A place is the fragment of the URL, which the browser does
// not send to the member: empty for the tree alone, `#new` for a new key, and `#key=…` for a key.

export const NEW_KEY = "#new";
const KEY = "#key=";

/**
 * Returns the place of a key. Bytes are escaped one by one, because a key need not be UTF-8.
 * @param {string} key one character for each byte
 */
export function placeOf(key) {
  return KEY + key.replace(/[^\w/.:@~-]/g, (c) => "%" + c.charCodeAt(0).toString(16).toUpperCase().padStart(2, "0"));
}

/**
 * Returns the key of a place, or null if it names none.
 * @param {string} place
 */
export function keyAt(place) {
  if (!place.startsWith(KEY) || place === KEY) return null;
  return place.slice(KEY.length).replace(/%([0-9a-f]{2})/gi, (_, digits) => String.fromCharCode(parseInt(digits, 16)));
}

/** The browser's history. Its entries are numbered, so that a step that the user takes back can be undone. */
export class Places {
  #history = globalThis.history;
  /** @type {number} Number of the entry that the page shows. */
  #shown = this.#history.state?.number ?? 0;

  /**
   * @param {() => boolean} mayLeave asks whether the page may leave the place that it shows
   * @param {() => void} moved shows the current place after back, forward or a change of the URL
   */
  constructor(mayLeave, moved) {
    this.#history.replaceState({ number: this.#shown }, "");
    globalThis.addEventListener("popstate", ({ state }) => {
      // An entry without a number is new: the user has changed the URL.
      const number = state?.number ?? this.#shown + 1;
      if (number === this.#shown) return;
      this.#history.replaceState({ number }, "");
      if (mayLeave()) {
        this.#shown = number;
        moved();
      } else {
        this.#history.go(this.#shown - number);
      }
    });
  }

  get current() {
    return globalThis.location.hash;
  }

  /**
   * Adds an entry for a place, unless it is the current one.
   * @param {string} place
   */
  push(place) {
    if (place === this.current) return;
    this.#shown += 1;
    const { pathname, search } = globalThis.location;
    this.#history.pushState({ number: this.#shown }, "", place || pathname + search);
  }

  /**
   * Changes the place of the current entry.
   * @param {string} place
   */
  replace(place) {
    this.#history.replaceState({ number: this.#shown }, "", place);
  }
}
