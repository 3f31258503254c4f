
// Keys and values are bytes. Here they are strings with one character for each byte, as `atob` makes them: these
// compare in the order of the store, and go back without a change.

/** The end of the store, which compares above all keys. */
const END = "\u0100";
/** Without a limit, the indents of nested JSON would grow with the square of its size. */
const DEEPEST_INDENT = 32;

const utf8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/**
 * Returns the text that the bytes encode, or null if they are not valid UTF-8.
 * @param {string} bytes
 */
function toText(bytes) {
  if (!/[\x80-\xff]/.test(bytes)) return bytes;
  const array = new Uint8Array(bytes.length);
  for (let at = 0; at < bytes.length; at += 1) array[at] = bytes.charCodeAt(at);
  try {
    return utf8.decode(array);
  } catch {
    return null;
  }
}

/** @param {string} text */
function fromText(text) {
  let bytes = "";
  for (const byte of new TextEncoder().encode(text)) bytes += String.fromCharCode(byte);
  return bytes;
}

/**
 * Returns the text of a value that a person would read as text, or null. A binary counter is often valid UTF-8.
 * @param {string} bytes
 */
// eslint-disable-next-line no-control-regex
const toPlainText = (bytes) => (/[\x00-\x08\x0b\x0c\x0e-\x1f]/.test(bytes) ? null : toText(bytes));

/** @param {string} c */
const hexOf = (c) => c.charCodeAt(0).toString(16).padStart(2, "0");

/** Characters without a shape of their own, and those that look like a space, a hyphen, a slash or a backslash. */
const UNCLEAR = /(?![ -~])[\p{C}\p{Z}\p{Default_Ignorable_Code_Point}\u2010-\u2013\u2212\u2044\u2215\u2216\u2800\ufffd]/gu;
/** Words whose only letters beyond ASCII are Cyrillic or Greek ones that look like Latin ones. */
const LATIN_LOOKING = /(?<!\p{L})[A-Za-z\u0391\u0392\u0395-\u0397\u0399\u039a\u039c\u039d\u039f\u03a1\u03a4\u03a5\u03a7\u03bf\u0405\u0406\u0408\u0410\u0412\u0415\u041a\u041c-\u041e\u0420-\u0422\u0425\u0430\u0435\u043e\u0440\u0441\u0443\u0445\u0455\u0456\u0458]+(?!\p{L})/gu;

/** @param {string} c a character beyond ASCII, or a control character */
function escapeOf(c) {
  const code = c.codePointAt(0) ?? 0;
  if (code < 0x80) return visible(c);
  return code > 0xffff ? `\\u{${code.toString(16)}}` : "\\u" + code.toString(16).padStart(4, "0");
}

/**
 * Returns a key in one line. What could be taken for another key is escaped, and so is the backslash.
 * @param {string} key
 */
function nameOf(key) {
  // A space can be seen only between two other characters of a name.
  const marked = key.replaceAll("\\", "\\\\").replace(/(?<![^ /]) | (?![^ /])/g, "\\x20");
  // Most keys need no decoding, and each drawing names hundreds of them.
  if (/^[ -~]*$/.test(marked)) return marked;
  const text = toText(marked);
  if (text === null) return marked.replace(/[^ -~]/g, (c) => "\\x" + hexOf(c));
  const escaped = (/** @type {string} */ part) => part.replace(/[^ -~]/gu, escapeOf);
  // Its composed form would look the same.
  if (text !== text.normalize("NFC")) return escaped(text);
  const isVariant = (/** @type {string} */ c) => /^[A-Za-z]+$/.test(c.normalize("NFKC"));
  return text.replace(LATIN_LOOKING, escaped).replace(UNCLEAR, escapeOf).replace(/[^ -~]/gu, (c) => (isVariant(c) ? escapeOf(c) : c));
}

/**
 * Returns lines of 16 bytes, with their offset and their printable characters.
 * @param {string} bytes
 */
function hexDump(bytes) {
  const lines = [];
  for (let at = 0; at < bytes.length; at += 16) {
    const part = bytes.slice(at, at + 16);
    const hex = Array.from(part, hexOf).join(" ");
    lines.push(`${at.toString(16).padStart(8, "0")}  ${hex.padEnd(47)}  ${part.replace(/[^ -~]/g, ".")}`);
  }
  return lines.join("\n");
}

/**
 * Returns pairs of digits, 32 a line, for an editor.
 * @param {string} bytes
 */
function toHex(bytes) {
  return Array.from(bytes, hexOf).join(" ").replace(/(.{95}) /g, "$1\n");
}

/**
 * Returns the bytes of pairs of digits, or null if the text has anything else.
 * @param {string} text
 */
function fromHex(text) {
  const digits = text.replace(/\s+/g, "");
  if (digits.length % 2 !== 0 || /[^0-9a-f]/i.test(digits)) return null;
  return digits.replace(/../g, (pair) => String.fromCharCode(parseInt(pair, 16)));
}

/** A token of JSON, with the space before it. Any text consists of these, and of the space at its end. */
const TOKEN = /([ \t\r\n]*)("[^"\\\n]*(?:\\[^\n][^"\\\n]*)*"|[{}[\],:"]|[^ \t\r\n{}[\],:"]+)/gy;

/**
 * Returns why a text is not valid JSON, or null if it is.
 * @param {string} text
 */
function jsonError(text) {
  try {
    JSON.parse(text);
    return null;
  } catch (error) {
    return visible(error instanceof Error ? error.message : "");
  }
}

/**
 * Returns whether a text is an object or an array in JSON.
 * @param {string | null} text
 * @returns {boolean}
 */
const isJson = (text) => text !== null && /^\s*[[{]/.test(text) && jsonError(text) === null;

/**
 * Returns valid JSON with line ends and indents. Keeps numbers and strings as they are written.
 * @param {string} text
 */
function indented(text) {
  let depth = 0;
  const line = () => "\n" + "  ".repeat(Math.min(depth, DEEPEST_INDENT));
  return text.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|[{[]\s*[}\]]|[{}[\],:]|\s+/g, (token) => {
    switch (token) {
      case "{": case "[":
        depth += 1;
        return token + line();
      case "}": case "]":
        depth -= 1;
        return line() + token;
      case ",": return token + line();
      case ":": return ": ";
      default: return token.startsWith('"') ? token : token.replace(/\s+/, "");
    }
  });
}

/**
 * Returns the first key after all that begin with `prefix`.
 * @param {string} prefix
 */
function endOf(prefix) {
  const kept = prefix.replace(/\xff+$/, "");
  if (kept === "") return END;
  return kept.slice(0, -1) + String.fromCharCode(kept.charCodeAt(kept.length - 1) + 1);
}
