// Plots each node's requests per second since the page was opened.

import { h, s } from "./dom.js";
import { duration, list, rate } from "./words.js";

/** The time axis grows in these steps. */
const STEP_MS = 60_000;
/** A line joins points that are at most this far apart. A hidden page gets no reports. */
const JOINED_MS = 6_000;
/** The style sheet has this many colours for lines. */
const COLOURS = 6;

export function throughput(cluster, rates) {
  const { history } = rates;
  const spanMs = STEP_MS * Math.max(1, Math.ceil((cluster.at - history[0].at) / STEP_MS));
  const top = roundUp(Math.max(1, ...history.map((point) => Math.max(...point.rates.values()))));
  const x = (at) => (100 - (100 * (cluster.at - at)) / spanMs).toFixed(2);
  const y = (perSecond) => (100 - (100 * perSecond) / top).toFixed(2);
  const colour = (index) => `series-${index % COLOURS}`;
  const current = (node) => rate(rates.of(node));
  const labels = (axis, texts) => h("div", { class: `${axis} muted`, "aria-hidden": "true" }, texts.map((text) => h("span", {}, text)));
  const summary = `Requests per second: ${list(cluster.nodes.map((node) => `${node.name} ${current(node)}`), Infinity)}.`;
  return [
    h("div", { class: "chart" }, labels("y-axis", [top, top / 2, 0].map(rate)),
      s("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none", role: "img", "aria-label": summary },
        s("path", { class: "grid", d: "M0 0H100M0 50H100M0 100H100" }),
        cluster.nodes.map((node, index) => s("g", { "data-key": node.key, class: colour(index) }, curve(segments(history, node), x, y)))),
      labels("x-axis", [`${duration(spanMs)} ago`, `${duration(spanMs / 2)} ago`, "now"])),
    h("p", { class: "legend" }, cluster.nodes.map((node, index) =>
      h("span", { class: `key ${colour(index)}` }, `${node.name} `, h("b", {}, current(node))))),
  ];
}

/** Returns the next round number, whose half is round, too. */
function roundUp(amount) {
  const unit = 10 ** Math.floor(Math.log10(amount));
  return unit * [1, 2, 3, 4, 6, 8, 10].find((factor) => factor * unit >= amount);
}

/** Splits a node's rates wherever they are unknown. */
function segments(history, node) {
  const found = [[]];
  for (const { at, rates } of history) {
    const perSecond = rates.get(node.key) ?? null;
    if (perSecond === null || at - found.at(-1).at(-1)?.at > JOINED_MS) found.push([]);
    if (perSecond !== null) found.at(-1).push({ at, perSecond });
  }
  return found.filter((points) => points.length > 1);
}

function curve(parts, x, y) {
  const line = (points) => `M${points.map(({ at, perSecond }) => `${x(at)} ${y(perSecond)}`).join("L")}`;
  const area = (points) => `${line(points)}V100H${x(points[0].at)}z`;
  return [s("path", { class: "area", d: parts.map(area).join("") }), s("path", { class: "curve", d: parts.map(line).join("") })];
}
