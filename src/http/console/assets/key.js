// The pane of the view "Keys" that shows one key, and sets it, deletes it or changes its expiry.

import * as api from "./api.js";
import { downloadButton } from "./bytes.js";
import { describe, needsMajority, unorderedWriteNotice } from "./databases.js";
import { h, keyLink, keyName, loading, problem, render, writeLink } from "./dom.js";
import { Elements } from "./elements.js";
import { Groups } from "./groups.js";
import { databaseOf } from "./names.js";
import { collectionType, confirmation, confirmations, content, countdown, estimated, isEditable, lastExpiry, metadata, ttlUntil, version, withExpiries } from "./values.js";
import { bytes, count } from "./words.js";

/** The units of a time to live, in seconds. */
const UNITS = { seconds: 1, minutes: 60, hours: 3_600, days: 86_400 };

export class KeyPane {
  #announce;
  #list;
  #cluster = null;
  #key = null;
  #held = null;
  /** The kind of the key's database, or null while it is unknown. */
  #kind = null;
  /** The row of a list of keys that belongs to `#held`, or null if it is unknown. */
  #row = null;
  /** The pages of the key's collections, by type. */
  #elements = new Map();
  #groups = null;
  /** The size of the value that is loading, or null while it is unknown. */
  #loadingBytes = null;
  #error = null;
  /** The errors of the last write and of the last change of the expiry. A successful read does not clear them. */
  #writeError = null;
  #touchError = null;
  /** Counts the reads, and names the last one that was shown. An answer to an earlier one is outdated. */
  #readCount = 0;
  #shownRead = 0;
  #changed = false;
  #confirming = false;
  #field = h("textarea", { id: "key-value", rows: 3, spellcheck: "false" });
  element = h("div", { class: "one" });

  /** The pane calls `list.read(key, row)` with each row of the list that it reads, and `list.saved(key)` after a save. */
  constructor(announce, list) {
    this.#announce = announce;
    this.#list = list;
  }

  /** Shows a key, or none if `key` is null. */
  show(key) {
    if (key !== this.#key) {
      this.#key = key;
      this.#field.value = "";
      this.#held = null;
      this.#loadingBytes = null;
      this.#kind = null;
      this.#elements.clear();
      this.#groups = null;
      this.#error = null;
      this.#writeError = null;
      this.#touchError = null;
      this.#changed = false;
      this.#confirming = false;
    }
    if (key !== null) this.#read();
    this.#draw();
  }

  /** Takes the last report of the cluster, which says whether writes require a quorum. */
  setCluster(cluster) {
    const isNew = cluster && cluster.self.facts.ordered.majority !== Boolean(this.#cluster?.self.facts.ordered.majority);
    this.#cluster = cluster ?? this.#cluster;
    if (isNew) this.#draw();
  }

  /** Reads the key again, unless the user is confirming its deletion. */
  refresh() {
    if (this.#key !== null && !this.#confirming) this.#read();
  }

  async #read() {
    const key = this.#key;
    if (key === "") {
      this.#error = new Error("A key must not be empty.");
      this.#draw();
      return;
    }
    const readCount = ++this.#readCount;
    try {
      const [held, listed] = await Promise.all([api.read(key), this.#readRow(key)]);
      if (key !== this.#key || readCount < this.#shownRead) return;
      this.#shownRead = readCount;
      if (listed) {
        this.#kind = listed.kind;
        this.#list.read(key, listed.row);
      }
      // If the user has edited the value, report the change but keep the old context: a save must not replace unseen values.
      const first = this.#held === null;
      this.#changed = !first && this.#field.value !== this.#shownValue() && version(held.siblings) !== version(this.#held.siblings);
      if (this.#changed) this.#held.siblings = withExpiries(this.#held.siblings, held.siblings);
      else {
        const untouched = first || this.#field.value === this.#shownValue();
        this.#held = held;
        this.#row = listed?.row ?? null;
        if (untouched) this.#field.value = this.#shownValue();
      }
      this.#error = null;
      if (!this.#changed) this.#loadElements();
    } catch (error) {
      if (key !== this.#key) return;
      this.#error = error;
    }
    this.#draw();
  }

  /** Reads the key's row, which arrives before a large value and has its size. Returns null if the key is too long for a URL. */
  async #readRow(key) {
    const listed = await api.listed(key).catch(() => null);
    if (key === this.#key && this.#held === null) {
      this.#loadingBytes = listed?.row?.bytes ?? null;
      this.#draw();
    }
    return listed;
  }

  #loadElements() {
    const types = this.#held.siblings.map(collectionType).filter(Boolean);
    const elementsOf = (type) => this.#elements.get(type) ?? new Elements(this.#key, type, () => this.#draw());
    this.#elements = new Map(types.map((type) => [type, elementsOf(type)]));
    for (const elements of this.#elements.values()) elements.load();
    this.#groups = types.includes("stream") ? (this.#groups ?? new Groups(this.#key, () => this.#draw())) : null;
    this.#groups?.load();
  }

  /** Returns the text that the field starts with. */
  #shownValue() {
    const first = this.#held?.siblings[0];
    return first && isEditable(first) ? first.value : "";
  }

  #draw() {
    const [key, held] = [this.#key, this.#held];
    if (key === null) {
      render(this.element, h("p", { class: "muted" }, "Choose a key to see what it holds."));
      return;
    }
    const save = (event) => {
      event.preventDefault();
      // The field starts empty for a value that it can't edit, so a save without an edit would erase that.
      if (held.siblings.length && !isEditable(held.siblings[0]) && this.#field.value === "") {
        this.#writeError = new Error("Nothing was saved. Type the text that replaces the value, or delete the key.");
        this.#draw();
      } else this.#write(this.#field.value, lastExpiry(held.siblings));
    };
    render(this.element, h("h2", { "data-key": `title ${key}`, tabindex: -1 }, keyName(key)),
      ["cache", "sessions"].includes(this.#kind) ? h("p", { class: "muted", "data-key": "kind" }, describe(databaseOf(key), this.#kind)) : null,
      this.#error ? problem(this.#error) : held ? null : loading(`Loading the value${this.#loadingBytes ? ` (${bytes(this.#loadingBytes)})` : ""}…`),
      held ? h("div", { "data-key": "values" }, this.#values(held), this.#groups?.view()) : null,
      held && needsMajority(this.#cluster, databaseOf(key)) ? unorderedWriteNotice(databaseOf(key)) : null,
      held?.siblings.length ? this.#expiryForm() : null,
      this.#changed ? h("p", { class: "notice", role: "status" }, "The key has changed. Saving replaces only what you see here. ",
        h("button", { type: "button", onclick: () => this.#renew() }, "Show what it holds now")) : null,
      held ? h("form", { "data-key": "editor", onsubmit: save },
        h("h3", {}, h("label", { for: "key-value" }, held.siblings.length ? "New value" : "Value")), this.#mounted(),
        consequences(held),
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
    return [held.siblings.length > 1 ? this.#several(held.siblings) : null, held.siblings.map((sibling) => {
      const type = collectionType(sibling);
      return h("div", { class: "held", "data-key": type ?? sibling.dot }, this.#elements.get(type)?.view() ?? content(sibling, { open: true }), metadata(sibling),
        isUneditableString(sibling) ? downloadButton(sibling) : null);
    })];
  }

  /** Explains why the key has several values. Only a conflict that needs a choice is a warning. */
  #several(siblings) {
    const { needsChoice = true, estimate } = this.#row ?? {};
    const say = (style, outcome) => h("p", { class: `several ${style}` }, `It has ${count(siblings.length, "value")} from concurrent writes. ${outcome}`);
    if (siblings.every((sibling) => sibling.hyperloglog)) {
      return say("muted", `Redis clients see their union${estimate === undefined ? "" : `, of ${estimated(estimate)}`}.`);
    }
    if (this.#kind === "cache") return say("muted", "In a cache, that needs no choice.");
    return needsChoice ? say("notice", "Saving replaces all of them.") : say("muted", "They are equal, so they need no choice.");
  }

  #expiryForm() {
    const { siblings } = this.#held;
    const expiry = lastExpiry(siblings);
    const submitted = (event) => {
      event.preventDefault();
      const { amount, unit } = event.currentTarget.elements;
      this.#touch(amount.valueAsNumber * UNITS[unit.value]);
    };
    return h("form", { class: "expiry", "data-key": `expiry ${this.#key}`, onsubmit: submitted }, h("h3", {}, "Expiry"),
      h("p", { class: "line" }, h("span", {}, "The key ", expiry ? countdown(expiry) : "never expires", "."),
        siblings.some(({ expires_at }) => expires_at) ? h("button", { type: "button", onclick: () => this.#touch(null) }, "Remove the expiry") : null),
      h("p", { class: "line" }, h("label", { for: "key-ttl" }, "Expire in"),
        h("input", { id: "key-ttl", name: "amount", type: "number", min: 1, step: "any", required: true }),
        h("select", { name: "unit", "aria-label": "Unit" }, Object.keys(UNITS).map((unit) => h("option", { selected: unit === "hours" }, unit))),
        h("button", { type: "submit" }, "Set the expiry")),
      this.#touchError ? problem(this.#touchError) : null);
  }

  /** Changes only the expiry, so it can't undo a write that the page has not shown. `ttl` is in seconds, or null for none. */
  async #touch(ttl) {
    const key = this.#key;
    let error = null;
    try {
      const { dot, missing } = await api.touch(key, ttl);
      this.#announce(missing.length ? [keyLink(key), " has no value any more, so nothing was changed."]
        : [ttl === null ? "Removed" : "Changed", " the expiry of ", keyLink(key), " by the write ", writeLink(dot), ", which goes to all nodes."]);
    } catch (caught) {
      error = caught;
    }
    if (key !== this.#key) return;
    this.#touchError = error;
    await this.#read();
    // The button that removes the expiry is gone.
    if (ttl === null && !error) this.element.querySelector(".expiry [type=submit]")?.focus();
  }

  /** Returns the delete button or its confirmation. "Keep" gets the focus, so a double key press deletes nothing. */
  #deletion() {
    if (!this.#held.siblings.length) return null;
    const ask = (confirming) => () => {
      this.#confirming = confirming;
      this.#draw();
      this.element.querySelector(confirming ? "[data-key=keep]" : "[data-key=delete]").focus();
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
    this.#draw();
  }

  async #write(value, expiry) {
    const key = this.#key;
    this.#writeError = null;
    try {
      const written = await api.write(key, { value, ttl: ttlUntil(expiry) }, this.#held.context);
      this.#announce([value === null ? "Deleted " : "Saved ", keyLink(key), " by the write ", writeLink(written.dot), ", which goes to all nodes."]);
      if (value !== null) this.#list.saved(key);
      // Another key may have been chosen meanwhile.
      if (key !== this.#key) return;
      this.#confirming = false;
      this.#held = null;
      this.#changed = false;
      await this.#read();
      if (value === null) this.element.querySelector("h2").focus();
    } catch (error) {
      if (key !== this.#key) return;
      this.#writeError = error;
      this.#draw();
    }
  }
}

const isUneditableString = (sibling) => !isEditable(sibling) && !sibling.hyperloglog && !collectionType(sibling);

/** Says what a save does besides changing text. */
function consequences({ siblings }) {
  const notice = (...words) => h("p", { class: "notice" }, words);
  const expiry = lastExpiry(siblings);
  return [
    siblings.some(isUneditableString)
      ? notice("This page can't edit bytes, control characters or carriage returns. Saving replaces the value with the text that you type.") : null,
    expiry ? notice("Saving keeps the expiry: ", countdown(expiry), ".")
      : siblings.some(({ expires_at }) => expires_at) ? notice("One of the values never expires, so the saved value won't either.") : null,
  ];
}
