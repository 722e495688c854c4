// The view "Keys": searches the keys of a database, and lists them beside the pane for one key.

import * as api from "./api.js";
import { describe, kindIn } from "./databases.js";
import { h, keyLink, NOTHING, problem, render, table } from "./dom.js";
import { KeyPane } from "./key.js";
import { databaseOf, DATABASES, keyOf, matchOfPattern, matchOfPrefix, readable } from "./names.js";
import { COLLECTIONS, countdown, estimated } from "./values.js";
import { bytes, count } from "./words.js";

const PAGE = 100;
/** A request reads a limited number of keys. After so many requests without a full page, the user decides whether to go on. */
const MAX_REQUESTS = 10;

const textField = (id, more) => h("input", { id, type: "text", autocomplete: "off", autocapitalize: "off", spellcheck: "false", ...more });

export class Keys {
  #shown = false;
  /** `mode` is "prefix" or "match", and `text` is what the user has typed for it. */
  #search = { database: 0, mode: "prefix", text: "" };
  #key = null;
  #found = [];
  #next = null;
  #kind = null;
  #error = null;
  #loading = false;
  /** Counts the searches. Only the answers to the last one are used. */
  #searchCount = 0;
  #seen = "";
  #pane;
  #database = h("select", { id: "key-database" }, DATABASES.map((_, number) => h("option", { value: number }, number)));
  #mode = h("select", { id: "key-mode", "aria-label": "Kind of search" },
    h("option", { value: "prefix" }, "Begins with"), h("option", { value: "match" }, "Matches"));
  #text = textField("key-search", { "aria-label": "Prefix or pattern" });
  #list = h("div");
  #back = h("a", {}, "← All keys");
  #columns;

  constructor(announce) {
    this.#pane = new KeyPane(announce, {
      read: (key, row) => this.#replaceRow(key, row),
      saved: (key) => this.#found.some((row) => row.key === key) || this.#load(),
    });
    const newKey = textField("new-key", { required: true });
    const open = (event) => {
      event.preventDefault();
      location.hash = address(this.#search, keyOf(DATABASES[this.#search.database] + newKey.value));
    };
    const search = (event) => {
      event.preventDefault();
      const wanted = { database: Number(this.#database.value), mode: this.#mode.value, text: this.#text.value };
      if (address(wanted) === address(this.#search)) this.#load();
      else location.hash = address(wanted, wanted.database === this.#search.database ? this.#key : null);
    };
    this.#database.onchange = search;
    this.#mode.onchange = () => this.#showExample();
    this.#columns = h("div", { class: "columns keys-columns" },
      h("section", { "aria-label": "All keys", class: "all-keys" },
        h("form", { class: "search", onsubmit: search },
          h("p", { class: "line" }, h("label", { for: "key-database" }, "Database"), this.#database),
          h("p", { class: "line" }, this.#mode, this.#text, h("button", { type: "submit" }, "Search"))),
        this.#list,
        h("form", { class: "line opener", onsubmit: open }, h("label", { for: "new-key" }, "Open or create a key"), newKey,
          h("button", { type: "submit" }, "Open"))),
      h("section", { "aria-label": "One key", class: "one-key" }, h("p", { class: "back" }, this.#back), this.#pane.element));
    this.element = h("div", { class: "view" }, h("h1", { tabindex: -1 }, "Keys"), this.#columns);
  }

  show({ key = null, ...parameters } = {}) {
    const search = searchOf(parameters, key);
    const isNewSearch = !this.#shown || address(search) !== address(this.#search);
    const previous = this.#shown ? this.#key : null;
    [this.#shown, this.#search, this.#key] = [true, search, key];
    if (isNewSearch) {
      [this.#database.value, this.#mode.value, this.#text.value] = [search.database, search.mode, search.text];
      [this.#found, this.#next, this.#kind] = [[], null, null];
      this.#showExample();
    }
    if (isNewSearch || this.#error) this.#load();
    this.#back.href = address(search);
    this.#columns.classList.toggle("has-key", key !== null);
    this.#pane.show(key);
    this.#draw();
    if (key !== previous) this.#reveal(previous);
  }

  hide() {
    this.#shown = false;
  }

  /** Reloads the open key if this node's data has changed, or if `cluster` is null and so changes are unknown. */
  update(cluster) {
    const seen = cluster && JSON.stringify(cluster.self.facts.vector);
    const changed = !cluster || seen !== this.#seen;
    this.#seen = seen;
    this.#pane.setCluster(cluster);
    if (this.#shown && changed) this.#pane.refresh();
    [...this.#database.options].forEach((option, number) => {
      const label = cluster ? `${number}, ${kindIn(cluster, number)}` : String(number);
      if (option.text !== label) option.text = label;
    });
  }

  #showExample() {
    this.#text.placeholder = this.#mode.value === "match" ? "a pattern, such as user:*:cart" : "";
  }

  /** Brings the open key into sight, or else the row of the key that was open. A narrow screen shows only one of them. */
  #reveal(previous) {
    if (this.#key === null) {
      [...this.#list.querySelectorAll("tbody tr")].find((row) => row.dataset.key === previous)?.querySelector("a").focus();
      return;
    }
    const heading = this.#pane.element.querySelector("h2");
    const isListHidden = this.#list.offsetParent === null;
    if (isListHidden) heading.focus({ preventScroll: true });
    const { top } = heading.getBoundingClientRect();
    if (isListHidden || top < 0 || top > innerHeight / 2) heading.scrollIntoView({ block: "center" });
  }

  /** Lists the first page, or adds the page that follows `after`. */
  async #load(after = "") {
    const { database, mode, text } = this.#search;
    const match = mode === "match" && text ? matchOfPattern(text) : matchOfPrefix(text);
    const searchCount = ++this.#searchCount;
    const found = after ? [...this.#found] : [];
    const wanted = found.length + PAGE;
    [this.#loading, this.#error] = [true, null];
    this.#draw();
    try {
      for (let requests = 0; requests < MAX_REQUESTS && after !== null && found.length < wanted; requests++) {
        const page = await api.keys({ database, match, after, limit: wanted - found.length, details: true });
        if (searchCount !== this.#searchCount) return;
        found.push(...page.keys);
        after = page.next;
        [this.#found, this.#next, this.#kind] = [[...found], page.next, page.database_kind];
      }
    } catch (error) {
      if (searchCount !== this.#searchCount) return;
      this.#error = error;
      // Drop the keys that were loaded with another token.
      if (error.isForbidden) [this.#found, this.#next] = [[], null];
    }
    this.#loading = false;
    this.#draw();
    this.#markConflicts(searchCount);
  }

  /** A row has only the number of its values, so the node must say which of them need a choice. */
  async #markConflicts(searchCount) {
    for (const row of this.#found.filter((row) => row.needsChoice === undefined)) {
      row.needsChoice = await api.needsChoice(row, this.#kind);
      if (searchCount !== this.#searchCount) return;
      if (row.needsChoice) this.#draw();
    }
  }

  /** `row` is null if the key has no value any more. */
  #replaceRow(key, row) {
    this.#found = this.#found.map((old) => (old.key === key ? row : old)).filter(Boolean);
    this.#draw();
  }

  #draw() {
    const { database } = this.#search;
    const more = () => this.#loading || this.#load(this.#next);
    render(this.#list,
      this.#kind ? h("p", { id: "database-kind", class: "muted", "data-key": "kind" }, describe(database, this.#kind)) : null,
      this.#error ? problem(this.#error) : null,
      this.#found.length ? h("div", { class: "key-list", "data-key": "keys" },
        table(["Key", "Type", "Size", "Expires"], this.#found.map((found) => this.#row(found)))) : null,
      this.#error && this.#next === null ? null : h("p", { class: "line", "data-key": "more" },
        h("span", { id: "key-count", class: "muted", role: "status" }, this.#summary()),
        this.#next === null ? null : h("button", { type: "button", onclick: more }, "Search further")));
  }

  #summary() {
    const found = this.#found.length;
    if (this.#loading) return "Searching.";
    if (this.#next !== null) return `${found ? count(found, "key") : "No match"} so far.`;
    if (found) return `${count(found, "key")}.`;
    const { mode, text } = this.#search;
    return !text ? "This database has no key." : mode === "match" ? "No key matches this pattern." : "No key has this prefix.";
  }

  #row({ key, siblings, needsChoice, type, bytes: length, count: elements, estimate, expires_at }) {
    const link = keyLink(key, readable(key).slice(DATABASES[this.#search.database].length));
    link.href = address(this.#search, key);
    if (key === this.#key) link.setAttribute("aria-current", "true");
    const collection = COLLECTIONS[type];
    return {
      key,
      level: key === this.#key ? "current" : null,
      cells: [
        [link, needsChoice ? h("small", { class: "warn" }, ` ${siblings}\u00a0values`) : null],
        collection?.name ?? (type === "hyperloglog" ? "HyperLogLog" : type),
        collection ? count(elements, collection.element, collection.elements) : estimate === undefined ? bytes(length) : estimated(estimate),
        expires_at ? countdown(expires_at, { brief: true }) : NOTHING,
      ],
    };
  }
}

/** Returns the search that the parameters of an address name. A prefix such as `db3/` chooses its database. */
function searchOf({ database, prefix, match }, key) {
  const [mode, typed] = match === undefined ? ["prefix", prefix ?? ""] : ["match", match];
  const isBare = database === undefined && typed === "";
  const start = isBare ? DATABASES[databaseOf(key ?? "")] : (DATABASES[Number(database)] ?? "");
  const chosen = databaseOf(start + typed);
  return { database: chosen, mode, text: (start + typed).slice(DATABASES[chosen].length) };
}

function address({ database, mode, text }, key = null) {
  const search = text || mode === "match" ? `&${mode}=${encodeURIComponent(text)}` : "";
  return `#/keys?database=${database}${search}${key === null ? "" : `&key=${encodeURIComponent(key)}`}`;
}
