// The table of nodes in the view "Cluster", and the notes below it.

import { isUnreachable } from "./cluster.js";
import { h, NOTHING, table } from "./dom.js";
import { isPrimary, orderedDatabases } from "./ordering.js";
import { bytes, count, duration, list, plain, rate, when } from "./words.js";

/** The columns that come from a node report. A node reports its memory and free disk only if its system tells it. */
const REPORTED = {
  Keys: ({ keys }) => plain(keys),
  "Data on disk": ({ disk_bytes }) => bytes(disk_bytes),
  "Free disk": ({ usage }) => (typeof usage?.free_disk_bytes === "number" ? bytes(usage.free_disk_bytes) : NOTHING),
  Memory: ({ usage }) => (usage?.memory_bytes ? share(usage.memory_bytes, usage.max_memory_bytes) : NOTHING),
  Cache: ({ caches }) => (caches ? cache(caches) : NOTHING),
  Release: ({ version }) => version,
  Started: ({ started }) => when(started),
};

export function nodes(cluster, rates) {
  const hasCaches = cluster.nodes.some((node) => node.facts?.caches);
  const columns = Object.keys(REPORTED).filter((column) => column !== "Cache" || hasCaches);
  const rows = cluster.nodes.map((node) => ({
    key: node.key,
    level: node.fresh ? "" : "stale",
    cells: [name(node), status(cluster, node), rate(rates.of(node)), ...columns.map((column) => (node.facts ? REPORTED[column](node.facts) : NOTHING))],
  }));
  const ordered = orderedDatabases(cluster);
  return [table(["Node", "Status", "Requests/s", ...columns], rows), ordered ? h("p", { id: "ordered", class: "muted" }, ordered) : null, backupLine(cluster.backup)];
}

function name(node) {
  const badge = (isShown, level, words) => (isShown ? [" ", h("span", { class: `badge ${level}` }, words)] : null);
  return h("span", { title: node.address }, node.name, badge(node.self, "", "this node"), badge(isPrimary(node), "primary", "primary"),
    badge(node.facts?.read_only, "bad", "read-only"), badge(node.facts?.is_removed, "bad", "removed"), badge(node.facts?.draining, "warn", "draining"));
}

function status(cluster, node) {
  const [state, words] = isUnreachable(cluster, node) ? ["cut", "unreachable"] : node.fresh ? ["up", "up"] : ["unknown", "unknown"];
  const age = node.age_ms === null ? "no report" : `last report ${duration(node.age_ms)}\u00a0ago`;
  return [h("span", { class: `state ${state}` }, words), node.fresh ? null : [" ", h("small", { class: "aside" }, age)]];
}

const share = (used, limit) => `${bytes(used)}\u00a0of\u00a0${bytes(limit)}`;

function cache({ databases, bytes: size, max_bytes, hits, misses, evicted_keys }) {
  const named = `${databases.length === 1 ? "database" : "databases"} ${list(databases.map(String), 16)}`;
  const hitRate = hits + misses ? `${Math.round((100 * hits) / (hits + misses))}\u00a0% of ${count(hits + misses, "read")} hit` : "no reads";
  return [`${share(size, max_bytes)} in ${named} `, h("small", { class: "aside" }, `${hitRate}, ${count(evicted_keys, "key")} evicted`)];
}

/** Returns nothing unless a continuous backup is known or expected. */
function backupLine({ horizon, age_ms, max_age_ms }) {
  if (horizon === null && max_age_ms === null) return null;
  return h("p", { id: "backup", class: "muted" }, horizon === null ? "No backup agent has reported a continuous backup."
    : ["The continuous backup has the writes up to ", when(horizon), ` (${duration(age_ms)}\u00a0ago).`]);
}
