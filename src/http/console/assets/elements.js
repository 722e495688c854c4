// Shows the elements of a collection, a page at a time.

import * as api from "./api.js";
import { h, problem } from "./dom.js";
import { collectionSummary, elementName, textOrBytes } from "./values.js";

const PAGE = 100;

export class Elements {
  #key;
  #type;
  #redraw;
  /** The cursors of the pages up to the present one. */
  #cursors = [""];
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
    const loaded = api.elements({ key: this.#key, type: this.#type, after: this.#cursors.at(-1), limit: PAGE });
    const [page, error] = await loaded.then((found) => [found, null], (caught) => [this.#page, caught]);
    if (requestCount !== this.#requestCount) return;
    [this.#page, this.#error] = [page, error];
    this.#redraw();
  }

  #go(cursors) {
    this.#cursors = cursors;
    this.load();
  }

  view() {
    const page = this.#page;
    if (!page) return this.#error ? problem(this.#error) : h("p", { class: "muted" }, "Loading.");
    const cursors = this.#cursors;
    const button = (label, target) => h("button", { type: "button", disabled: !target, onclick: () => this.#go(target) }, label);
    const hasNext = page.next !== null && page.next !== cursors.at(-1);
    return [
      h("p", { class: "muted" }, collectionSummary(this.#type, page.count)),
      this.#error ? problem(this.#error) : null,
      h("ul", { class: "elements", "data-key": "elements" }, page.elements.map(item)),
      cursors.length === 1 && !hasNext ? null : h("p", { class: "line", "data-key": "pages" },
        button("Previous page", cursors.length > 1 && cursors.slice(0, -1)), button("Next page", hasNext && [...cursors, page.next])),
    ];
  }
}

/** An element of a list has no name. Its value may repeat, so its `data-key` includes its position. */
function item(element, position) {
  const { name, name_base64, value, base64 } = element;
  const score = element.score ?? element.infinite_score;
  const [hasName, hasValue] = [(name ?? name_base64) !== undefined, (value ?? base64) !== undefined];
  return h("li", { "data-key": JSON.stringify(hasName ? element : [position, element]) },
    hasName ? h("div", {}, elementName(name, name_base64)) : null,
    hasValue ? h("div", {}, textOrBytes(value, base64)) : null,
    score === undefined ? null : h("div", {}, String(score)),
    fields(element));
}

/** Shows the fields of an entry of a stream, each on a line with its value. */
function fields({ fields: texts, fields_base64: encoded }) {
  const show = (word, base64, at) => (at % 2 ? textOrBytes(word, base64) : elementName(word, base64));
  const words = texts?.map((word, at) => show(word, null, at)) ?? encoded?.map((word, at) => show(api.textOf(word), word, at));
  return words ? h("div", {}, words.map((word, at) => (at % 2 ? null : h("div", {}, word, ": ", words[at + 1])))) : null;
}
