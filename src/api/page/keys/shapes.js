
// Shapes describe elements. `patch` makes the document match them, and keeps the elements that stay, with their
// focus, selection and scroll position. Text enters the document only as text nodes and attribute values.

/**
 * Attributes, and these: `key` tells an element from its siblings; `on…` are actions; `style` is set by script,
 * as the page's policy demands; `value`, `checked` and `selected` are the state of a field. False omits an attribute.
 * @typedef {Record<string, string | boolean | ((event: any) => unknown)>} Properties
 */
/** @typedef {{ tag: string, properties: Properties, children: Shape[] }} Tag */
/** @typedef {Tag | string} Shape */
/** @typedef {Shape | false | null | undefined} Part */

/**
 * Returns the shape of an element. Parts that are false, null or empty are left out.
 * @param {string} tag
 * @param {Properties} properties
 * @param {(Part | Part[])[]} parts
 * @returns {Tag}
 */
const h = (tag, properties = {}, ...parts) => ({ tag, properties, children: parts.flat().flatMap((part) => part || []) });

/** @type {Form[]} */
const FORMS = ["json", "text", "hex"];

/** @type {WeakMap<Node, Tag>} */
const drawn = new WeakMap();

/** @param {Shape | undefined} shape */
const identity = (shape) => (typeof shape === "object" ? `${shape.tag} ${shape.properties.key ?? shape.properties.id}` : "");

/**
 * @param {Node} parent
 * @param {Shape[]} shapes
 */
function patch(parent, shapes) {
  /** @type {Map<string, ChildNode[]>} */
  const unused = new Map();
  for (const node of parent.childNodes) {
    const name = identity(drawn.get(node));
    unused.set(name, [...(unused.get(name) ?? []), node]);
  }
  const nodes = shapes.map((shape) => (
    unused.get(identity(shape))?.shift() ?? (typeof shape === "string" ? new Text() : make(shape.tag))
  ));
  for (const node of [...unused.values()].flat()) node.remove();
  let following = parent.firstChild;
  nodes.forEach((node, place) => {
    const shape = shapes[place];
    if (typeof shape === "string") setText(node, shape);
    else update(/** @type {HTMLElement} */ (node), shape);
    if (node === following) following = node.nextSibling;
    else parent.insertBefore(node, following);
  });
}

/**
 * @param {HTMLElement} element
 * @param {Tag} shape
 */
function update(element, shape) {
  const last = drawn.get(element);
  const before = last?.properties ?? {};
  drawn.set(element, shape);
  for (const name of Object.keys({ ...before, ...shape.properties })) {
    const value = shape.properties[name] ?? false;
    if (name === "value" || name === "checked" || name === "selected") {
      if (Reflect.get(element, name) !== value) Reflect.set(element, name, value);
    } else if (name.startsWith("on")) {
      if (!before[name]) element.addEventListener(name.slice(2), act);
    } else if (name !== "key" && value !== before[name]) {
      if (name === "style") element.style.cssText = value ? String(value) : "";
      else if (value === false) element.removeAttribute(name);
      else element.setAttribute(name, value === true ? "" : String(value));
    }
  }
  const { children } = shape;
  const hasSameText = last?.children.length === 1 && children.length === 1 && last.children[0] === children[0];
  if (!hasSameText) patch(element, children);
}

/**
 * Runs the action that was drawn last, so an action works on what the user sees.
 * @this {HTMLElement}
 * @param {Event} event
 */
function act(event) {
  const action = drawn.get(this)?.properties["on" + event.type];
  if (event.type === "submit") event.preventDefault();
  if (typeof action === "function") action(event);
  changed();
}

/**
 * Drops the second click of a double click, which may have been meant for the element that stood here before.
 * @param {MouseEvent} event
 */
function dropSecondClick(event) {
  if (event.detail < 2) return;
  event.preventDefault();
  event.stopPropagation();
}

/**
 * @param {string} label
 * @param {() => unknown} action
 * @param {Properties} properties
 */
function button(label, action, properties = {}) {
  return h("button", { key: label, type: "button", onclick: () => action(), ...properties }, label);
}

/**
 * Returns a link to a place.
 * @param {string} label
 * @param {string} place
 */
function linkTo(label, place) {
  /** @param {MouseEvent} event */
  const onclick = (event) => {
    if (event.ctrlKey || event.metaKey || event.shiftKey) return;
    event.preventDefault();
    visit(place);
  };
  return h("a", { href: place || "#", onclick }, label);
}

/**
 * Returns a button that copies bytes: as text if they are text, and else in another form.
 * @param {string} label
 * @param {string} bytes
 * @param {(bytes: string) => string} otherwise
 */
function copyButton(label, bytes, otherwise) {
  /** @param {{ currentTarget: HTMLElement }} event */
  const onclick = ({ currentTarget }) => copyFrom(currentTarget, toPlainText(bytes) ?? otherwise(bytes));
  return h("button", { key: label, type: "button", "aria-label": label, onclick }, label);
}

/** @param {Date} at */
const timeText = (at) => (at.toDateString() === new Date().toDateString() ? at.toLocaleTimeString() : at.toLocaleString());

/**
 * Returns a button that repeats readings.
 * @param {string} label
 * @param {{ isDue: boolean }[]} readings
 */
const repeatButton = (label, readings) => button(label, () => readings.forEach((reading) => { reading.isDue = true; }), { class: "link" });

/**
 * Returns a row of radio buttons.
 * @param {{ name: string, legend: string, enabled: Form[], chosen: Form }} group
 * @param {(form: Form) => void} choose
 */
function formChoice({ name, legend, enabled, chosen }, choose) {
  const labels = { json: "JSON", text: "Text", hex: "Hex" };
  return h("fieldset", { id: name, class: "choice" }, h("legend", { class: "unseen" }, legend), FORMS.map((form) => {
    const state = { checked: form === chosen, disabled: !enabled.includes(form) };
    return h("label", {}, h("input", { type: "radio", name, value: form, ...state, onchange: () => choose(form) }), labels[form]);
  }));
}

/**
 * Returns the line that says why a job has failed, if it has.
 * @param {Job | undefined} job
 * @param {string} what
 */
function failureLine(job, what) {
  const failure = job?.failure;
  if (!failure) return null;
  const text = `Cannot read ${what}: ${failure.message}.${failure.isDenied ? "" : " Trying again …"}`;
  return h("p", { key: "failure " + what, class: "bad", role: "alert" }, text);
}
