// The timeline of the view "Cluster": the ongoing and the past findings, and the changes of the primary.

import { h, panel, panelTitle, render, s } from "./dom.js";
import * as findings from "./findings.js";
import { duration, list, nodeName, span, when } from "./words.js";

/** The timeline starts with this many events. */
const NEWEST = 10;
/** The least width of a bar, in percent of the axis, so that a short event of a long night stays visible. */
const MIN_WIDTH = 1;

export class History {
  #cluster = null;
  #all = false;
  element = panel("history");

  /** Shows what this node of a cluster has seen, or nothing while no cluster is known. */
  update(cluster) {
    this.#cluster = cluster;
    const past = findings.history();
    if (!cluster || !past) {
      render(this.element);
      return;
    }
    const ended = [...past.findings.map((entry, index) => findingEvent(cluster, entry, index)), ...past.primaries.map(primaryEvent)];
    const ongoing = past.ongoing.map((entry, index) => findingEvent(cluster, { ...entry, ended: past.at, isOngoing: true }, index));
    const events = [ongoing, ended].flatMap((group) => group.sort((a, b) => b.began.localeCompare(a.began)));
    const note = [events.length ? "Events" : "No events", ` since ${cluster.self.name} started at `, when(cluster.self.facts.started)];
    render(this.element, panelTitle("history", "Timeline", note),
      events.length ? timeline(this.#all ? events : events.slice(0, NEWEST), past.at) : null,
      events.length > NEWEST ? h("p", {}, this.#toggle(events.length)) : null);
  }

  #toggle(count) {
    const toggle = () => {
      this.#all = !this.#all;
      this.update(this.#cluster);
    };
    return h("button", { type: "button", onclick: toggle, "aria-expanded": String(this.#all) }, this.#all ? "Show fewer" : `Show all ${count} events`);
  }
}

function findingEvent(cluster, { finding, began, ended, isOngoing = false }, index) {
  const lastedMs = Math.max(1, Date.parse(ended) - Date.parse(began));
  const lasted = lastedMs < 1_000 ? span(lastedMs) : duration(lastedMs);
  const isPartition = finding.kind === "unreachable";
  const headline = isPartition ? h("strong", {}, `${whoWasUnreachable(cluster, finding.nodes, isOngoing)} for ${lasted}.`)
    : [h("code", {}, finding.kind), ` ${isOngoing ? "has lasted" : "lasted"} ${lasted}.`];
  const suffix = isOngoing ? h("span", { class: `badge ${findings.levelOf(finding)}` }, "ongoing")
    : isPartition && findings.conflictCount() ? h("a", { href: "#/conflicts" }, "See the conflicts") : null;
  return {
    key: `${began} ${finding.kind} ${isOngoing} ${index}`,
    began,
    ended,
    level: `${findings.levelOf(finding)} ${isOngoing ? "ongoing" : "ended"}`,
    words: [h("p", {}, headline, " ", suffix), h("p", { class: "muted" }, isOngoing ? null : "Reported as: ", findings.message(finding))],
  };
}

/** If all of several peers are unreachable, this node is the one that is partitioned. */
function whoWasUnreachable(cluster, ids, isOngoing) {
  const verb = (subjects) => (isOngoing ? (subjects > 1 ? "have been" : "has been") : subjects > 1 ? "were" : "was");
  const names = ids.length ? list(ids.map((id) => nodeName(id))) : "A peer";
  const isPartitioned = ids.length > 1 && cluster.nodes.every((node) => node.self !== ids.includes(node.node));
  return isPartitioned ? `${cluster.self.name} ${verb(1)} partitioned from ${names}` : `${names} ${verb(ids.length)} unreachable`;
}

function primaryEvent({ at, node }, index) {
  const words = node === null ? "This node lost its primary." : `${nodeName(node)} became the primary.`;
  return { key: `${at} ${index}`, began: at, ended: at, level: "primary", words: h("p", {}, words) };
}

/** Draws the events on one axis that ends at `now`. */
function timeline(events, now) {
  const start = events.map((event) => event.began).sort()[0];
  const spanMs = Math.max(1, Date.parse(now) - Date.parse(start));
  const percent = (iso) => ((100 - MIN_WIDTH) * (Date.parse(iso) - Date.parse(start))) / spanMs;
  const bar = ({ began, ended }) => s("svg", { "aria-hidden": "true" },
    s("rect", { x: `${percent(began)}%`, width: `${percent(ended) - percent(began) + MIN_WIDTH}%`, height: "100%", rx: 3 }));
  return [
    h("div", { class: "past-axis muted", "aria-hidden": "true" }, h("p", {}, when(start), h("span", {}, "now"))),
    h("ol", { class: "past" }, events.map((event) =>
      h("li", { "data-key": event.key, class: event.level }, when(event.began), bar(event), h("div", {}, event.words)))),
  ];
}
