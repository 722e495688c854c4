// The view "Cluster": the findings, the graph, tables of nodes and links, and latency.

import * as api from "./api.js";
import { since } from "./cluster.js";
import { h, keyLink, NOTHING, render, table, writeLink } from "./dom.js";
import * as findings from "./findings.js";
import { graph } from "./graph.js";
import { History } from "./history.js";
import { Latency } from "./latency.js";
import { isPrimary, orderedDatabases } from "./ordering.js";
import { RequestRates } from "./rates.js";
import { stories } from "./story.js";
import { bytes, count, duration, list, plain, progress, span, when } from "./words.js";

/** With more links than this, the table starts with only this node's links and those that need attention. */
const MAX_LINKS = 12;

export class Overview {
  #cluster = null;
  #all = false;
  /** The pending writes of each peer whose details are open: `{ answer }` or `{ error }`. */
  #pending = new Map();
  #history = new History();
  #latency = new Latency();
  #rates = new RequestRates();
  #findings = h("section", { "aria-label": "Findings", class: "statements" });
  #graph = h("section", { "aria-labelledby": "graph-title" });
  #nodes = h("section", { "aria-labelledby": "nodes-title" });
  #caches = h("section", { id: "caches", "aria-label": "Caches" });
  #links = h("section", { "aria-labelledby": "links-title" });

  constructor() {
    this.element = h("div", { class: "view" }, h("h1", { class: "unseen", tabindex: -1 }, "Cluster"), this.#findings,
      h("div", { class: "columns cluster-columns" }, this.#graph, this.#nodes), this.#history.element, this.#caches, this.#links, this.#latency.element);
  }

  show() {
    findings.followHistory(true);
    this.#latency.show();
  }

  hide() {
    findings.followHistory(false);
    this.#latency.hide();
  }

  /** Shows a cluster, or nothing while none is known. */
  update(cluster) {
    this.#cluster = cluster;
    if (cluster) this.#rates.update(cluster);
    this.#draw();
    this.#history.update(cluster);
    this.#latency.update(cluster);
    if (!cluster) this.#pending.clear();
    for (const [peer, state] of this.#pending) this.#refresh(peer, state);
  }

  #draw() {
    const cluster = this.#cluster;
    if (!cluster) {
      for (const part of [this.#findings, this.#graph, this.#nodes, this.#caches, this.#links]) render(part);
      return;
    }
    render(this.#findings, findings.articles(cluster, (finding) => this.#stories(finding)));
    render(this.#graph, h("h2", { id: "graph-title" }, "Who reaches whom"), graph(cluster), legend());
    const ordered = orderedDatabases(cluster);
    render(this.#nodes, h("h2", { id: "nodes-title" }, "Nodes"), nodesTable(cluster, this.#rates), ordered ? h("p", { id: "ordered" }, ordered) : null,
      dataTable(cluster), backupLine(cluster.backup));
    render(this.#caches, cachesTable(cluster));
    render(this.#links, h("h2", { id: "links-title" }, "Links"), this.#linksTable());
  }

  #stories(finding) {
    return stories(this.#cluster, finding).map(({ node, words, hasBacklog }) => [h("p", {}, words), hasBacklog ? this.#heal(node) : null]);
  }

  /** Returns the details with the writes that the peer lacks. They load when opened, and reload when the count changes. */
  #heal(peer) {
    const state = this.#pending.get(peer.node);
    const toggled = (event) => {
      if (!event.currentTarget.open) this.#pending.delete(peer.node);
      else if (!this.#pending.has(peer.node)) {
        const state = {};
        this.#pending.set(peer.node, state);
        this.#refresh(peer.node, state);
      }
    };
    const way = this.#cluster.link(this.#cluster.self, peer).state;
    const question = way === "up" ? `What does ${peer.name} still lack?` : `What would ${peer.name} get, if it were back now?`;
    return h("details", { "data-key": peer.key, ontoggle: toggled, class: "heal" }, h("summary", {}, question),
      h("div", {}, state ? pendingWrites(peer, state) : null));
  }

  async #refresh(peer, state) {
    const ops = this.#cluster.self.facts.links.find((link) => link.to === peer)?.ops_to_ship;
    if (state.loading || state.ops === ops) return;
    Object.assign(state, { loading: true, ops });
    try {
      Object.assign(state, { answer: await api.pending(peer), error: null });
    } catch (error) {
      Object.assign(state, { error, ops: null });
    }
    state.loading = false;
    this.#draw();
  }

  #linksTable() {
    const cluster = this.#cluster;
    const order = { cut: 0, unknown: 1, up: 2 };
    const sorted = [...cluster.links].sort((a, b) => order[a.state] - order[b.state] || b.from.self - a.from.self);
    const many = sorted.length > MAX_LINKS;
    // The findings above already cover the nodes that this node can't reach.
    const isUnreachable = (to) => cluster.link(cluster.self, to)?.state === "cut";
    const isNotable = (link) => link.from.self || (!isUnreachable(link.to) && (link.state === "cut" || link.reported?.ops_to_ship));
    const rows = many && !this.#all ? sorted.filter(isNotable) : sorted;
    const head = ["From", "To", "State", "Waiting writes", "Oldest", "Median latency", "p99 latency", "As of"];
    const toggle = () => {
      this.#all = !this.#all;
      this.#draw();
    };
    return [
      table(head, rows.map((link) => linkRow(cluster, link))),
      many ? h("p", {}, h("button", { type: "button", onclick: toggle, "aria-expanded": String(this.#all) },
        this.#all ? "Show fewer" : `Show all ${sorted.length} links`)) : null,
    ];
  }
}

function asOf(node) {
  if (node.self) return "now";
  return node.age_ms === null ? "nothing known" : node.fresh ? "now" : `${duration(node.age_ms)}\u00a0ago`;
}

function nodeRow(node, name, cells) {
  return { key: node.key, level: node.fresh ? "" : "stale", cells: [name, ...cells] };
}

function nodesTable(cluster, rates) {
  const head = ["Node", "Release", "Requests per second", "Memory", "Free disk", "Running since", "As of"];
  return table(head, cluster.nodes.map((node) => {
    const facts = node.facts;
    const name = h("span", { title: node.address, class: "node-name" }, node.name, node.self ? h("small", {}, " this node") : null,
      isPrimary(node) ? h("small", {}, " is the primary") : null,
      facts?.read_only ? h("small", { class: "bad" }, " is read-only") : null,
      facts?.is_removed ? h("small", { class: "bad" }, " is removed, and takes no writes") : null,
      facts?.draining ? h("small", { class: "bad" }, " is being drained") : null);
    return nodeRow(node, name, [facts?.version ?? NOTHING, rate(rates.of(node)), ...usage(facts?.usage), facts ? when(facts.started) : NOTHING, asOf(node)]);
  }));
}

function rate(perSecond) {
  if (perSecond === null) return NOTHING;
  return perSecond > 0 && perSecond < 9.95 ? perSecond.toFixed(1) : plain(Math.round(perSecond));
}

/** Returns the cells for memory and free disk. A node reports each only if its system tells it. */
function usage(reported) {
  const { memory_bytes = null, max_memory_bytes, free_disk_bytes = null } = reported ?? {};
  return [
    memory_bytes === null ? NOTHING : `${bytes(memory_bytes)}\u00a0of\u00a0${bytes(max_memory_bytes)}`,
    free_disk_bytes === null ? NOTHING : bytes(free_disk_bytes),
  ];
}

function dataTable(cluster) {
  const rows = cluster.nodes.filter((node) => node.facts).map((node) =>
    nodeRow(node, node.name, [plain(node.facts.keys), bytes(node.facts.disk_bytes)]));
  return h("div", { id: "data" }, h("h2", {}, "Data"), table(["Node", "Keys", "Data on disk"], rows));
}

/** Returns nothing unless a continuous backup is known or expected. */
function backupLine({ horizon, age_ms, max_age_ms }) {
  if (horizon === null && max_age_ms === null) return null;
  return h("p", { id: "backup" }, horizon === null ? "The continuous backup is unknown: no follower has reported one."
    : ["The continuous backup has the writes up to ", when(horizon), ` (${duration(age_ms)}\u00a0ago).`]);
}

/** Returns nothing unless a node has cache databases. */
function cachesTable(cluster) {
  const nodes = cluster.nodes.filter((node) => node.facts?.caches);
  if (!nodes.length) return null;
  const rows = nodes.map((node) => {
    const { databases, bytes: size, max_bytes, hits, misses, evicted_keys } = node.facts.caches;
    const named = `${databases.length === 1 ? "database" : "databases"} ${list(databases.map(String), 16)}`;
    const hitRate = hits + misses ? `${Math.round((100 * hits) / (hits + misses))}\u00a0% of ${count(hits + misses, "read")}` : NOTHING;
    return nodeRow(node, node.name, [named, `${bytes(size)} of ${bytes(max_bytes)}`, hitRate, plain(evicted_keys)]);
  });
  return [h("h2", {}, "Caches"), table(["Node", "Cache", "Size", "Hits", "Evicted keys"], rows)];
}

function linkRow(cluster, link) {
  const reported = link.reported;
  const old = link.state === "unknown" || link.inferred;
  const latency = reported?.latency_ms;
  const cells = [
    link.from.name, link.to.name, linkState(cluster, link),
    reported?.state_transfer ? `state transfer, ${progress(reported.state_transfer)}`
      : reported ? (reported.ops_to_ship ? `${count(reported.ops_to_ship, "write")}, ${bytes(reported.bytes_to_ship)}` : "nothing") : NOTHING,
    reported?.oldest_waiting ? when(reported.oldest_waiting) : NOTHING,
    latency ? span(latency.p50) : NOTHING, latency ? span(latency.p99) : NOTHING, asOf(link.from),
  ];
  return { key: link.key, cells, level: old ? "stale" : link.state === "cut" ? "bad" : "" };
}

function linkState(cluster, link) {
  const badge = (state, words) => h("span", { class: `state ${state}` }, words);
  const back = cluster.link(link.to, link.from);
  if (link.state === "cut") {
    const oneWay = back.state === "up" ? ", one way only" : "";
    return [badge("cut", "cut"), " since ", when(link.since), ` (${duration(since(cluster, link.since))})${oneWay}`];
  }
  if (link.state === "up") return badge("up", link.inferred ? "up: messages arrive here" : "up");
  if (link.last === null) return badge("unknown", "not known");
  const heard = link.heard ? [", nothing heard since ", when(link.heard)] : "";
  return [badge("unknown", "not known"), heard || `, was ${link.last}`];
}

function legend() {
  return h("p", { class: "legend muted" },
    h("span", { class: "key up" }, "up"), h("span", { class: "key cut" }, "cut"), h("span", { class: "key unknown" }, "not known"),
    h("span", { class: "note" }, "An arrow points to where writes arrive."));
}

function pendingWrites(peer, { answer, error }) {
  if (error) return h("p", { class: "problem" }, error.message);
  if (!answer) return h("p", { class: "muted" }, "Loading.");
  if (!answer.ops) return h("p", {}, `Nothing: ${peer.name} has all writes of this node.`);
  const few = answer.ops_looked_at < answer.ops;
  const keys = answer.keys.length === 1 ? "this key" : `these ${answer.keys.length} keys`;
  return [
    h("p", {}, `${count(answer.ops, "write")}, ${bytes(answer.bytes)}`, answer.oldest ? [", the oldest from ", when(answer.oldest)] : "",
      ".", answer.messages ? ` They publish ${count(answer.messages, "message")}.` : "",
      answer.keys.length ? ` They write ${keys}. A conflict arises only if the other side wrote the same key:` : "",
      few ? ` (Keys of the first ${count(answer.ops_looked_at, "write")}.)` : ""),
    h("ul", { class: "keys" }, answer.keys.map(({ key, dot }) => h("li", { "data-key": key }, keyLink(key), " ", writeLink(dot)))),
    answer.keys_left_out ? h("p", { class: "muted" }, `and ${count(answer.keys_left_out, "more key")}`) : null,
  ];
}
