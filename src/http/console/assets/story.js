// Describes the cluster in findings, the worst first. A finding says what happened, when, and what follows from it.

import { FRESH_MS, since } from "./cluster.js";
import { h } from "./dom.js";
import { orderingFindings } from "./ordering.js";
import { bytes, count, duration, list, progress, when } from "./words.js";

/** If more peers than this are unreachable, they share one finding. */
const MAX_SEPARATE_PEERS = 2;
/** Clocks agree if they differ by at most this much. */
const CLOCK_AGREEMENT_MS = 60_000;

/** Returns `{ verdict, level, findings: [{ key, level, title, body, peers }] }`. `peers` are nodes that may lack writes. */
export function story(cluster) {
  const facts = cluster.self.facts;
  const others = cluster.nodes.filter((node) => !node.self);
  const cut = others.filter((node) => cluster.link(cluster.self, node).state === "cut");
  const findings = [
    ...readOnly(cluster),
    ...damaged(cluster),
    ...unreachable(cluster, cut),
    ...cutElsewhere(cluster, cut),
    ...orderingFindings(cluster),
    ...clocks(cluster),
    ...stateTransfers(cluster),
    ...waiting(cluster, cut),
    ...buffered(cluster),
    ...conflicts(cluster.conflicts),
    ...unheard(cluster, others, cut),
    ...versions(cluster),
  ];
  return { ...verdict(cluster, findings, cut), findings };
}

/** Returns the summary line. It contains no durations, because screen readers read it aloud at each change. */
function verdict(cluster, findings, cut) {
  const others = cluster.nodes.length - 1;
  const readonly = cluster.nodes.filter((node) => node.facts?.read_only);
  const parts = [];
  if (readonly.length) parts.push(`${list(readonly.map((node) => node.name))} can't take writes.`);
  const damage = cluster.nodes.filter((node) => node.facts?.damage);
  if (damage.length) parts.push(`Data of ${list(damage.map((node) => node.name))} is damaged.`);
  if (cut.length && cut.length === others) {
    parts.push(`${cluster.self.name}, this node, can't reach ${others === 1 ? cut[0].name : "any other node"}.`);
  } else if (cut.length) {
    const oneWay = cut.every((node) => cluster.link(node, cluster.self).state === "up");
    parts.push(`${list(cut.map((node) => node.name))} can't be reached from here${oneWay ? "; the way back works" : ""}.`);
  } else {
    const elsewhere = cluster.links.filter((link) => link.state === "cut");
    if (elsewhere.length) parts.push(`${count(elsewhere.length, "link")} between nodes ${elsewhere.length === 1 ? "is" : "are"} cut.`);
  }
  const level = parts.length || findings.some((finding) => finding.summary && finding.level === "bad") ? "bad" : null;
  const { conflicts } = cluster;
  const more = conflicts
    ? [`${count(conflicts, "key")} ${conflicts === 1 ? "has" : "have"} conflicting values.`]
    : [];
  if (hasWrongClock(cluster)) more.push(`The clock of ${cluster.self.name} is wrong.`);
  more.push(...findings.flatMap((finding) => finding.summary ?? []));
  if (level) return { level, verdict: [...parts, ...more].join(" ") };
  const waits = findings.some((finding) => finding.kind === "waiting");
  const unknown = findings.some((finding) => finding.kind === "unheard");
  if (!more.length && !waits && !unknown) {
    const all = others ? `${count(cluster.nodes.length, "node")}, every link up, nothing waits.` : "This is the only node; nothing waits.";
    return { level: "good", verdict: `All is well. ${all}` };
  }
  const links = unknown ? "No link is known to be cut." : "Every link is up.";
  const sent = waits ? ["Writes are on their way."] : [];
  return { level: more.length || unknown ? "warn" : "good", verdict: [links, ...sent, ...more].join(" ") };
}

function readOnly(cluster) {
  return cluster.nodes.filter((node) => node.facts?.read_only).map((node) => ({
    key: `read-only ${node.key}`,
    level: "bad",
    title: `${node.name} is read-only: its disk failed.`,
    body: [`A commit to its disk failed. It still answers reads. Look at its disk and its log, then restart it. ${asOf(node)}`],
  }));
}

function damaged(cluster) {
  return cluster.nodes.filter((node) => node.facts?.damage).map((node) => ({
    key: `damaged ${node.key}`,
    level: "bad",
    title: `Data of ${node.name} is damaged on its disk.`,
    body: [
      node.facts.damage.keys ? "Reads of some keys fail there until a state transfer repairs them automatically. " : "",
      node.facts.damage.log ? "The node automatically trims its log up to the damaged write. " : "",
      asOf(node),
    ],
  }));
}

const hasWrongClock = ({ clock }) => clock !== null && Math.abs(clock.ahead_ms) > CLOCK_AGREEMENT_MS;

function clocks(cluster) {
  const { clock, self } = cluster;
  if (hasWrongClock(cluster)) {
    return [{
      key: "clock",
      level: "warn",
      title: `The clock of ${self.name} is ${duration(Math.abs(clock.ahead_ms))} ${clock.ahead_ms > 0 ? "ahead of" : "behind"} the median of the nodes.`,
      body: [clock.agreed ? "Values still expire on time, by cluster time. " : "No majority of the clocks agrees, so values expire here by this clock. ",
        "Check the time synchronization of this node's host."],
    }];
  }
  if (!clock || clock.agreed) return [];
  return [{
    key: "clock",
    level: "info",
    title: `Values expire by ${self.name}'s own clock.`,
    body: ["Since its start, it has not heard a majority of nodes whose clocks agree within a minute."],
  }];
}

function asOf(node) {
  return node.self || node.fresh ? "" : `(As of ${duration(node.age_ms)} ago.)`;
}

function unreachable(cluster, cut) {
  const all = cut.length > 1 && cut.length === cluster.nodes.length - 1;
  if (all || cut.length > MAX_SEPARATE_PEERS) return [unreachableTogether(cluster, cut)];
  return cut.map((node) => {
    const link = cluster.link(cluster.self, node);
    return {
      key: `away ${node.key}`,
      level: "bad",
      title: [`${node.name} can't be reached from here since `, ago(cluster, link.since), "."],
      body: [...waits(cluster, node, link.reported), " ", ...otherRoutes(cluster, node), h("br"), ...why(link.reported)],
      peers: [node],
    };
  });
}

function ago(cluster, iso) {
  return [when(iso), ` (${duration(since(cluster, iso))})`];
}

function waits(cluster, node, reported) {
  if (!reported.ops_to_ship) return ["Nothing waits for it so far. New writes will be sent when the node is back."];
  const amount = `${count(reported.ops_to_ship, "write")} (${bytes(reported.bytes_to_ship)})`;
  const one = reported.ops_to_ship === 1;
  return [
    h("strong", {}, `${amount} ${one ? "waits" : "wait"} for it`),
    ...(reported.oldest_waiting ? [`${one ? ", from " : ", the oldest from "}`, when(reported.oldest_waiting)] : []),
    `. ${one ? "It" : "They"} will be sent when the node is back.`,
  ];
}

/** Describes whether other nodes reach `node`, and whether `node` reaches this node. */
function otherRoutes(cluster, node) {
  const others = cluster.nodes.filter((other) => !other.self && other !== node);
  const state = (other) => cluster.link(other, node).state;
  const reach = others.filter((other) => state(other) === "up").map((other) => other.name);
  const cut = others.filter((other) => state(other) === "cut").map((other) => other.name);
  const words = [];
  // The other nodes need some time to notice a cut link.
  const noticed = since(cluster, cluster.link(cluster.self, node).since) > FRESH_MS;
  if (reach.length && noticed) words.push(`${list(reach)} can reach it: writes get there that way.`);
  if (cut.length) words.push(`${list(cut)} can't reach it either.`);
  if (cluster.link(node, cluster.self).state === "up") {
    words.push(`The way back works: messages from ${node.name} arrive here. So the link is cut in one direction only.`);
  } else {
    words.push(`If ${node.name} runs, it still accepts writes; keys written on both sides meanwhile can get two values.`);
  }
  return [words.join(" ")];
}

function why(reported) {
  return reported.why ? [h("span", { class: "muted" }, "Last error: ", h("bdi", {}, reported.why))] : [];
}

function unreachableTogether(cluster, cut) {
  const links = cut.map((node) => cluster.link(cluster.self, node));
  const first = links.map((link) => link.since).sort()[0];
  const all = cut.length === cluster.nodes.length - 1;
  const waiting = links.filter((link) => link.reported.ops_to_ship);
  return {
    key: "away many",
    level: "bad",
    title: [`${all ? `None of the ${cut.length} other nodes` : list(cut.map((node) => node.name), 12)} can${all ? "" : "'t"} be reached from here since `, ago(cluster, first), "."],
    body: [
      all ? "It looks as if this node is the one that is cut off. It still accepts reads and writes; keys written on both sides meanwhile can get two values. " : "",
      waiting.length
        ? "The waiting writes will be sent when the nodes are back."
        : "Nothing waits for them so far.",
    ],
    peers: waiting.map((link) => link.to),
  };
}

/** Describes the cut links that other nodes report, with one finding for each target node. */
function cutElsewhere(cluster, cut) {
  return cluster.nodes.filter((node) => !cut.includes(node)).flatMap((to) => {
    const links = cluster.links.filter((link) => link.to === to && link.state === "cut" && !link.from.self);
    // Skip links to this node from nodes that already have a finding as unreachable.
    const cutLinks = links.filter((link) => !(to.self && cut.includes(link.from)));
    if (!cutLinks.length) return [];
    const first = cutLinks.map((link) => link.since).sort()[0];
    const waiting = cutLinks.reduce((sum, link) => sum + link.reported.ops_to_ship, 0);
    const oneWay = cutLinks.every((link) => cluster.link(to, link.from).state === "up");
    return [{
      key: `cut ${to.key}`,
      level: "bad",
      title: [`${list(cutLinks.map((link) => link.from.name))} can't reach ${to.name}${to.self ? " (this node)" : ""} since `, ago(cluster, first), "."],
      body: [
        oneWay ? "The other direction works: cut one way only. " : "",
        waiting ? `${count(waiting, "write")} ${waiting === 1 ? "waits" : "wait"} there for it. ` : "",
        "Writes take any way that works, also through a third node.",
      ],
    }];
  });
}

/** Describes the nodes that are receiving a state transfer. */
function stateTransfers(cluster) {
  return cluster.nodes.filter((node) => node.fresh && node.facts.catching_up).map((node) => ({
    key: `catching up ${node.key}`,
    kind: "waiting",
    level: "info",
    title: `${node.name} is receiving a state transfer from node${node.facts.catching_up.peer}: ${progress(node.facts.catching_up)}.`,
    body: ["It lacked writes that no log has any more, so it gets all keys. Meanwhile it serves its old data and accepts writes."],
  }));
}

/** Describes writes that are delayed on working links. Short delays are normal and are left out. */
function waiting(cluster, cut) {
  const links = cluster.links.filter((link) => link.from.self && link.state === "up" && link.reported?.ops_to_ship);
  const old = links.filter((link) => link.reported.oldest_waiting && since(cluster, link.reported.oldest_waiting) > 2_000);
  return old.filter((link) => !cut.includes(link.to)).map((link) => ({
    key: `waiting ${link.key}`,
    kind: "waiting",
    level: "info",
    title: `${count(link.reported.ops_to_ship, "write")} (${bytes(link.reported.bytes_to_ship)}) ${link.reported.ops_to_ship === 1 ? "is" : "are"} on the way to ${link.to.name}.`,
    body: ["The link is up. The oldest is from ", ago(cluster, link.reported.oldest_waiting), "."],
    peers: [link.to],
  }));
}

function buffered(cluster) {
  return cluster.nodes.filter((node) => node.fresh && node.facts.delivery_buffer).map((node) => ({
    key: `buffer ${node.key}`,
    level: "info",
    title: `${count(node.facts.delivery_buffer, "write")} arrived at ${node.name} before ${node.facts.delivery_buffer === 1 ? "its" : "their"} dependencies.`,
    body: ["A write becomes visible when its dependencies arrive. No action is needed."],
  }));
}

function conflicts(number) {
  if (!number) return [];
  return [{
    key: "conflicts",
    level: "warn",
    title: `${count(number, "key")} ${number === 1 ? "has" : "have"} more than one value.`,
    body: [
      "The writes were concurrent. Nothing is lost: all values are kept until somebody chooses. ",
      h("a", { href: "#/conflicts" }, number === 1 ? "See and settle it" : "See and settle them"), ".",
    ],
  }];
}

/** Describes reachable nodes whose node report is stale or missing. */
function unheard(cluster, others, cut) {
  const silent = others.filter((node) => !node.fresh && !cut.includes(node));
  return silent.map((node) => ({
    key: `unheard ${node.key}`,
    kind: "unheard",
    level: "warn",
    title: node.facts ? `${node.name} has sent no node report for ${duration(node.age_ms)}.` : node.node === null ? `${node.name} has not been heard from yet.` : `${node.name} has sent no node report yet.`,
    body: [node.node !== null
      ? `This page shows ${node.facts ? "its last report" : "only what this node knows about it"}. Writes are still sent to it.`
      : "Has it been started, and is its address right? Writes will be sent to it once it answers."],
  }));
}

function versions(cluster) {
  const known = cluster.nodes.filter((node) => node.facts);
  const different = new Set(known.map((node) => node.facts.version));
  if (different.size < 2) return [];
  return [{
    key: "versions",
    level: "info",
    title: "The nodes run different versions.",
    body: [`${list(known.map((node) => `${node.name}: ${node.facts.version}`), 12)}. This is normal during an upgrade.`],
  }];
}
