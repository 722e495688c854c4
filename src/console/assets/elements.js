// Shows the fields of a hash or the members of a set, a page at a time.

import * as api from "./api.js";
import { h, problem } from "./dom.js";
import { textOrBytes } from "./values.js";
import { count } from "./words.js";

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
    const [isHash, cursors] = [this.#type === "hash", this.#cursors];
    const button = (label, target) => h("button", { type: "button", disabled: !target, onclick: () => this.#go(target) }, label);
    const hasNext = page.next !== null && page.next !== cursors.at(-1);
    return [
      h("p", { class: "muted" }, `a ${this.#type} of ${count(page.count, isHash ? "field" : "member")}`),
      this.#error ? problem(this.#error) : null,
      h("ul", { class: "elements", "data-key": "elements" }, page.elements.map((element) => item(element, isHash))),
      cursors.length === 1 && !hasNext ? null : h("p", { class: "line", "data-key": "pages" },
        button("Previous page", cursors.length > 1 && cursors.slice(0, -1)), button("Next page", hasNext && [...cursors, page.next])),
    ];
  }
}

function item(element, isHash) {
  const { name, name_base64, value, base64 } = element;
  return h("li", { "data-key": JSON.stringify(element) }, h("div", {}, textOrBytes(name, name_base64)),
    isHash ? h("div", {}, textOrBytes(value, base64)) : null);
}
