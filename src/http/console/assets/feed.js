// The view "Feed": writes as they become visible on this node.

import * as api from "./api.js";
import { h, keyLink, render, writeLink } from "./dom.js";
import { Stream } from "./live.js";
import { collectionType, content } from "./values.js";
import { count, when, writer } from "./words.js";

/** How many changes the feed keeps. It drops the oldest first. */
const MAX_CHANGES = 200;
/** How many earlier writes an empty feed begins with. */
const EARLIER_WRITES = 20;
/** How many entries of one write the feed shows. */
const MAX_ENTRIES = 20;
/** The minimum time between two redraws. */
const DRAW_MS = 250;
const STOPPING = "This node is stopping.";
const WITHDRAWN = "The token no longer allows this feed.";
/** The statuses for a cursor that is too old or belongs to another node. */
const GONE = [400, 410];

export class Feed {
  #changes = [];
  #total = 0;
  #cursor = null;
  #prefix = "";
  #paused = false;
  #timer = null;
  #note = "";
  /** Why the stream was refused. */
  #refused = null;
  #up = false;
  #stream;
  #input = h("input", { id: "feed-prefix", type: "text", autocomplete: "off", spellcheck: "false" });
  #pause = h("button", { type: "button" }, "Pause");
  #state = h("p", { class: "muted", role: "status" });
  #list = h("ol", { class: "feed", "aria-label": "Writes, the newest first" });

  constructor() {
    const filter = (event) => {
      event.preventDefault();
      this.#prefix = this.#input.value;
      this.#begin();
    };
    this.#pause.onclick = () => this.#toggle();
    this.element = h("div", { class: "view" }, h("h1", { tabindex: -1 }, "Feed"),
      h("p", { class: "lead" }, "The latest writes, as they become visible on this node: its own, and those that arrive from others."),
      h("form", { class: "line", onsubmit: filter }, h("label", { for: "feed-prefix" }, "Only keys that begin with"), this.#input,
        h("button", { type: "submit" }, "Show"), this.#pause),
      this.#state, this.#list);
    this.#stream = new Stream({
      url: () => api.watchPath({ prefix: this.#prefix, after: this.#cursor, collections: "count", latest: this.#total ? null : EARLIER_WRITES }),
      // The node sends an event at least every 15 s.
      quiet_ms: 40_000,
      events: {
        start: (_, cursor) => this.#at(cursor, [STOPPING, WITHDRAWN].includes(this.#note) ? "" : this.#note),
        change: (change, cursor) => this.#add(change, cursor),
        cursor: (_, cursor) => this.#at(cursor, this.#note),
        reset: () => {
          this.#cursor = null;
          this.#note = "This node received a state transfer. The feed omits those changes and continues with new writes.";
        },
        closed: ({ reason }) => {
          if (reason === "too-slow") this.#note = "This page was too slow; the feed resumes where it stopped.";
          else this.#note = reason === "token-withdrawn" ? WITHDRAWN : STOPPING;
        },
      },
      up: () => {
        this.#up = true;
        this.#refused = null;
      },
      down: (error) => this.#down(error),
    });
  }

  show() {
    if (!this.#paused) this.#stream.open();
    this.#draw();
  }

  hide() {
    this.#stream.close();
    this.#up = false;
  }

  update() {}

  #begin() {
    Object.assign(this.#list, { scrollTop: 0 });
    this.#changes = [];
    this.#total = 0;
    this.#cursor = null;
    this.#note = "";
    this.#refused = null;
    this.#up = false;
    if (!this.#paused) this.#stream.reopen();
    this.#draw();
  }

  #toggle() {
    this.#paused = !this.#paused;
    this.#pause.textContent = this.#paused ? "Resume" : "Pause";
    if (this.#paused) this.hide();
    else this.#stream.open();
    this.#draw();
  }

  #at(cursor, note) {
    if (cursor) this.#cursor = cursor;
    this.#note = note;
    this.#later();
  }

  #add(change, cursor) {
    this.#changes.unshift(change);
    this.#changes.length = Math.min(this.#changes.length, MAX_CHANGES);
    this.#total += 1;
    this.#at(cursor, "");
  }

  #down(error) {
    this.#up = false;
    this.#refused = error.status ? error : null;
    // A retry with this cursor would fail again.
    if (this.#cursor !== null && GONE.includes(error.status)) {
      this.#cursor = null;
      this.#refused = null;
      this.#note = "The missed writes are too old to be shown. The feed continues with new writes.";
    }
    this.#later();
  }

  #later() {
    this.#timer ??= setTimeout(() => {
      this.#timer = null;
      this.#draw();
    }, DRAW_MS);
  }

  #draw() {
    const state = this.#paused
      ? "Paused. New writes appear when you resume."
      : this.#refused ? this.#refused.message
      : !this.#up ? "Connecting to the feed."
      : this.#total ? `${count(this.#total, "write")} in the feed${this.#total > MAX_CHANGES ? `, the last ${MAX_CHANGES} are shown` : ""}.` : "Nothing yet. Writes appear here as they come.";
    this.#state.className = this.#refused && !this.#paused ? "problem" : "muted";
    render(this.#state, [this.#note, state].filter(Boolean).join(" "));
    render(this.#list, this.#changes.map(item));
  }
}

function item({ dot, node, written_at, entries }) {
  const shown = entries.slice(0, MAX_ENTRIES);
  return h("li", { "data-key": dot }, h("p", { class: "muted" }, when(written_at, { millis: true }), " ", writer(node), ", ", writeLink(dot)),
    shown.map(entry),
    entries.length > MAX_ENTRIES ? h("p", { class: "muted" }, `and ${count(entries.length - MAX_ENTRIES, "more key")}`) : null);
}

/** Shows an expiry without a countdown, because the feed does not learn of touches. */
function entry(change) {
  const { key, value, base64, expires_at, counter, replaces } = change;
  return h("p", { class: "entry" }, keyLink(key), value === null && !base64 && !change.count ? h("i", { class: "muted" }, " deleted") : [" = ", content(change)],
    expires_at ? h("small", { class: "muted" }, " set to expire at ", when(expires_at)) : null,
    replaces.length > 1 && !counter && !collectionType(change) ? h("small", { class: "muted" }, ` replaces ${count(replaces.length, "value")}`) : null);
}
