// Shows the consumer groups of a stream.

import * as api from "./api.js";
import { h, loading, problem, table } from "./dom.js";
import { elementName } from "./values.js";
import { count, plain } from "./words.js";

export class Groups {
  #key;
  #redraw;
  #answer = null;
  #error = null;
  /** Counts the requests. Only the answer to the last one is used. */
  #requestCount = 0;

  constructor(key, redraw) {
    this.#key = key;
    this.#redraw = redraw;
  }

  async load() {
    const requestCount = ++this.#requestCount;
    const [answer, error] = await api.groups(this.#key).then((found) => [found, null], (caught) => [null, caught]);
    if (requestCount !== this.#requestCount) return;
    [this.#answer, this.#error] = [answer, error];
    this.#redraw();
  }

  view() {
    return h("div", { class: "groups", "data-key": "groups" }, h("h3", {}, "Consumer groups"), this.#error ? problem(this.#error) : this.#table());
  }

  #table() {
    if (!this.#answer) return loading();
    if (!this.#answer.groups.length) return h("p", { class: "muted" }, "The stream has none.");
    const { groups, more } = this.#answer;
    const rows = groups.map(({ name, name_base64, consumers, pending, lag, last_id }) => ({
      key: JSON.stringify([name, name_base64]),
      cells: [elementName(name, name_base64), plain(consumers), plain(pending), lag === null ? "unknown" : plain(lag), h("code", {}, last_id)],
    }));
    return [
      table(["Group", "Consumers", "Pending", "Lag", "Last id"], rows),
      h("p", { class: "muted" }, "Pending entries were delivered, and not acknowledged. The lag counts the entries that were not delivered yet.",
        more ? ` These are the first ${count(groups.length, "group")}; XINFO GROUPS lists all.` : null),
    ];
  }
}
