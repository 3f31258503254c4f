
// A value in a text field. The field has only line feeds, and shows JSON of one line with indents. On the way back,
// all that the user has not touched gets its own line ends and spaces again.

/**
 * @typedef {object} Draft
 * @property {Form} notation
 * @property {string} loaded the bytes from which the text was made
 * @property {string} text
 */

const LINE_END = /\r\n?|\n/g;

/** JSON of several lines has its author's layout, which the field shows as it is. */
const isOneLine = (/** @type {string} */ text) => !/[\r\n]/.test(text.trim());

/**
 * Returns the form in which a person would read a value.
 * @param {string} value
 * @returns {Form}
 */
function usualForm(value) {
  const text = toPlainText(value);
  return text === null ? "hex" : isJson(text) ? "json" : "text";
}

/**
 * Returns the draft of a value, or null if the value has no such notation.
 * @param {string} loaded
 * @param {Form} notation
 * @returns {Draft | null}
 */
function draftOf(loaded, notation) {
  if (notation === "hex") return { notation, loaded, text: toHex(loaded) };
  const text = toText(loaded);
  if (text === null || (notation === "json" && !isJson(text))) return null;
  return { notation, loaded, text: notation === "json" && isOneLine(text) ? indented(text) : text.replace(LINE_END, "\n") };
}

/**
 * Returns the bytes of a draft, or null if its hex is invalid.
 * @param {Draft} draft
 */
function valueOf({ notation, loaded, text }) {
  if (notation === "hex") return fromHex(text);
  const original = toText(loaded) ?? "";
  return fromText(notation === "json" && isOneLine(original) ? withSpacesOf(original, text) : withLineEndsOf(original, text));
}

/**
 * @param {string} original
 * @param {string} edited
 */
function withLineEndsOf(original, edited) {
  if (!original.includes("\r")) return edited;
  const ends = original.match(LINE_END) ?? [];
  const usual = 2 * ends.filter((end) => end === "\r\n").length >= ends.length ? "\r\n" : "\n";
  const lines = edited.split("\n");
  const origins = originsOf(original.split(LINE_END), lines);
  return lines.map((line, at) => (at + 1 < lines.length ? line + (ends[origins[at]] ?? usual) : line)).join("");
}

/**
 * @param {string} original JSON of one line
 * @param {string} edited
 */
function withSpacesOf(original, edited) {
  const [old, now] = [original, edited].map((text) => [...text.matchAll(TOKEN)]);
  const [oldTokens, tokens] = [old, now].map((all) => all.map((match) => match[2]));
  const origins = originsOf(oldTokens, tokens);
  const isValid = jsonError(edited) === null;
  const kindOf = (token = "") => ("{}[],:".includes(token) ? token : "value");
  // New tokens follow the style of the first comma and colon.
  const style = new Map([",", ":"].map((mark) => [mark, oldTokens.includes(mark) ? old[oldTokens.indexOf(mark) + 1][1] : ""]));
  const hasComment = tokens.some((token) => /^(?!").*(\/\/|#)/.test(token));
  const spaceBefore = (/** @type {number} */ at) => {
    const origin = origins[at];
    // In invalid JSON, a space may belong to a broken string, end a comment, or keep two values apart.
    const isBetweenValues = kindOf(tokens[at - 1]) === "value" && kindOf(tokens[at]) === "value";
    const isLayout = isValid || (now[at][1].includes("\n") && !hasComment && !isBetweenValues);
    const resembles = (/** @type {number} */ back) => (
      isLayout ? kindOf(tokens[at - back]) === kindOf(oldTokens[origin - back]) : tokens[at - back] === oldTokens[origin - back]
    );
    if (origin >= 0 && resembles(0) && resembles(1)) return old[origin][1];
    return isLayout ? (style.get(tokens[at - 1]) ?? "") : now[at][1];
  };
  return tokens.map((token, at) => spaceBefore(at) + token).join("") + original.slice(original.trimEnd().length);
}
