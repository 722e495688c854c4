// Adds what the node reports say to a finding about replication: which writes wait, and which ways still work.

import { FRESH_MS, since } from "./cluster.js";
import { h } from "./dom.js";
import { bytes, count, list, progress, when } from "./words.js";

const STORIES = { unreachable, "replication-lags": lagging, "catching-up": catchingUp };

/** Returns `{ node, words, hasBacklog }` for each node of which there is more to say. This node can list a backlog. */
export function stories(cluster, finding) {
  const nodes = cluster.nodes.filter((node) => finding.nodes.includes(node.node));
  return nodes.flatMap((node) => STORIES[finding.kind]?.(cluster, node) ?? []);
}

function unreachable(cluster, node) {
  const link = cluster.link(cluster.self, node);
  if (link?.state !== "cut") return cutElsewhere(cluster, node);
  const backlog = link.reported.ops_to_ship ? waiting(link) : `No write waits for ${node.name}.`;
  return { node, words: [backlog, " ", otherRoutes(cluster, link)], hasBacklog: true };
}

function waiting({ to, reported }) {
  const isOne = reported.ops_to_ship === 1;
  return [
    h("strong", {}, `${count(reported.ops_to_ship, "write")} (${bytes(reported.bytes_to_ship)}) ${isOne ? "waits" : "wait"} for ${to.name}`),
    reported.oldest_waiting ? [isOne ? ", from " : ", the oldest from ", when(reported.oldest_waiting)] : null, ".",
  ];
}

/** Describes whether other nodes reach the target of a cut link, and whether the target reaches this node. */
function otherRoutes(cluster, cut) {
  const relays = cluster.links.filter((link) => link.to === cut.to && link.state === "up").map((link) => link.from.name);
  const words = [];
  // The other nodes need some time to notice a cut link.
  if (relays.length && since(cluster, cut.since) > FRESH_MS) words.push(`${list(relays)} can reach it and relay the writes.`);
  if (cluster.link(cut.to, cluster.self).state === "up") {
    words.push(`Messages from ${cut.to.name} arrive here, so the link fails in one direction only.`);
  }
  return words.join(" ");
}

/** Describes the cut links to `node` that other nodes report. */
function cutElsewhere(cluster, node) {
  const links = cluster.links.filter((link) => link.to === node && link.state === "cut");
  if (!links.length) return null;
  const words = links.filter((link) => link.reported.ops_to_ship).map((link) => [`At ${link.from.name}, `, waiting(link), " "]);
  if (links.every((link) => cluster.link(node, link.from).state === "up")) words.push("The link fails in one direction only.");
  return { node, words };
}

function lagging(cluster, node) {
  const link = cluster.link(cluster.self, node);
  return link?.reported?.ops_to_ship ? { node, words: waiting(link), hasBacklog: true } : null;
}

function catchingUp(_, node) {
  const transfer = node.facts?.catching_up;
  return transfer ? { node, words: `${node.name} has received ${progress(transfer)}.` } : null;
}
