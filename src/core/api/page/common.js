
// Shared by the pages. Text from outside enters the document only as text: `textContent` and `append`.

const byId = (id) => document.getElementById(id);

/** Creates an element with attributes and children. A child is a node or text. */
function make(name, attributes = {}, ...children) {
  const element = document.createElement(name);
  for (const [key, value] of Object.entries(attributes)) element.setAttribute(key, value);
  element.append(...children);
  return element;
}

/** Sets the text of an element, if it differs: an equal text keeps the user's selection. */
function setText(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

// Control characters, invisible ones, and those that change the direction of text.
const HIDDEN = /[\u0000-\u001f\u007f-\u009f\u00ad\u061c\u180e\u200b-\u200f\u2028-\u202e\u2060-\u206f\ufeff\ufff9-\ufffb]/g;

/** Returns the text with an escape for every character that could not be seen. */
function visible(text) {
  return text.replace(HIDDEN, (c) => {
    const short = { "\n": "\\n", "\r": "\\r", "\t": "\\t" }[c];
    return short ?? "\\u" + c.charCodeAt(0).toString(16).padStart(4, "0");
  });
}

/** Returns a number of bytes for people. */
function size(bytes) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  let unit = 0;
  for (; bytes >= 1024 && unit < units.length - 1; unit += 1) bytes /= 1024;
  return `${unit === 0 || bytes >= 100 ? Math.round(bytes) : bytes.toFixed(1)} ${units[unit]}`;
}

const count = (number, one, many = one + "s") => `${number.toLocaleString("en")} ${number === 1 ? one : many}`;
