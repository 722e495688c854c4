// Cluster time, by which values expire. The clocks of this browser and of this node may both differ from it.

import * as api from "./api.js";

/** The minimum time between two requests. */
const REFRESH_MS = 1_500;

/** Cluster time minus this browser's clock, or null while it is unknown: a token may lack the scope `status`. */
let offsetMs = null;
let nextRefresh = 0;

/** Asks this node for the cluster time, unless it was asked a moment ago. Returns whether there is a new reading. */
export async function refresh() {
  if (performance.now() < nextRefresh) return false;
  nextRefresh = Infinity;
  // The status stream reports failures. The last reading stays in use.
  const status = await api.status().catch(() => null);
  nextRefresh = performance.now() + REFRESH_MS;
  if (!status?.cluster_time) return false;
  offsetMs = Date.parse(status.cluster_time) - Date.now();
  return true;
}

export const isKnown = () => offsetMs !== null;

/** Returns the milliseconds until `iso`. Before the first reading, this browser's clock counts. */
export const until = (iso) => Date.parse(iso) - Date.now() - (offsetMs ?? 0);
