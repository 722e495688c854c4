// Derives each node's requests per second from the counts in its last reports, and keeps the recent rates.

/** A rate is the average over about this time. */
const WINDOW_MS = 6_000;
/** Reports that are closer together give no rate. */
const MIN_SPAN_MS = 1_000;
/** How long the rates are kept. */
const HISTORY_MS = 5 * 60_000;

export class RequestRates {
  /** The recent samples of each node, the oldest first. */
  #samples = new Map();
  /** The recent rates, the oldest first: `{ at, rates }`, where `rates` maps the key of each node to its rate or null. */
  history = [];

  update(cluster) {
    for (const { key, facts } of cluster.nodes) {
      if (!facts?.usage) continue;
      const latest = { started: facts.started, at: Date.parse(facts.usage.measured), requests: facts.usage.requests };
      // A restart resets the count, and a clock may go back.
      const isUsable = ({ started, at }) => started === latest.started && at < latest.at && latest.at - at <= WINDOW_MS;
      this.#samples.set(key, [...(this.#samples.get(key) ?? []).filter(isUsable), latest]);
    }
    this.history = this.history.filter(({ at }) => at < cluster.at && cluster.at - at <= HISTORY_MS);
    this.history.push({ at: cluster.at, rates: new Map(cluster.nodes.map((node) => [node.key, this.of(node)])) });
  }

  /** Returns null if the present rate is not known. */
  of(node) {
    const samples = this.#samples.get(node.key);
    if (!samples || !node.fresh || !node.facts.usage) return null;
    const [first, last] = [samples[0], samples.at(-1)];
    return last.at - first.at < MIN_SPAN_MS ? null : (1000 * (last.requests - first.requests)) / (last.at - first.at);
  }
}
