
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
  try {
    return utf8.decode(Uint8Array.from(bytes, (c) => c.charCodeAt(0)));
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

/**
 * Returns a key in one line, in which every byte can be seen.
 * @param {string} key
 */
function nameOf(key) {
  // Most keys need no decoding, and each drawing names hundreds of them.
  if (/^[ -~]*$/.test(key)) return key;
  const text = toText(key);
  if (text !== null) return visible(text);
  return key.replace(/[^ -~]/g, (c) => "\\x" + hexOf(c));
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

/**
 * Returns JSON with line ends and indents, or null if the text is not JSON. Keeps numbers as they are written.
 * @param {string} text
 */
function indented(text) {
  try {
    JSON.parse(text);
  } catch {
    return null;
  }
  let depth = 0;
  const line = () => "\n" + "  ".repeat(Math.min(depth, DEEPEST_INDENT));
  const tokens = text.match(/"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\],:]|[^\s{}[\],:"]+/g) ?? [];
  return tokens.map((token, place) => {
    const isEmpty = "{[".includes(tokens[place - 1] ?? " ");
    switch (token) {
      case "{": case "[":
        depth += 1;
        return "}]".includes(tokens[place + 1]) ? token : token + line();
      case "}": case "]":
        depth -= 1;
        return isEmpty ? token : line() + token;
      case ",": return token + line();
      case ":": return ": ";
      default: return token;
    }
  }).join("");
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
