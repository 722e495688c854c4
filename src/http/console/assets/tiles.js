// The summary tiles at the top of the view "Cluster".

import { isUnreachable } from "./cluster.js";
import { h, NOTHING } from "./dom.js";
import * as findings from "./findings.js";
import { bytes, count, list, plain, rate, span } from "./words.js";

export function tiles(cluster, rates) {
  const { keys, disk_bytes } = cluster.self.facts;
  const all = {
    "Nodes reachable": reachable(cluster),
    "Requests per second": requests(cluster, rates),
    Keys: { value: plain(keys), note: `${bytes(disk_bytes)} on disk` },
    "Waiting writes": backlog(cluster),
    "Replication p99": latency(cluster),
    Conflicts: conflicts(),
  };
  return Object.entries(all).map(([label, { value, note, level = "" }]) =>
    h("div", { class: `tile ${level}`, "data-key": label }, h("dt", {}, label), h("dd", { class: "figure" }, value), h("dd", { class: "muted" }, note)));
}

const ownLinks = (cluster) => cluster.links.filter((link) => link.from.self && link.reported);
const largest = (links, measure) => links.filter(measure).sort((a, b) => measure(b) - measure(a))[0];

function reachable(cluster) {
  const lost = cluster.nodes.filter((node) => isUnreachable(cluster, node)).map((node) => node.name);
  const value = `${cluster.nodes.length - lost.length} of ${cluster.nodes.length}`;
  return lost.length ? { value, note: `${list(lost, 2)} unreachable`, level: "bad" } : { value, note: `from ${cluster.self.name}` };
}

function requests(cluster, rates) {
  const known = cluster.nodes.map((node) => rates.of(node)).filter((perSecond) => perSecond !== null);
  if (!known.length) return { value: NOTHING, note: "measuring" };
  return { value: rate(known.reduce((sum, perSecond) => sum + perSecond)), note: `on ${count(known.length, "node")}` };
}

/** Shows the longest backlog and not a sum, because several peers usually lack the same writes. */
function backlog(cluster) {
  const link = largest(ownLinks(cluster), ({ reported }) => reported.ops_to_ship);
  if (!link) return { value: "0", note: "no backlog" };
  const { ops_to_ship, bytes_to_ship } = link.reported;
  return { value: plain(ops_to_ship), note: `${bytes(bytes_to_ship)} for ${link.to.name}`, level: link.state === "cut" ? "warn" : "" };
}

function latency(cluster) {
  const link = largest(ownLinks(cluster), ({ state, reported }) => state === "up" && reported.latency_ms?.p99);
  return link ? { value: span(link.reported.latency_ms.p99), note: `to ${link.to.name}` } : { value: NOTHING, note: "no recent writes" };
}

function conflicts() {
  if (!findings.areKnown()) return { value: NOTHING, note: "unknown" };
  const keys = findings.conflictCount();
  return keys ? { value: plain(keys), note: h("a", { href: "#/conflicts" }, "Resolve"), level: "warn" } : { value: "0", note: "none to resolve" };
}
