// Creates elements, and updates the page with as few changes as possible, so that focus, input and scrolling survive.
// Data from the cluster only becomes text or the value of an attribute, never HTML.

/**
 * @typedef {Node | string | number | false | null | undefined | Children} Child
 * @typedef {{length: number, [index: number]: Child}} Children an array; JSDoc cannot say `Child[]` here
 * @typedef {Record<string, string | number | boolean | null | undefined | ((event: any) => unknown)>} Props
 *   Attributes, handlers such as `onclick`, and `key`, which identifies an element among its siblings.
 * @typedef {object} Details
 * @property {string} [key]
 * @property {string[]} [handlers] names of the handlers that are set
 * @property {string} [value] the value that a field must have
 * @property {unknown} [stamp] see `memo`
 * @property {() => Element} [make] see `memo`
 * @property {(element: HTMLElement) => void} [fill] see `own`
 */

/** @type {WeakMap<Node, Details>} */
const details = new WeakMap();
/** @param {Node} node */
const detailsOf = (node) => details.get(node) ?? {};

/**
 * Create an element. A handler must reach its element through the event: `draw` may keep an older one in the page.
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Props} [props]
 * @param {...Child} children
 */
export function h(tag, props = {}, ...children) {
  return filled(document.createElement(tag), props, children);
}

/**
 * Create an element of a drawing.
 * @template {keyof SVGElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Props} [props]
 * @param {...Child} children
 */
export function svg(tag, props = {}, ...children) {
  return filled(document.createElementNS("http://www.w3.org/2000/svg", tag), props, children);
}

/** Join the names of classes, without those that are false or empty. @param {...unknown} names */
export const classes = (...names) => names.filter(Boolean).join(" ") || null;

/**
 * Stand for an element that `make` creates only if its `stamp` has changed, such as a row of a long table.
 * @param {string} key
 * @param {unknown} stamp
 * @param {() => Element} make
 */
export function memo(key, stamp, make) {
  const placeholder = h("template");
  details.set(placeholder, { key, stamp, make });
  return placeholder;
}

/**
 * Stand for an element that a component has created once and updates itself, such as the log.
 * @param {string} key
 * @param {Element} element
 */
export const kept = (key, element) => memo(key, element, () => element);

/**
 * Create a `div` whose content `draw` leaves alone. `fill` gets it after each drawing, when it is in the page.
 * @param {Props} props
 * @param {(element: HTMLElement) => void} fill
 */
export function own(props, fill) {
  const element = h("div", { ...props, "data-own": true });
  details.set(element, { ...detailsOf(element), fill });
  return element;
}

/**
 * Make the children of `parent` equal to `children`. Elements that are already there are updated.
 * @param {Element} parent
 * @param {...Child} children
 */
export function draw(parent, ...children) {
  /** @type {HTMLElement[]} */
  const owned = [];
  updateChildren(parent, nodesOf(children), owned);
  for (const element of owned) detailsOf(element).fill?.(element);
}

/** Return the element with this id, which index.html has. @param {string} id */
export const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/**
 * @template {Element} Made
 * @param {Made} element
 * @param {Props} props
 * @param {Child[]} children
 */
function filled(element, props, children) {
  /** @type {Details & {handlers: string[]}} */
  const found = { handlers: [] };
  element.append(...nodesOf(children));
  for (const [name, value] of Object.entries(props)) {
    if (value === undefined || value === null) continue;
    if (name === "key") found.key = String(value);
    else if (name === "value" && isField(element)) element.value = found.value = String(value);
    else if (typeof value === "function") {
      Reflect.set(element, name, value);
      found.handlers.push(name);
    } else if (name.startsWith("aria-")) element.setAttribute(name, String(value));
    else if (value !== false) element.setAttribute(name, value === true ? "" : String(value));
  }
  if (found.key !== undefined || found.value !== undefined || found.handlers.length) details.set(element, found);
  return element;
}

/**
 * @param {Node} node
 * @returns {node is HTMLInputElement | HTMLSelectElement | HTMLTextAreaElement}
 */
const isField = (node) => ["INPUT", "SELECT", "TEXTAREA"].includes(node.nodeName);

/**
 * @param {Child[]} children
 * @returns {Node[]}
 */
function nodesOf(children) {
  return children.flatMap((child) => {
    if (Array.isArray(child)) return nodesOf(child);
    if (child === null || child === undefined || child === false || child === "") return [];
    return child instanceof Node ? child : new Text(String(child));
  });
}

/**
 * @param {Element} parent
 * @param {Node[]} wanted
 * @param {HTMLElement[]} owned collects the elements that `own` has made
 */
function updateChildren(parent, wanted, owned) {
  const keyed = keepKeyed(parent, wanted);
  /** @type {ChildNode | null} */
  let place = parent.firstChild;
  for (const child of wanted) {
    const { key, stamp, make } = detailsOf(child);
    const unkeyed = place && detailsOf(place).key === undefined ? place : undefined;
    const there = key === undefined ? unkeyed : keyed.get(key);
    keyed.delete(key ?? "");
    const isSame = there && make && detailsOf(there).stamp === stamp;
    const next = isSame ? there : made(child);
    const isKept = stamp === next && next !== there;
    if (!there || there.nodeName !== next.nodeName || isKept) {
      if (there && there === place) place = there.nextSibling;
      there?.remove();
      parent.insertBefore(next, place);
      if (!isKept) complete(next, owned);
      continue;
    }
    if (there === place) place = there.nextSibling;
    else parent.insertBefore(there, place);
    if (!isSame) update(there, next, owned);
  }
  while (place) {
    /** @type {ChildNode | null} */
    const after = place.nextSibling;
    place.remove();
    place = after;
  }
}

/**
 * Return the children with a key that is still wanted. The others are removed first, so that these need not move: an
 * element that moves loses the focus.
 * @param {Element} parent
 * @param {Node[]} wanted
 */
function keepKeyed(parent, wanted) {
  const keys = new Set(wanted.map((child) => detailsOf(child).key));
  /** @type {Map<string, ChildNode>} */
  const keyed = new Map();
  for (const child of [...parent.childNodes]) {
    const { key } = detailsOf(child);
    if (key === undefined) continue;
    if (keys.has(key)) keyed.set(key, child);
    else child.remove();
  }
  return keyed;
}

/** Return the element that a placeholder of `memo` stands for, and any other node as it is. @param {Node} node */
function made(node) {
  const { key, stamp, make } = detailsOf(node);
  if (!make) return node;
  const element = make();
  details.set(element, { ...detailsOf(element), key, stamp });
  return element;
}

/**
 * Replace the placeholders in a node that is new in the page.
 * @param {Node} node
 * @param {HTMLElement[]} owned
 */
function complete(node, owned) {
  if (!(node instanceof Element)) return;
  if (node instanceof HTMLElement && detailsOf(node).fill) owned.push(node);
  for (const inner of node.querySelectorAll("template, [data-own]")) {
    const element = made(inner);
    if (element !== inner) inner.replaceWith(element);
    if (detailsOf(element).stamp !== element) complete(element, owned);
  }
}

/**
 * Update a node of the page so that it equals `next`.
 * @param {Node} there
 * @param {Node} next
 * @param {HTMLElement[]} owned
 */
function update(there, next, owned) {
  if (!(there instanceof Element && next instanceof Element)) {
    if (there.nodeValue !== next.nodeValue) there.nodeValue = next.nodeValue;
    return;
  }
  for (const { name } of [...there.attributes]) {
    if (!next.hasAttribute(name) && name !== "open") there.removeAttribute(name); // the user opens `details`
  }
  for (const { name, value } of next.attributes)
    if (there.getAttribute(name) !== value) there.setAttribute(name, value);
  const wanted = detailsOf(next);
  for (const name of [...(detailsOf(there).handlers ?? []), ...(wanted.handlers ?? [])]) {
    Reflect.set(there, name, Reflect.get(next, name));
  }
  details.set(there, wanted);
  if (wanted.fill) owned.push(/** @type {HTMLElement} */ (there));
  else updateChildren(there, [...next.childNodes], owned);
  if (there instanceof HTMLInputElement) there.checked = next.hasAttribute("checked");
  if (isField(there) && wanted.value !== undefined && there.value !== wanted.value) there.value = wanted.value;
}
