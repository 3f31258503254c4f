
// Shared by the pages. Text from outside enters the document only as text: `textContent` and `append`.

/** @param {string} id */
export const byId = (id) => document.getElementById(id);

/**
 * Creates an element with attributes and children.
 * @param {string} name
 * @param {Record<string, any>} attributes
 * @param {(Node | string)[]} children
 */
export function make(name, attributes = {}, ...children) {
  const element = document.createElement(name);
  for (const [key, value] of Object.entries(attributes)) element.setAttribute(key, value);
  element.append(...children);
  return element;
}

/**
 * Sets the text of a node, if it differs: an equal text keeps the user's selection.
 * @param {Node} element
 * @param {string} text
 */
function setText(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

// Control characters, invisible ones, and those that change the direction of text.
// eslint-disable-next-line no-control-regex
const HIDDEN = /[\u0000-\u001f\u007f-\u009f\u00ad\u061c\u180e\u200b-\u200f\u2028-\u202e\u2060-\u206f\ufeff\ufff9-\ufffb]/g;

/**
 * Returns the text with an escape for every character that could not be seen.
 * @param {string} text
 */
function visible(text) {
  return text.replace(HIDDEN, (c) => {
    const short = { "\n": "\\n", "\r": "\\r", "\t": "\\t" }[c];
    return short ?? "\\u" + c.charCodeAt(0).toString(16).padStart(4, "0");
  });
}

/**
 * Returns a number of bytes for people.
 * @param {number} bytes
 */
function size(bytes) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  let unit = 0;
  for (; bytes >= 1024 && unit < units.length - 1; unit += 1) bytes /= 1024;
  return `${unit === 0 || bytes >= 100 ? Math.round(bytes) : bytes.toFixed(1)} ${units[unit]}`;
}

/** @type {(number: number, one: string, many?: string) => string} */
const count = (number, one, many = one + "s") => `${number.toLocaleString("en")} ${number === 1 ? one : many}`;

/** Time for which a button shows that it has copied, in milliseconds. */
const COPIED = 2000;

/**
 * Puts a text on the clipboard, and shows the outcome at the button that was pressed.
 * @param {HTMLElement} button
 * @param {string} text
 */
async function copyFrom(button, text) {
  // Without TLS, a page has no `navigator.clipboard`, except on its own machine.
  const isCopied = await navigator.clipboard?.writeText(text).then(() => true, () => false) || copyByEvent(text);
  button.dataset.outcome = isCopied ? "✓" : "failed";
  setTimeout(() => delete button.dataset.outcome, COPIED);
}

/** @param {string} text */
function copyByEvent(text) {
  /** @param {ClipboardEvent} event */
  const fill = (event) => {
    event.clipboardData?.setData("text/plain", text);
    event.preventDefault();
  };
  document.addEventListener("copy", fill);
  const isCopied = document.execCommand("copy");
  document.removeEventListener("copy", fill);
  return isCopied;
}
