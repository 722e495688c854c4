// Says what the kind of a database means for those who use this page.

import { h } from "./dom.js";

const KINDS = {
  local: "is active-active: each node accepts writes on its own, and they merge.",
  ordered: "is ordered: the primary runs its Redis writes, and each node accepts HTTP writes.",
  cache: "is a cache: the nodes evict keys when it is full.",
  sessions: "is a session database: a delete wins against concurrent writes, so a logout holds at every node.",
};

export const describe = (database, kind) => `Database ${database} ${KINDS[kind]}`;

/** Returns the name of a database's kind by this node's report. */
export function kindIn(cluster, database) {
  const { ordered, caches, sessions } = cluster.self.facts;
  if (ordered.databases.includes(database)) return "ordered";
  if (caches?.databases.includes(database)) return "cache";
  return sessions?.databases.includes(database) ? "sessions" : "active-active";
}

/** Whether a database requires a quorum. Only then is an HTTP write to it worth a warning. */
export function needsMajority(cluster, database) {
  const ordered = cluster?.self.facts.ordered;
  return Boolean(ordered?.majority && ordered.databases.includes(database));
}

/** Returns the warning that belongs before each control that writes to a database that requires a quorum. */
export function unorderedWriteNotice(database) {
  return h("p", { class: "notice", "data-key": "unordered" }, h("b", {}, `Database ${database} is ordered, but a change from this page is not. `),
    "This node accepts it at once, without the primary or a quorum, and it merges with concurrent writes. ",
    "So an id, a lock or a job can be given twice. While applications use this key, change it with a Redis client.");
}
