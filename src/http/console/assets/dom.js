// Builds elements and updates them in place. The console never turns a string into markup, and its
// Content-Security-Policy forbids that, too.

import { readable } from "./names.js";

/** An HTML element. Properties that start with "on" are handlers; null, undefined and false are left out. */
export function h(tag, properties, ...children) {
  return build(document.createElement(tag), properties, children);
}

/** An SVG element. */
export function s(tag, properties, ...children) {
  return build(document.createElementNS("http://www.w3.org/2000/svg", tag), properties, children);
}

function build(element, properties, children) {
  for (const [name, value] of Object.entries(properties ?? {})) {
    if (value === null || value === undefined || value === false) continue;
    if (name.startsWith("on")) element[name] = value;
    else element.setAttribute(name, value === true ? "" : value);
  }
  element.append(...flat(children));
  return element;
}

function flat(children) {
  return children.flat(Infinity).filter((child) => child !== null && child !== undefined && child !== false);
}

/**
 * Updates the content of `element` to match `children`. Reuses existing elements, so the focus, a selection, an
 * open <details> and typed text survive. `data-key` identifies an element across updates.
 */
export function render(element, ...children) {
  const fresh = document.createDocumentFragment();
  fresh.append(...flat(children));
  updateChildren(element, fresh);
}

function updateChildren(old, fresh) {
  const keyed = new Map();
  for (const child of old.children) {
    if (child.dataset.key !== undefined) keyed.set(child.dataset.key, child);
  }
  let at = old.firstChild;
  for (const wanted of [...fresh.childNodes]) {
    const key = wanted.dataset?.key;
    const candidate = key === undefined ? at : keyed.get(key);
    const fits = candidate && candidate.nodeName === wanted.nodeName && candidate.dataset?.key === key;
    if (!fits) {
      old.insertBefore(wanted, at);
      continue;
    }
    if (candidate === at) at = at.nextSibling;
    else old.insertBefore(candidate, at);
    update(candidate, wanted);
  }
  while (at) {
    const next = at.nextSibling;
    at.remove();
    at = next;
  }
}

const HANDLERS = ["onclick", "onsubmit", "onchange", "oninput", "ontoggle", "onpointermove", "onpointerleave"];

function update(old, fresh) {
  if (old.nodeType !== Node.ELEMENT_NODE) {
    if (old.data !== fresh.data) old.data = fresh.data;
    return;
  }
  for (const { name } of [...old.attributes]) {
    if (name !== "open" && !fresh.hasAttribute(name)) old.removeAttribute(name);
  }
  for (const { name, value } of fresh.attributes) {
    if (name !== "open" && old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
  for (const handler of HANDLERS) {
    if (old[handler] !== fresh[handler]) old[handler] = fresh[handler];
  }
  if (old.dataset.keep === undefined) updateChildren(old, fresh);
}

/** Characters that change the text direction. Their effect can leak out of an inline element, so they need their own box. */
const DIRECTED = /[\u202a-\u202e\u2066-\u2069]/;

function bdi(kind, ...shown) {
  return h("bdi", { class: shown.some((part) => DIRECTED.test(part)) ? `${kind} apart` : kind }, shown);
}

/** How many characters of a text are shown at once. */
const PREVIEW_LENGTH = 160;

/**
 * Shows a client's text literally. A long text is shortened, and the user can expand it. If the text changes, an
 * ancestor's `data-key` must change, too.
 */
export function text(value, kind = "value") {
  if (value === "") return h("i", { class: "muted" }, "(empty)");
  if (value.length <= PREVIEW_LENGTH) return bdi(kind, value);
  return expandable(value, { kind, label: `all ${value.length.toLocaleString("en")} characters`, whole: () => value });
}

/** Shows the beginning of a client's text. It calls `whole()` for the text of the open state only when that is needed. */
export function expandable(value, { kind, label, whole, open = false }) {
  const fill = (event) => {
    const shown = event.currentTarget.lastElementChild;
    if (event.currentTarget.open && !shown.textContent) shown.textContent = whole();
  };
  return h("details", { class: "long", open, ontoggle: fill },
    h("summary", {}, bdi(kind, shortened(value)), " ", h("span", { class: "more" }, label)),
    h("bdi", { class: `${kind} all`, "data-keep": true }, open ? whole() : null));
}

function shortened(value) {
  if (value.length <= PREVIEW_LENGTH) return value;
  // Don't split a surrogate pair.
  return `${value.slice(0, value.codePointAt(PREVIEW_LENGTH - 1) > 0xffff ? PREVIEW_LENGTH - 1 : PREVIEW_LENGTH)}…`;
}

/** Shows a stored key in its readable form. */
export function keyName(key) {
  return text(readable(key), "key");
}

/** A stored key, as a link to its page. `name` is the text of the link. */
export function keyLink(key, name = readable(key)) {
  return h("a", { href: `#/keys?key=${encodeURIComponent(key)}`, class: "key", title: name.length > PREVIEW_LENGTH ? name : null },
    name === "" ? text(name) : bdi("", shortened(name)));
}

/** Returns an empty panel of the view "Cluster". It is hidden until it has content, which begins with its `panelTitle`. */
export function panel(id) {
  return h("section", { id, class: "panel", "aria-labelledby": `${id}-title` });
}

export function panelTitle(id, title, note = null) {
  return h("header", {}, h("h2", { id: `${id}-title` }, title), note ? h("p", { class: "muted" }, note) : null);
}

/** Says that a request is under way. */
export function loading(words = "Loading…") {
  return h("p", { class: "loading muted", role: "status" }, words);
}

/** The content of an empty cell. */
export const NOTHING = "–";

/** Returns a table whose rows are `{ key, cells, level }`. The first cell names its row. */
export function table(head, rows) {
  const labelled = rows.map(({ key, cells, level }) => h("tr", { "data-key": key, class: level },
    cells.map((cell, index) => h(index === 0 ? "th" : "td",
      { "data-label": head[index], class: cell === NOTHING ? "nothing" : null, scope: index === 0 ? "row" : null }, cell))));
  return h("table", {}, h("thead", {}, h("tr", {}, head.map((name) => h("th", { scope: "col" }, name)))), h("tbody", {}, labelled));
}

/** The node id in the dots of ordered writes. No node has it. */
export const ORDERED = 4294967295;

/** Returns a link to a write's receipt. The link shows the dot with a shortened incarnation. */
export function writeLink(dot) {
  const [node, incarnation, number] = dot.split(".");
  return h("a", { href: `#/write/${encodeURIComponent(dot)}`, class: "dot", title: dot, "aria-label": `write ${dot}` },
    `${Number(node) === ORDERED ? "ordered" : node}.${incarnation.slice(0, 4)}….${number}`);
}

/** Returns an alert with the error's message. */
export function problem(error) {
  return h("p", { class: "problem", role: "alert" }, error.message);
}
