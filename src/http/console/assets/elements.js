// Shows the elements of a collection, a page at a time.

import * as api from "./api.js";
import { downloadButton } from "./bytes.js";
import { h, loading, problem } from "./dom.js";
import { matchOfPattern, matchOfPrefix } from "./names.js";
import { COLLECTIONS, collectionSummary, elementName, metadata, textOrBytes } from "./values.js";

const PAGE = 100;
/** A request reads a limited number of elements. After so many requests without a match, the user decides whether to go on. */
const MAX_REQUESTS = 20;
/** The types that have an order, and the words for their two directions. */
const DIRECTIONS = {
  list: ["From the head", "From the tail"],
  stream: ["Oldest first", "Newest first"],
  zset: ["Lowest score first", "Highest score first"],
};
/** The types whose elements have names. */
const SEARCHABLE = ["hash", "set", "zset"];

export class Elements {
  #key;
  #type;
  #redraw;
  /** The cursors of the pages up to the present one. */
  #cursors = [""];
  #isReverse = false;
  /** The parameter `match`, or empty for all elements. */
  #match = "";
  #page = null;
  #error = null;
  /** Counts the requests. Only the answer to the last one is used. */
  #requestCount = 0;

  constructor(key, type, redraw) {
    this.#key = key;
    this.#type = type;
    this.#redraw = redraw;
  }

  /** Loads the present page again. */
  async load() {
    const requestCount = ++this.#requestCount;
    const [page, error] = await this.#fetchPage().then((found) => [found, null], (caught) => [this.#page, caught]);
    if (requestCount !== this.#requestCount) return;
    [this.#page, this.#error] = [page, error];
    this.#redraw();
  }

  /** Skips the pages on which nothing matches. */
  async #fetchPage() {
    const query = { key: this.#key, type: this.#type, limit: PAGE, details: true, reverse: this.#isReverse || null, match: this.#match };
    let page = await api.elements({ ...query, after: this.#cursors.at(-1) });
    for (let requests = 1; requests < MAX_REQUESTS && !page.elements.length && page.next !== null; requests++) {
      page = await api.elements({ ...query, after: page.next });
    }
    return page;
  }

  #go(cursors) {
    this.#cursors = cursors;
    this.load();
  }

  view() {
    const page = this.#page;
    if (!page) return this.#error ? problem(this.#error) : loading();
    const cursors = this.#cursors;
    const button = (label, target) => h("button", { type: "button", disabled: !target, onclick: () => this.#go(target) }, label);
    const hasNext = page.next !== null && page.next !== cursors.at(-1);
    return [
      h("p", { class: "muted" }, collectionSummary(this.#type, page.count)),
      h("div", { class: "element-tools", "data-key": `tools ${this.#key}` }, this.#search(), this.#direction()),
      this.#error ? problem(this.#error) : null,
      this.#match && !page.elements.length ? h("p", { class: "muted" }, hasNext ? "No match so far. The next page searches on." : "No further match.") : null,
      h("ul", { class: "elements", "data-key": "elements" }, page.elements.map(item)),
      cursors.length === 1 && !hasNext ? null : h("p", { class: "line", "data-key": "pages" },
        button("Previous page", cursors.length > 1 && cursors.slice(0, -1)), button("Next page", hasNext && [...cursors, page.next])),
    ];
  }

  #search() {
    if (!SEARCHABLE.includes(this.#type)) return null;
    const submitted = (event) => {
      event.preventDefault();
      const typed = event.currentTarget.elements.sought.value;
      this.#match = typed && (typed.includes("*") ? matchOfPattern(typed) : matchOfPrefix(typed));
      this.#go([""]);
    };
    const action = `Find a ${COLLECTIONS[this.#type].element}`;
    return h("form", { class: "line search", onsubmit: submitted },
      h("input", { name: "sought", type: "text", autocomplete: "off", spellcheck: "false", placeholder: "its beginning, or *part*",
        "aria-label": `${action} by its beginning, or by a pattern with *` }),
      h("button", { type: "submit" }, action));
  }

  #direction() {
    const chosen = (event) => {
      this.#isReverse = event.currentTarget.selectedIndex === 1;
      this.#go([""]);
    };
    const words = DIRECTIONS[this.#type];
    return words ? h("select", { "aria-label": "Order", onchange: chosen }, words.map((direction) => h("option", {}, direction))) : null;
  }
}

/** An element of a list has no name. Its value may repeat, so its `data-key` includes its position. */
function item(element, position) {
  const { name, name_base64, value, base64 } = element;
  const score = element.score ?? element.infinite_score;
  const [hasName, hasValue] = [(name ?? name_base64) !== undefined, (value ?? base64) !== undefined];
  return h("li", { "data-key": JSON.stringify(hasName ? element : [position, element]) },
    hasName ? h("div", {}, elementName(name, name_base64)) : null,
    hasValue ? h("div", {}, elementValue(element), element.hidden?.map(hiddenValue)) : null,
    score === undefined ? null : h("div", {}, String(score)),
    fields(element));
}

const elementValue = (shown) => [textOrBytes(shown.value, shown.base64), shown.base64 ? [" ", downloadButton(shown)] : null];

function hiddenValue(hidden) {
  return h("div", { class: "notice lost-value" }, "It hides a concurrent value: ", elementValue(hidden), metadata(hidden));
}

/** Shows the fields of an entry of a stream, each on a line with its value. */
function fields({ fields: texts, fields_base64: encoded }) {
  const show = (word, base64, at) => (at % 2 ? textOrBytes(word, base64) : elementName(word, base64));
  const words = texts?.map((word, at) => show(word, null, at)) ?? encoded?.map((word, at) => show(api.textOf(word), word, at));
  return words ? h("div", {}, words.map((word, at) => (at % 2 ? null : h("div", {}, word, ": ", words[at + 1])))) : null;
}
