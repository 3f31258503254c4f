
// The pages of the manual that the member has. They open in a dialog, which knows as much Markdown as they use.

/** @type {string[]} The paths of these pages. A link to any other one is shown as its text. */
let servedPages = [];

/** Returns the anchor of a heading, as links in the manual spell it. */
const anchorOf = (/** @type {string} */ title) => title.toLowerCase().replace(/[^\w -]/g, "").replaceAll(" ", "-");

/**
 * @param {string} path from the root of the repository
 * @param {string | undefined} section its title or anchor
 * @param {(Node | string)[]} label
 */
function manualLink(path, section, ...label) {
  const link = make("a", { href: `?manual=${path}` }, ...label);
  link.addEventListener("click", (event) => {
    if (event.ctrlKey || event.metaKey || event.shiftKey) return;
    event.preventDefault();
    openManual(path, section);
  });
  return link;
}

/**
 * @param {string} path
 * @param {string | undefined} section
 */
async function openManual(path, section) {
  const [text, list] = await Promise.all([path, ""].map(async (asked) => {
    const response = await fetch(`?manual=${asked}`, { signal: AbortSignal.timeout(DEADLINE) }).catch(() => null);
    return response?.ok ? response.text().catch(() => null) : null;
  }));
  servedPages = list?.split("\n") ?? [];
  const lack = `The member did not send this page. It is \`${path}\` in Setstone's source.`;
  setText(byId("manual-title"), path);
  byId("manual-text").replaceChildren(...blocksOf(text ?? lack, path));
  const dialog = /** @type {HTMLDialogElement} */ (byId("manual"));
  if (!dialog.open) dialog.showModal();
  (byId(`manual-${anchorOf(section ?? "")}`) ?? byId("manual-text").firstElementChild).scrollIntoView();
}

/**
 * @param {string} markdown
 * @param {string} path
 */
function blocksOf(markdown, path) {
  const line = (/** @type {string} */ tag, /** @type {string} */ text) => make(tag, {}, ...inlinesOf(text.trim(), path));
  const blocks = markdown.match(/^ *```[^]*?^ *```|^.+(?:\n(?! *```).+)*/gm) ?? [];
  return blocks.filter((block) => !block.startsWith("<!--")).map((block) => {
    const lines = block.split("\n");
    const [, marks, title] = /^(#+) (.*)/.exec(block) ?? [];
    if (title) return make(`h${Math.min(6, marks.length + 1)}`, { id: `manual-${anchorOf(title)}` }, ...inlinesOf(title, path));
    if (/^ *```/.test(block)) return make("pre", {}, lines.slice(1, -1).join("\n"));
    if (block.startsWith("    ")) return make("pre", {}, block.replace(new RegExp(`^ {0,${block.search(/\S/)}}`, "gm"), ""));
    if (block.startsWith("|")) {
      const cells = lines.filter((row) => !/^[|:-]+$/.test(row)).map((row) => row.split(/(?<!\\)\|/).slice(1, -1));
      return make("table", {}, ...cells.map((row, place) => make("tr", {}, ...row.map((cell) => line(place ? "td" : "th", cell)))));
    }
    if (!/^(\*|\d+\.) /.test(block)) return line("p", block);
    const items = block.split(/^(?:\*|\d+\.) /m).slice(1).map((item) => line("li", item));
    return block.startsWith("*") ? make("ul", {}, ...items) : make("ol", { start: parseInt(block, 10) }, ...items);
  });
}

/**
 * @param {string} text
 * @param {string} path of the page, from which its links start
 * @returns {(Node | string)[]}
 */
function inlinesOf(text, path) {
  return text.split(/(`[^`]+`|\*\*.+?\*\*|\*\w[^*]*\*|\[[^\]]+\]\([^)]+\))/).flatMap((part, place) => {
    if (place % 2 === 0) return part;
    if (part.startsWith("`")) return make("code", {}, part.slice(1, -1));
    if (part.startsWith("**")) return make("strong", {}, ...inlinesOf(part.slice(2, -2), path));
    if (part.startsWith("*")) return make("em", {}, part.slice(1, -1));
    const [, label, target] = /^\[(.*)\]\((.*)\)$/.exec(part);
    const { protocol, pathname, hash } = new URL(target, `file:///${path}`);
    const isServed = protocol === "file:" && servedPages.includes(pathname.slice(1));
    return isServed ? manualLink(pathname.slice(1), hash.slice(1), ...inlinesOf(label, path)) : inlinesOf(label, path);
  });
}
