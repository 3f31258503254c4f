
// Shapes describe elements. `patch` makes the document match them, and keeps the elements that stay, with their
// focus, selection and scroll position. Text enters the document only as text nodes and attribute values.

/**
 * Attributes, and these: `key` tells an element from its siblings; `on…` are actions; `style` is set by script,
 * as the page's policy demands; `value` and `checked` are the state of a field. False omits an attribute.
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
    if (name === "value" || name === "checked") {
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
 * Returns a row of radio buttons.
 * @template {Form} T
 * @param {{ name: string, legend: string, forms: T[], enabled: T[], chosen: T }} group
 * @param {(form: T) => void} choose
 */
function formChoice({ name, legend, forms, enabled, chosen }, choose) {
  const labels = { json: "JSON", text: "Text", hex: "Hex" };
  return h("fieldset", { id: name, class: "choice" }, h("legend", { class: "unseen" }, legend), forms.map((form) => {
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
