// The view "Cluster": summary tiles, the graph, throughput, the findings, the timeline, tables of nodes and links, and latency.

import * as api from "./api.js";
import { isUnreachable, since } from "./cluster.js";
import { h, keyLink, loading, NOTHING, panel, panelTitle, render, table, writeLink } from "./dom.js";
import * as findings from "./findings.js";
import { graph } from "./graph.js";
import { History } from "./history.js";
import { Latency } from "./latency.js";
import { nodes } from "./nodes.js";
import { RequestRates } from "./rates.js";
import { stories } from "./story.js";
import { throughput } from "./throughput.js";
import { tiles } from "./tiles.js";
import { bytes, count, duration, progress, span, when } from "./words.js";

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
  #tiles = h("dl", { class: "tiles" });
  #graph = panel("graph");
  #throughput = panel("throughput");
  #findings = panel("findings");
  #nodes = panel("nodes");
  #links = panel("links");

  constructor() {
    this.element = h("div", { class: "view dashboard" }, h("h1", { class: "unseen", tabindex: -1 }, "Cluster"), this.#tiles, this.#graph,
      this.#throughput, this.#findings, this.#history.element, this.#nodes, this.#links, this.#latency.element);
  }

  show() {
    findings.followHistory(true);
    this.#latency.show();
  }

  hide() {
    findings.followHistory(false);
    this.#latency.hide();
  }

  /** Records the request rates. The page calls this in every view, so that the chart has no gaps. */
  record(cluster) {
    this.#rates.update(cluster);
  }

  /** Shows a cluster, or nothing while none is known. */
  update(cluster) {
    this.#cluster = cluster;
    this.#draw();
    this.#history.update(cluster);
    this.#latency.update(cluster);
    if (!cluster) this.#pending.clear();
    for (const [peer, state] of this.#pending) this.#refresh(peer, state);
  }

  #draw() {
    const cluster = this.#cluster;
    if (!cluster) {
      for (const part of [this.#tiles, this.#graph, this.#throughput, this.#findings, this.#nodes, this.#links]) render(part);
      return;
    }
    const articles = findings.articles(cluster, (finding) => this.#stories(finding));
    render(this.#tiles, tiles(cluster, this.#rates));
    render(this.#graph, panelTitle("graph", "Topology", "Arrows show where writes flow"), graph(cluster), legend());
    render(this.#throughput, panelTitle("throughput", "Throughput", "Requests per second, measured while this page is open"), throughput(cluster, this.#rates));
    render(this.#findings, articles.length ? [panelTitle("findings", "Findings"), articles] : null);
    render(this.#nodes, panelTitle("nodes", "Nodes"), nodes(cluster, this.#rates));
    render(this.#links, cluster.links.length ? [panelTitle("links", "Links"), this.#linksTable()] : null);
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
    return h("details", { "data-key": peer.key, ontoggle: toggled, class: "heal" }, h("summary", {}, `Writes waiting for ${peer.name}`),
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
    const isNotable = (link) => link.from.self || (!isUnreachable(cluster, link.to) && (link.state === "cut" || link.reported?.ops_to_ship));
    const rows = many && !this.#all ? sorted.filter(isNotable) : sorted;
    const head = ["From", "To", "State", "Waiting writes", "Oldest", "Median latency", "p99 latency", "Last report"];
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
  return node.age_ms === null ? "no report" : node.fresh ? "now" : `${duration(node.age_ms)}\u00a0ago`;
}

function linkRow(cluster, link) {
  const reported = link.reported;
  const old = link.state === "unknown" || link.inferred;
  const latency = reported?.latency_ms;
  const cells = [
    link.from.name, link.to.name, linkState(cluster, link),
    reported?.state_transfer ? `state transfer, ${progress(reported.state_transfer)}`
      : reported ? (reported.ops_to_ship ? `${count(reported.ops_to_ship, "write")}, ${bytes(reported.bytes_to_ship)}` : "none") : NOTHING,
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
    return [badge("cut", "unreachable"), " since ", when(link.since), ` (${duration(since(cluster, link.since))})${oneWay}`];
  }
  if (link.state === "up") return badge("up", link.inferred ? "up: messages arrive here" : "up");
  if (link.last === null) return badge("unknown", "unknown");
  const heard = link.heard ? [", nothing heard since ", when(link.heard)] : "";
  return [badge("unknown", "unknown"), heard || `, was ${link.last === "cut" ? "unreachable" : "up"}`];
}

function legend() {
  return h("p", { class: "legend muted" },
    h("span", { class: "key up" }, "up"), h("span", { class: "key cut" }, "unreachable"), h("span", { class: "key unknown" }, "unknown"));
}

function pendingWrites(peer, { answer, error }) {
  if (error) return h("p", { class: "problem" }, error.message);
  if (!answer) return loading();
  if (!answer.ops) return h("p", {}, `None: ${peer.name} has all writes of this node.`);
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
