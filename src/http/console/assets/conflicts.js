// The view "Conflicts": keys whose values need a choice, each with a form that resolves it.

import * as api from "./api.js";
import { needsMajority, unorderedWriteNotice } from "./databases.js";
import { h, keyLink, loading, problem, render, writeLink } from "./dom.js";
import { databaseOf } from "./names.js";
import { COLLECTIONS, collectionType, confirmations, content, countdown, lastExpiry, metadata, ttlUntil, version, withExpiries } from "./values.js";
import { count } from "./words.js";

const PAGE = 20;
/** A request reads a limited number of keys. After so many requests without a full page, the user decides whether to go on. */
const MAX_REQUESTS = 10;

export class Conflicts {
  #announce;
  #shown = false;
  #cluster = null;
  #query = { prefix: "", after: "" };
  /** The state of each key's form. A form that the user has edited keeps its values. */
  #cards = new Map();
  #page = { keys: [], next: null };
  #seen = "";
  #loading = false;
  #outdated = false;
  #error = null;
  #loaded = false;
  #list = h("div", { class: "cards" });
  #count = h("p", { class: "muted" });
  #pages = h("p");
  #prefix = h("input", { id: "conflict-prefix", type: "text", autocomplete: "off", spellcheck: "false" });

  constructor(announce) {
    this.#announce = announce;
    const submitted = (event) => {
      event.preventDefault();
      this.#go({ prefix: this.#prefix.value, after: "" });
    };
    this.element = h("div", { class: "view" }, h("h1", { tabindex: -1 }, "Conflicts"),
      h("p", { class: "lead" }, "These keys hold different values. The writes were concurrent, so the nodes kept all values. ",
        "Choose the value to keep; it keeps its expiry. Your choice goes to all nodes, and replaces only the values you see here. ",
        "Caches and equal values need no choice, and are left out."),
      h("form", { class: "line", onsubmit: submitted }, h("label", { for: "conflict-prefix" }, "Keys that begin with"), this.#prefix,
        h("button", { type: "submit" }, "Show")),
      this.#count, this.#list, this.#pages);
  }

  show() {
    this.#shown = true;
    this.#load();
  }

  hide() {
    this.#shown = false;
  }

  /** Reloads if this node's data has changed, or if `cluster` is null and so changes are unknown. */
  update(cluster) {
    this.#cluster = cluster;
    const seen = cluster && JSON.stringify([cluster.self.facts.vector, cluster.self.facts.conflicts]);
    if (cluster && seen === this.#seen) return;
    this.#seen = seen;
    if (this.#shown) this.#load();
  }

  #go(query) {
    this.#query = query;
    this.#cards.clear();
    this.#load();
  }

  async #load() {
    // A running request may miss this change, so load again after it.
    this.#outdated = true;
    if (this.#loading) return;
    this.#loading = true;
    while (this.#outdated) {
      this.#outdated = false;
      const query = this.#query;
      try {
        const page = await fetchPage(query);
        if (query === this.#query) this.#mergePage(page);
        this.#error = null;
      } catch (error) {
        this.#error = error;
      }
      this.#loaded = true;
      this.#draw();
    }
    this.#loading = false;
  }

  #mergePage(page) {
    this.#page = page;
    for (const found of page.keys) {
      const card = this.#cards.get(found.key);
      const current = { ...found };
      if (card) card.siblings = withExpiries(card.siblings, found.siblings);
      if (!card) this.#cards.set(found.key, current);
      else if (version(card.siblings) === version(found.siblings)) continue;
      else if (card.edited) card.newer = current;
      else Object.assign(card, current);
    }
    const keys = new Set(page.keys.map((found) => found.key));
    for (const [key, card] of this.#cards) {
      if (!keys.has(key) && !card.edited) this.#cards.delete(key);
      else card.gone = !keys.has(key);
    }
  }

  #draw() {
    const cards = [...this.#cards.values()];
    const { next } = this.#page;
    const none = next !== null ? "No conflict so far. The next page has further keys."
      : this.#query.after ? "No further key has a conflict."
      : this.#query.prefix ? "No key with this prefix has a conflict." : "No key has a conflict.";
    render(this.#count, this.#error ? problem(this.#error) : !this.#loaded ? loading() : cards.length ? "" : none);
    render(this.#list, cards.map((card, index) => this.#card(card, index)));
    render(this.#pages,
      this.#query.after ? h("button", { type: "button", onclick: () => this.#go({ ...this.#query, after: "" }) }, "First page") : null, " ",
      next !== null ? h("button", { type: "button", onclick: () => this.#go({ ...this.#query, after: next }) }, "Next page") : null);
  }

  #card(card, index) {
    const name = `choice-${index}`;
    const edited = () => (card.edited = true);
    const whole = !card.left_out;
    const database = databaseOf(card.key);
    return h("form", { "data-key": card.key, class: "card", onsubmit: (event) => this.#resolve(event, card), onchange: edited, oninput: edited },
      h("h2", {}, keyLink(card.key), h("small", {}, ` ${count(card.siblings.length + (card.left_out ?? 0), "value")}`)),
      h("fieldset", {}, h("legend", { class: "unseen" }, "The value to keep"),
        card.siblings.map((sibling, number) => option(name, `${index}-${number}`, sibling)),
        own(name, index, card.siblings)),
      needsMajority(this.#cluster, database) ? unorderedWriteNotice(database) : null,
      confirmations(card.siblings, "Resolving"),
      card.newer ? h("p", { class: "notice", role: "status" }, "The key has changed. Resolving replaces only what you see here. ",
        h("button", { type: "button", onclick: () => this.#renew(card) }, "Show what it holds now")) : null,
      card.gone && !card.newer ? h("p", { class: "notice", role: "status" }, "Somebody has resolved this key meanwhile, or a value has expired. ",
        h("button", { type: "button", onclick: () => this.#drop(card) }, "Dismiss")) : null,
      whole ? null : h("p", { class: "notice" }, `${count(card.left_out, "value")} did not fit on this page. Use the API to resolve this key.`),
      h("p", { class: "line" }, h("button", { type: "submit", class: "main", disabled: !whole || card.saving }, card.saving ? "Resolving…" : "Resolve"),
        h("span", { class: "muted" }, card.siblings.length === 2 ? "replaces both values" : `replaces all ${card.siblings.length} values`)),
      card.error ? problem(card.error) : null);
  }

  #renew(card) {
    this.#cards.set(card.key, { ...card.newer });
    this.#draw();
  }

  #drop(card) {
    this.#cards.delete(card.key);
    this.#draw();
  }

  async #resolve(event, card) {
    event.preventDefault();
    const form = event.currentTarget;
    const chosen = new FormData(form);
    const choice = [...chosen.entries()].find(([name]) => name.startsWith("choice-"))?.[1];
    if (choice === undefined) {
      card.error = new Error("Choose a value first, or type one.");
      this.#draw();
      return;
    }
    const kept = choice === "own" ? { value: chosen.get("own"), expires_at: lastExpiry(card.siblings) }
      : choice === "none" ? { value: null }
      : card.siblings.find((sibling) => sibling.dot === choice);
    Object.assign(card, { saving: true, error: null });
    this.#draw();
    try {
      const written = await api.write(card.key, { ...kept, ttl: ttlUntil(kept.expires_at) }, card.context);
      this.#cards.delete(card.key);
      this.#page.keys = this.#page.keys.filter(({ key }) => key !== card.key);
      this.#announce(["Resolved ", keyLink(card.key), " by the write ", writeLink(written.dot), ", which goes to all nodes."]);
      this.#draw();
      (this.#list.querySelector("input") ?? this.element.querySelector("h1")).focus();
      this.#load();
    } catch (error) {
      Object.assign(card, { saving: false, error });
      this.#draw();
    }
  }
}

async function fetchPage({ prefix, after }) {
  const keys = [];
  let next = after;
  for (let requests = 0; requests < MAX_REQUESTS && next !== null && keys.length < PAGE; requests++) {
    const page = await api.conflicts({ prefix, after: next, limit: PAGE - keys.length });
    keys.push(...page.keys);
    next = page.next;
  }
  return { keys, next };
}

/** A collection can't be chosen, because HTTP can't write one. A HyperLogLog can't either, because it may be only a part of the count. */
function option(name, id, sibling) {
  const type = collectionType(sibling);
  const unwritable = sibling.hyperloglog ? "HyperLogLog" : COLLECTIONS[type]?.name;
  return h("div", { class: "option", "data-key": type ?? sibling.dot },
    h("input", { type: "radio", name, value: sibling.dot, id: `value-${id}`, disabled: Boolean(unwritable) }),
    h("div", {}, h("label", { for: `value-${id}` }, content(sibling)), metadata(sibling),
      unwritable ? h("p", { class: "muted" }, `This page can't keep a ${unwritable}. A Redis write keeps the newest value, and removes the others.`) : null));
}

function own(name, index, siblings) {
  const expiry = lastExpiry(siblings);
  const chosen = (event) => {
    event.currentTarget.form.querySelector(`#own-${index}`).checked = true;
  };
  return [
    h("div", { class: "option", "data-key": "own" }, h("input", { type: "radio", name, value: "own", id: `own-${index}` }),
      h("div", {}, h("label", { for: `own-${index}` }, "another value: "),
        h("textarea", { name: "own", rows: 2, "aria-label": "another value", spellcheck: "false", oninput: chosen }),
        siblings.some((sibling) => sibling.expires_at) ? h("p", { class: "muted" }, expiry ? countdown(expiry) : "never expires") : null)),
    h("div", { class: "option", "data-key": "none" }, h("input", { type: "radio", name, value: "none", id: `none-${index}` }),
      h("div", {}, h("label", { for: `none-${index}` }, "no value: delete the key"))),
  ];
}
