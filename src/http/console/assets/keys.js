// The view "Keys": lists keys, and shows, sets or deletes one key.

import * as api from "./api.js";
import { h, keyLink, problem, render, text, writeLink } from "./dom.js";
import { Elements } from "./elements.js";
import { collectionType, confirmation, confirmations, content, countdown, lastExpiry, metadata, ttlUntil, version, withExpiries } from "./values.js";
import { count } from "./words.js";

const PAGE = 100;

export class Keys {
  #announce;
  #go;
  #shown = false;
  #prefix = "";
  #found = [];
  #next = null;
  /** Counts the requests for the list. Only the answer to the last one is used. */
  #requestCount = 0;
  #key = null;
  #held = null;
  /** The pages of the key's collections, by type. */
  #elements = new Map();
  #error = null;
  /** The error of the last write. A successful read does not clear it. */
  #writeError = null;
  #seen = "";
  #changed = false;
  #confirming = false;
  #input = h("input", { id: "key-prefix", type: "text", autocomplete: "off", spellcheck: "false" });
  #list = h("div");
  #one = h("section", { "aria-label": "One key", class: "one" });
  #field = h("textarea", { id: "key-value", rows: 3, spellcheck: "false" });

  constructor(announce, go) {
    this.#announce = announce;
    this.#go = go;
    const newKey = h("input", { id: "new-key", type: "text", autocomplete: "off", spellcheck: "false", required: true });
    const open = (event) => {
      event.preventDefault();
      go({ prefix: this.#prefix, key: newKey.value });
    };
    const search = (event) => {
      event.preventDefault();
      go({ prefix: this.#input.value, key: this.#key });
    };
    this.element = h("div", { class: "view" }, h("h1", { tabindex: -1 }, "Keys"),
      h("div", { class: "columns keys-columns" },
        h("section", { "aria-label": "All keys" },
          h("form", { class: "line", onsubmit: search }, h("label", { for: "key-prefix" }, "Keys that begin with"), this.#input,
            h("button", { type: "submit" }, "Show")),
          this.#list,
          h("form", { class: "line", onsubmit: open }, h("label", { for: "new-key" }, "Open or create a key"), newKey,
            h("button", { type: "submit" }, "Open"))),
        this.#one));
  }

  show({ prefix = "", key = null } = {}) {
    this.#shown = true;
    const sameKey = key === this.#key;
    this.#prefix = prefix;
    this.#key = key;
    this.#input.value = prefix;
    if (!sameKey) {
      Object.assign(this.#field, { value: "" });
      this.#held = null;
      this.#elements.clear();
      this.#writeError = null;
      this.#confirming = false;
    }
    this.#load();
    if (key !== null) this.#read();
    this.#drawOne();
  }

  hide() {
    this.#shown = false;
  }

  /** Reloads if this node's data has changed, or if `cluster` is null and so changes are unknown. */
  update(cluster) {
    const seen = cluster && JSON.stringify(cluster.self.facts.vector);
    const changed = !cluster || seen !== this.#seen;
    this.#seen = seen;
    if (this.#shown && changed && this.#key !== null && !this.#confirming) this.#read();
  }

  async #load(after = "") {
    const prefix = this.#prefix;
    const requestCount = ++this.#requestCount;
    let error = null;
    try {
      const page = await api.keys({ prefix, after, limit: PAGE });
      // Ignore the answer if a newer request has started.
      if (requestCount !== this.#requestCount) return;
      this.#found = after ? [...this.#found, ...page.keys] : page.keys;
      this.#next = page.next;
    } catch (caught) {
      if (requestCount !== this.#requestCount) return;
      error = caught;
      // Drop the keys that were loaded with another token or prefix.
      if (error.isForbidden) [this.#found, this.#next] = [[], null];
    }
    const none = prefix ? "No key has this prefix." : "There is no key yet.";
    render(this.#list, error ? problem(error) : this.#found.length ? null : h("p", { class: "muted" }, none),
      this.#found.length ? h("ul", { class: "keys" }, this.#found.map((found) => this.#item(found))) : null,
      this.#next === null ? null : h("p", {}, h("button", { type: "button", onclick: () => this.#load(this.#next) }, "Show more")));
  }

  #item({ key, siblings }) {
    const link = keyLink(key);
    if (this.#prefix) link.href = `${link.getAttribute("href")}&prefix=${encodeURIComponent(this.#prefix)}`;
    if (key === this.#key) link.setAttribute("aria-current", "true");
    return h("li", { "data-key": key }, link, siblings > 1 ? h("small", { class: "warn" }, ` ${count(siblings, "value")}`) : null);
  }

  async #read() {
    const key = this.#key;
    if (key === "") {
      this.#error = new Error("A key must not be empty.");
      this.#drawOne();
      return;
    }
    try {
      const held = await api.read(key);
      if (key !== this.#key) return;
      // If the user has edited the value, report the change but keep the old context: a save must not replace unseen values.
      const first = this.#held === null;
      this.#changed = !first && this.#field.value !== this.#shownValue() && version(held.siblings) !== version(this.#held.siblings);
      if (this.#changed) this.#held.siblings = withExpiries(this.#held.siblings, held.siblings);
      else {
        const untouched = first || this.#field.value === this.#shownValue();
        this.#held = held;
        if (untouched) this.#field.value = this.#shownValue();
      }
      this.#error = null;
      if (!this.#changed) this.#loadElements();
    } catch (error) {
      this.#error = error;
    }
    this.#drawOne();
  }

  #loadElements() {
    const types = this.#held.siblings.map(collectionType).filter(Boolean);
    const elementsOf = (type) => this.#elements.get(type) ?? new Elements(this.#key, type, () => this.#drawOne());
    this.#elements = new Map(types.map((type) => [type, elementsOf(type)]));
    for (const elements of this.#elements.values()) elements.load();
  }

  /** Returns the first value with normalized line endings, as a textarea holds it. */
  #shownValue() {
    return (this.#held?.siblings[0]?.value ?? "").replace(/\r\n?/g, "\n");
  }

  #drawOne() {
    const [key, held] = [this.#key, this.#held];
    if (key === null) {
      render(this.#one, h("p", { class: "muted" }, "Choose a key to see what it holds."));
      return;
    }
    const save = (event) => {
      event.preventDefault();
      // The field starts empty for bytes, so a save without an edit would erase them.
      if (held.siblings[0]?.value === null && this.#field.value === "") {
        this.#writeError = new Error("Nothing was saved. Type the text that replaces the value, or delete the key.");
        this.#drawOne();
      } else this.#write(this.#field.value, lastExpiry(held.siblings));
    };
    render(this.#one, h("h2", { "data-key": `title ${key}`, tabindex: -1 }, text(key, "key")),
      this.#error ? problem(this.#error) : null,
      held ? h("div", { "data-key": "values" }, this.#values(held), consequences(held)) : null,
      this.#changed ? h("p", { class: "notice", role: "status" }, "The key has changed. Saving replaces only what you see here. ",
        h("button", { type: "button", onclick: () => this.#renew() }, "Show what it holds now")) : null,
      held ? h("form", { "data-key": "editor", onsubmit: save }, h("label", { for: "key-value" }, held.siblings.length ? "New value" : "Value"), this.#mounted(),
        held.left_out ? confirmation("left out", `Saving also replaces ${count(held.left_out, "value")} that did not fit on this page.`) : null,
        confirmations(held.siblings, "Saving"),
        h("p", { class: "line" }, h("button", { type: "submit", class: "main" }, "Save"), this.#deletion())) : null,
      this.#writeError ? problem(this.#writeError) : null);
  }

  /** The field is made once: `render` finds it in place. */
  #mounted() {
    return this.#field.isConnected ? this.#field.cloneNode(false) : this.#field;
  }

  #values(held) {
    if (!held.siblings.length) return h("p", { class: "muted" }, "It has no value.");
    const outcome = held.siblings.every((sibling) => sibling.hyperloglog) ? "Redis clients see their union." : "Saving replaces all of them.";
    const several = held.siblings.length > 1
      ? h("p", { class: "notice" }, `It has ${count(held.siblings.length, "value")} from concurrent writes. ${outcome}`)
      : null;
    return [several, held.siblings.map((sibling) => {
      const type = collectionType(sibling);
      return h("div", { class: "held", "data-key": type ?? sibling.dot }, this.#elements.get(type)?.view() ?? content(sibling), metadata(sibling));
    })];
  }

  /** Returns the delete button or its confirmation. "Keep" gets the focus, so a double key press deletes nothing. */
  #deletion() {
    if (!this.#held.siblings.length) return null;
    const ask = (confirming) => () => {
      this.#confirming = confirming;
      this.#drawOne();
      this.#one.querySelector(confirming ? "[data-key=keep]" : "[data-key=delete]").focus();
    };
    if (!this.#confirming) return h("button", { type: "button", "data-key": "delete", onclick: ask(true) }, "Delete…");
    return [h("span", { "data-key": "sure" }, "Delete it on all nodes?"),
      h("button", { type: "button", "data-key": "sure-delete", class: "danger", onclick: () => this.#write(null) }, "Delete"),
      h("button", { type: "button", "data-key": "keep", onclick: ask(false) }, "Keep")];
  }

  #renew() {
    this.#held = null;
    this.#changed = false;
    this.#read();
  }

  async #write(value, expiry) {
    const key = this.#key;
    this.#writeError = null;
    try {
      const written = await api.write(key, { value, ttl: ttlUntil(expiry) }, this.#held.context);
      this.#announce([value === null ? "Deleted " : "Saved ", keyLink(key), " by the write ", writeLink(written.dot), ", which goes to all nodes."]);
      this.#load();
      // Another key may have been chosen meanwhile.
      if (key !== this.#key) return;
      this.#confirming = false;
      this.#held = null;
      this.#changed = false;
      await this.#read();
      if (value === null) this.#one.querySelector("h2").focus();
    } catch (error) {
      if (key !== this.#key) return;
      this.#writeError = error;
      this.#drawOne();
    }
  }
}

/** Says what a save does besides changing text. */
function consequences({ siblings }) {
  const notice = (...words) => h("p", { class: "notice" }, words);
  const expiry = lastExpiry(siblings);
  return [
    siblings.some((sibling) => sibling.value === null && !sibling.hyperloglog && !collectionType(sibling)) ? notice("This page can't edit bytes. Saving replaces them with the text that you type.") : null,
    expiry ? notice("Saving keeps the expiry: ", countdown(expiry), ".")
      : siblings.some(({ expires_at }) => expires_at) ? notice("One of the values never expires, so the saved value won't either.") : null,
  ];
}
