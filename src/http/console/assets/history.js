// The time line of the view "Cluster": the findings that have ended, and the changes of the primary.

import { h, render, s } from "./dom.js";
import * as findings from "./findings.js";
import { duration, list, nodeName, when } from "./words.js";

/** The time line starts with this many events. */
const NEWEST = 10;
/** The least width of a bar, in percent of the axis, so that a short event of a long night stays visible. */
const MIN_WIDTH = 1;

export class History {
  #cluster = null;
  #all = false;
  element = h("section", { id: "history", "aria-labelledby": "history-title" });

  /** Shows what this node of a cluster has seen, or nothing while no cluster is known. */
  update(cluster) {
    this.#cluster = cluster;
    const past = findings.history();
    if (!cluster || !past) {
      render(this.element);
      return;
    }
    const events = [...past.findings.map((ended) => endedEvent(cluster, ended)), ...past.primaries.map(primaryEvent)];
    events.sort((a, b) => b.began.localeCompare(a.began));
    render(this.element, h("h2", { id: "history-title" }, "What has happened"),
      h("p", { class: "muted" }, events.length ? "What this node has seen since its start at " : "No finding has ended since this node's start at ",
        when(cluster.self.facts.started), events.length ? ", the newest first." : "."),
      events.length ? timeLine(this.#all ? events : events.slice(0, NEWEST), past.at) : null,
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

function endedEvent(cluster, { finding, began, ended }) {
  const event = { key: `${began} ${finding.kind} ${finding.message}`, began, ended, level: finding.severity === "critical" ? "bad" : "warn" };
  const lasted = duration(Date.parse(ended) - Date.parse(began));
  const said = h("p", { class: "muted" }, "The finding was: ", h("bdi", {}, finding.message));
  if (finding.kind !== "unreachable") return { ...event, words: [h("p", {}, h("code", {}, finding.kind), ` lasted ${lasted}.`), said] };
  const conflicts = h("a", { href: "#/conflicts" }, "See the conflicts");
  return { ...event, words: [h("p", {}, h("strong", {}, `${whoWasAway(cluster, finding.nodes, began)} for ${lasted}.`), " ", conflicts), said] };
}

/** `ids` are the nodes that could not be reached. One that has started since then may have been down. */
function whoWasAway(cluster, ids, began) {
  const away = cluster.nodes.filter((node) => ids.includes(node.node));
  const names = ids.length ? list(ids.map((id) => nodeName(id))) : "A peer";
  const were = ids.length > 1 ? "were" : "was";
  if (!away.length || away.some((node) => !node.facts || node.facts.started > began)) return `${names} ${were} down or cut off`;
  const isOwnCut = cluster.nodes.every((node) => node.self !== away.includes(node));
  return isOwnCut ? `${cluster.self.name} was cut off from ${names}` : `${names} ${were} cut off`;
}

function primaryEvent({ at, node }, index) {
  const words = node === null ? "This node lost its primary." : `${nodeName(node)} became the primary.`;
  return { key: `${at} ${index}`, began: at, ended: at, level: "primary", words: h("p", {}, words) };
}

/** Draws the events, the newest first, on one axis that ends at `now`. */
function timeLine(events, now) {
  const start = events.at(-1).began;
  const spanMs = Math.max(1, Date.parse(now) - Date.parse(start));
  const percent = (iso) => ((100 - MIN_WIDTH) * (Date.parse(iso) - Date.parse(start))) / spanMs;
  const bar = ({ began, ended }) => s("svg", { "aria-hidden": "true" },
    s("rect", { x: `${percent(began)}%`, width: `${percent(ended) - percent(began) + MIN_WIDTH}%`, height: "100%" }));
  return [
    h("div", { class: "past-axis muted", "aria-hidden": "true" }, h("p", {}, when(start), h("span", {}, "now"))),
    h("ol", { class: "past" }, events.map((event) =>
      h("li", { "data-key": event.key, class: event.level }, when(event.began), bar(event), h("div", {}, event.words)))),
  ];
}
