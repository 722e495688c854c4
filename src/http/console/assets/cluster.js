// Turns the answer of GET /cluster into nodes and directed links. All functions are pure.

import { nodeName } from "./words.js";

/** A node report that is older than this is stale. */
export const FRESH_MS = 5_000;

/**
 * The cluster as this node knows it.
 *
 * A link's `state` is "up" or "cut" if its source node reports that, and "up" if messages over it arrive here.
 * Otherwise it is "unknown", and `last` is the last reported state. `as_of_ms` is the age of the node report.
 */
export function model(report) {
  const at = Date.parse(report.at);
  const nodes = report.nodes.map((node) => ({
    ...node,
    key: node.node === null ? node.address : String(node.node),
    name: nodeName(node.node, node.address),
  }));
  const self = nodes.find((node) => node.self);
  // Match by address only in this node's own links: other nodes may use other addresses.
  const find = (id, address) => nodes.find((node) => node.node !== null && node.node === id) ?? nodes.find((node) => address && node.address === address);
  for (const node of nodes) {
    // A report from before the link was cut is stale, however recent it is.
    const cut = self.facts.links.find((link) => find(link.to, link.address) === node)?.away_since;
    node.cut_at = cut ? Date.parse(cut) : -Infinity;
    node.fresh = node.facts !== null && node.age_ms <= FRESH_MS && at - node.age_ms > node.cut_at;
  }
  const links = [];
  for (const from of nodes) {
    for (const to of nodes) {
      if (from !== to) links.push(link(from, to, self, at, find));
    }
  }
  return { ...report, at, nodes, self, links, link: (from, to) => links.find((link) => link.from === from && link.to === to) };
}

function link(from, to, self, at, find) {
  const reported = (node, target) =>
    node.facts?.links.find((link) => find(link.to, node.self ? link.address : null) === target);
  const its = reported(from, to);
  const base = { from, to, key: `${from.key}>${to.key}`, reported: its, as_of_ms: from.age_ms };
  if (from.fresh && its) return { ...base, state: its.away_since ? "cut" : "up", since: its.away_since };
  // The source node has no fresh report, but its messages may still arrive here.
  const heard = to === self ? reported(self, from)?.heard : null;
  const heardAt = heard ? Date.parse(heard) : -Infinity;
  if (at - heardAt <= FRESH_MS && heardAt > from.cut_at) return { ...base, state: "up", inferred: true };
  return { ...base, state: "unknown", last: its ? (its.away_since ? "cut" : "up") : null, heard };
}

/** Whether this node can't reach `node`. */
export const isUnreachable = (cluster, node) => cluster.link(cluster.self, node)?.state === "cut";

/** Pairs of nodes with both their links, each pair once. */
export function pairs(cluster) {
  const found = [];
  cluster.nodes.forEach((a, index) => {
    for (const b of cluster.nodes.slice(index + 1)) {
      const there = cluster.link(a, b);
      const back = cluster.link(b, a);
      found.push({ a, b, there, back, state: together(there.state, back.state) });
    }
  });
  return found;
}

function together(there, back) {
  const states = [there, back];
  if (states.includes("cut")) return states.includes("up") ? "one-way" : "cut";
  if (states.includes("up")) return "up";
  return "unknown";
}

/** Returns the milliseconds from `iso` to the time of the answer, by this node's clock. */
export function since(cluster, iso) {
  return cluster.at - Date.parse(iso);
}
