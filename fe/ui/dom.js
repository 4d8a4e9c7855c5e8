// @ts-nocheck
// Elements without a library. Text is always text: nothing here parses HTML.

const SVG = "http://www.w3.org/2000/svg";

/** Handlers of events that elements have here. */
const HANDLERS = ["onclick", "oninput", "onkeydown", "onpointerdown", "onpointerleave", "onpointermove", "onsubmit"];

/**
 * An element with properties, handlers (`on...`) and children.
 * @param {string} tag
 * @param {Record<string, any>} [props] `class` and attributes; `on...` are event handlers; by its `key` an element
 *   is found again among its siblings, see `update`
 * @param {...(Node | string | number | null | undefined | false | any[])} children
 * @returns {HTMLElement}
 */
export function h(tag, props = {}, ...children) {
  return fill(document.createElement(tag), props, children);
}

/** The same for SVG. @param {string} tag @param {Record<string, any>} [props] @param {...any} children @returns {SVGElement} */
export function svg(tag, props = {}, ...children) {
  return fill(document.createElementNS(SVG, tag), props, children);
}

function fill(element, props, children) {
  for (const [name, value] of Object.entries(props)) {
    if (name === "key" || HANDLERS.includes(name)) {
      element[name] = value;
    } else if (value === true) {
      element.setAttribute(name, "");
    } else if (value !== false && value !== null && value !== undefined) {
      element.setAttribute(name, String(value));
    }
  }
  element.append(...nodes(children));
  return element;
}

/** Children as nodes; what is nothing is left out. */
const nodes = (children) => children.flat(Infinity)
  .filter((child) => child !== null && child !== undefined && child !== false)
  .map((child) => (child instanceof Node ? child : document.createTextNode(String(child))));

/**
 * Sets the children of `parent`, and changes only what differs from the current ones. So focus, selected text,
 * scroll positions and opened details stay where they are.
 * @param {Element} parent
 * @param {...any} children
 */
export function update(parent, ...children) {
  const [focused, marked] = [document.activeElement, selection()];
  place(parent, nodes(children));
  // Only what changed its place or its text has lost them.
  if (focused !== document.activeElement && focused?.isConnected) {
    /** @type {HTMLElement} */ (focused).focus({ preventScroll: true });
  }
  restore(marked);
}

function selection() {
  const { anchorNode, anchorOffset, focusNode, focusOffset, isCollapsed } = document.getSelection() ?? {};
  return isCollapsed === false ? [anchorNode, anchorOffset, focusNode, focusOffset] : null;
}

function restore(marked) {
  const now = selection();
  if (!marked || marked.every((part, i) => part === now?.[i])) return;
  const [anchor, from, focus, to] = marked;
  const length = (node) => node.data?.length ?? node.childNodes.length;
  if (anchor.isConnected && focus.isConnected) {
    document.getSelection()?.setBaseAndExtent(anchor, Math.min(from, length(anchor)), focus, Math.min(to, length(focus)));
  }
}

/** The children one by one: those with a key are found by it, others by their place and kind. */
function place(parent, wanted) {
  const keys = new Set(wanted.map((node) => node.key));
  const keyed = new Map();
  for (const old of [...parent.childNodes]) {
    if (old.key === undefined) continue;
    if (keys.has(old.key) && !keyed.has(old.key)) keyed.set(old.key, old);
    else old.remove();
  }
  let at = parent.firstChild;
  let spare = parent.childNodes.length - wanted.length;
  for (const next of wanted) {
    let found = keyed.get(next.key);
    keyed.delete(next.key);
    if (next.key === undefined) {
      // An old one too many, in front of one that fits: something went.
      for (; at && spare > 0 && !isLike(at, next); spare -= 1) at = dropped(at);
      if (at && isLike(at, next)) found = at;
    }
    if (!found || !isLike(found, next)) {
      parent.insertBefore(next, at);
      spare += 1;
      continue;
    }
    if (found === at) at = at.nextSibling;
    else parent.insertBefore(found, at);
    become(found, next);
  }
  while (at) at = dropped(at);
}

function dropped(node) {
  const next = node.nextSibling;
  node.remove();
  return next;
}

const isLike = (old, next) => old.nodeName === next.nodeName && old.key === next.key;

/** Updates an element or a text node to match another one of the same kind. */
function become(old, next) {
  if (old.nodeType === Node.TEXT_NODE) {
    if (old.data !== next.data) old.data = next.data;
    return;
  }
  for (const name of old.getAttributeNames()) {
    // Whether details are open is the reader's business.
    if (!next.hasAttribute(name) && name !== "open") old.removeAttribute(name);
  }
  for (const name of next.getAttributeNames()) {
    if (old.getAttribute(name) !== next.getAttribute(name)) old.setAttribute(name, next.getAttribute(name));
  }
  for (const name of HANDLERS) old[name] = next[name] ?? null;
  place(old, [...next.childNodes]);
}
