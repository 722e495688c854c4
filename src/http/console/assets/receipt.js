// The view "Follow a write": shows when a write was accepted, when it reached each node, and why a node lacks it.

import * as api from "./api.js";
import { h, keyLink, loading, ORDERED, problem, render, writeLink } from "./dom.js";
import { count, duration, nodeName, span, when, withNodeNames } from "./words.js";

/** The minimum time between two requests for the receipt, while a node lacks the write. */
const POLL_MS = 900;
/** A node report up to this age counts as current. */
const FRESH_MS = 5_000;

export class Receipt {
  #dot = null;
  #shown = false;
  #cluster = null;
  #answer = null;
  #error = null;
  #requestedAt = 0;
  #loading = false;
  #input = h("input", { id: "dot", type: "text", autocomplete: "off", spellcheck: "false", size: 32, required: true });
  #body = h("div");

  constructor() {
    const submitted = (event) => {
      event.preventDefault();
      location.hash = `#/write/${encodeURIComponent(this.#input.value.trim())}`;
    };
    this.element = h("div", { class: "view" }, h("h1", { tabindex: -1 }, "Follow a write"),
      h("form", { class: "line", onsubmit: submitted }, h("label", { for: "dot" }, "Its dot"), this.#input, h("button", { type: "submit" }, "Show")),
      this.#body);
  }

  show({ dot = null } = {}) {
    this.#shown = true;
    if (dot !== this.#dot) {
      this.#answer = null;
      this.#error = null;
    }
    this.#dot = dot;
    this.#input.value = dot ?? "";
    if (dot !== null) this.#load();
    this.#draw();
  }

  hide() {
    this.#shown = false;
  }

  /** Reloads the receipt while a node lacks the write. `cluster` is null if the status is not available. */
  update(cluster) {
    this.#cluster = cluster;
    const everywhere = this.#answer?.nodes.every((node) => node.has);
    // A refusal is final, unless some nodes were unreachable.
    const refused = this.#error?.status && !this.#error.problem.not_asked?.length;
    const due = performance.now() - this.#requestedAt > POLL_MS;
    if (this.#shown && this.#dot !== null && !everywhere && due && !refused) this.#load();
    if (this.#shown) this.#draw();
  }

  async #load() {
    if (this.#loading) return;
    const dot = this.#dot;
    this.#loading = true;
    this.#requestedAt = performance.now();
    let [answer, error] = [null, null];
    try {
      answer = await api.receipt(dot);
    } catch (caught) {
      error = caught;
    }
    this.#loading = false;
    if (dot !== this.#dot) return this.#load();
    this.#answer = answer ?? this.#answer;
    this.#error = error;
    this.#draw();
  }

  #draw() {
    const answer = this.#answer;
    if (this.#dot === null) {
      render(this.#body, h("p", { class: "lead" }, "Enter the dot of a write, which is its id, to see which nodes have it. You find the dot in the feed and beside each value."));
      return;
    }
    if (!answer) {
      render(this.#body, this.#error ? problem(this.#error) : loading());
      return;
    }
    render(this.#body, this.#error ? problem(this.#error) : null, this.#summary(answer), timeline(answer, this.#cluster?.at ?? Date.now()),
      h("p", { class: "muted" }, "Each time comes from that node's own clock, so small differences can be clock skew."));
  }

  #summary(answer) {
    const have = answer.nodes.filter((node) => node.has).length;
    const all = answer.nodes.length;
    const isOrdered = answer.node === ORDERED;
    const verdict = have === all ? (all === 1 ? "It is on this node, the only one." : `All ${all} nodes have it.`) : `${have} of ${all} nodes are known to have it.`;
    return [
      h("p", { class: `verdict-line ${have === all ? "good" : "warn"}` }, verdict),
      h("dl", { class: "facts" },
        h("dt", {}, isOrdered ? "ordered by" : "written on"),
        h("dd", {}, h("b", {}, isOrdered ? "the primary" : nodeName(answer.node)), " at ", when(answer.written_at, { millis: true })),
        h("dt", {}, answer.keys.length === 1 && !answer.keys_left_out ? "key" : "keys"),
        h("dd", {}, answer.keys.length ? answer.keys.map((key, index) => [index ? ", " : "", keyLink(key)]) : answer.written_at ? "none" : "no longer known here",
          answer.keys_left_out ? ` and ${count(answer.keys_left_out, "more key")}` : ""),
        answer.messages ? [h("dt", {}, "publishes"), h("dd", {}, count(answer.messages, "message"))] : null,
        h("dt", {}, "trace"), h("dd", {}, this.#trace(answer.trace_id)),
        h("dt", {}, "dot"), h("dd", {}, h("code", {}, answer.dot))),
    ];
  }

  #trace(id) {
    if (!id) return "this write was not traced";
    const template = this.#cluster?.traces_url;
    // Only http and https URLs become links.
    if (!template || !/^https?:\/\//.test(template)) return h("code", {}, id);
    return h("a", { href: template.replaceAll("{trace_id}", encodeURIComponent(id)), target: "_blank", rel: "noopener noreferrer" }, "see its trace");
  }
}

/** Returns one row per node. Its bar runs from the write to its arrival there, or to the present if it has not arrived. */
function timeline(answer, now) {
  const start = Date.parse(answer.written_at ?? answer.nodes.map((node) => node.visible_at).filter(Boolean).sort()[0] ?? now);
  const arrivals = answer.nodes.map((node) => (node.visible_at ? Date.parse(node.visible_at) - start : 0));
  const missing = answer.nodes.some((node) => node.has !== true);
  const longest = Math.max(1, ...arrivals, missing ? now - start : 0);
  const end = missing ? ["now, ", duration(longest), " later"] : [span(longest), " later"];
  return [
    h("div", { class: "axis muted", "aria-hidden": "true" }, h("p", {}, h("span", {}, "written"), h("span", {}, end))),
    h("ol", { class: "timeline", "aria-label": "Its replication to each node" }, answer.nodes.map((node, index) => row(node, index, arrivals[index], longest, answer, now))),
  ];
}

function row(node, index, took, longest, answer, now) {
  const name = nodeName(node.node, node.address);
  const state = node.has === true ? "has" : node.has === false ? "lacks" : "unknown";
  const share = node.has === true ? Math.max(0, took) / longest : 1;
  return h("li", { "data-key": node.node ?? node.address ?? index, class: state },
    h("b", {}, name),
    h("progress", { class: state, max: 1000, value: Math.round(1000 * share), "aria-hidden": "true" }),
    h("div", {}, node.has === true ? arrived(node, took, answer) : lacks(node, name, now)));
}

function arrived(node, took, answer) {
  const writer = node.node === answer.node;
  if (!node.visible_at) return [h("span", { class: "state up" }, "has it"), "; the time of arrival is no longer known."];
  const after = writer || took < 0 ? "" : `, ${span(took)} after it was written`;
  return [h("span", { class: "state up" }, writer ? "accepted it" : "has it"), writer ? " at " : " since ", when(node.visible_at, { millis: true }), after, "."];
}

function lacks(node, name, now) {
  const by = node.blocked_by;
  const state = node.has === false ? h("span", { class: "state cut" }, "lacks it") : h("span", { class: "state unknown" }, "unknown");
  const age = node.as_of ? now - Date.parse(node.as_of) : 0;
  const asOf = age > FRESH_MS ? [" (as of ", duration(age), " ago)"] : "";
  if (!by) return [state, asOf, "."];
  const since = by.since ? [" since ", when(by.since), ` (${duration(now - Date.parse(by.since))})`] : "";
  const before = by.ops_before ? ` ${count(by.ops_before, "write")} ${by.ops_before === 1 ? "goes" : "go"} before it.` : "";
  const reason = {
    away: [`: ${name} is unreachable`, since, ". The write will be sent when the node is back.", before],
    behind: [": it is on its way.", before],
    waits: [": it arrived there, and waits for its dependencies: ", by.waits_for.map((dot, index) => [index ? ", " : "", writeLink(dot)]), "."],
    unknown: [": ", name, " has not reported", since, "."],
  }[by.kind] ?? "";
  // For the other kinds, `reason` already contains the detail.
  const detail = ["away", "unknown"].includes(by.kind) ? by.detail : "";
  return [state, asOf, reason, detail ? h("details", { class: "muted" }, h("summary", {}, "Detail"), withNodeNames(detail)) : null];
}
