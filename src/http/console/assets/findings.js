// Fetches and shows the findings. The node judges the cluster, and this page never does.

import * as api from "./api.js";
import { since } from "./cluster.js";
import { h, keyLink } from "./dom.js";
import { count, duration, when } from "./words.js";

/** The minimum time between two requests. */
const REFRESH_MS = 700;

/** The last answer, and the error if a later request has failed. */
let answer = null;
let error = null;
let nextRefresh = 0;
/** The last history, with the time of its answer. It can be large, so it is asked for only while it is shown. */
let past = null;
let wantsHistory = false;

/** Asks this node for the findings, unless it was asked a moment ago. Returns whether it has asked. */
export async function refresh() {
  if (performance.now() < nextRefresh) return false;
  nextRefresh = Infinity;
  try {
    answer = await api.findings(wantsHistory || null);
    if (answer.history) past = { ...answer.history, at: answer.at };
    error = null;
  } catch (caught) {
    error = caught;
  }
  nextRefresh = performance.now() + REFRESH_MS;
  return true;
}

export function forget() {
  answer = null;
  past = null;
  error = null;
}

export function followHistory(isWanted) {
  wantsHistory = isWanted;
}

export const history = () => past;
export const all = () => answer?.findings ?? [];
export const conflictCount = () => all().filter(isConflict).reduce((sum, finding) => sum + finding.count, 0);

const isConflict = (finding) => finding.kind === "conflicts";
const isCritical = (finding) => finding.severity === "critical";

/** Returns the summary line. It contains no durations, because screen readers read it aloud at each change. */
export function verdict({ isConnected }) {
  const unknown = (words) => ({ level: "unknown", words });
  if (!isConnected) return unknown(answer ? `Last known: ${summary()}` : "The findings are not known.");
  if (error) return unknown(`The findings are not known. ${error.message}${all().length ? ` Last known: ${summary()}` : ""}`);
  if (!answer) return unknown("Loading the findings.");
  return { level: all().some(isCritical) ? "bad" : all().length ? "warn" : "good", words: summary() };
}

function summary() {
  if (!all().length) return `All is well. ${count(answer.members, "node")}, no findings.`;
  const critical = all().filter(isCritical).length;
  const warnings = all().length - critical;
  const parts = [critical && count(critical, "critical finding"), warnings && count(warnings, "warning")];
  return `${parts.filter(Boolean).join(" and ")}.`;
}

/** Returns one article for each kind, whose findings share their effect and remedy. `details(finding)` adds to a finding. */
export function articles(cluster, details) {
  return [...Map.groupBy(all(), (finding) => finding.kind)].map(([kind, findings]) => {
    const [first] = findings;
    return h("article", { "data-key": kind, class: `statement ${isCritical(first) ? "bad" : "warn"}` },
      findings.map((finding) => h("div", { class: "finding", "data-key": identity(finding, findings) },
        h("h2", {}, h("bdi", {}, finding.message)), facts(cluster, finding),
        finding.detail ? h("p", { class: "muted" }, h("bdi", {}, finding.detail)) : null, keys(finding), details(finding))),
      h("dl", { class: "facts", "data-key": "advice" },
        h("dt", {}, "Effect"), h("dd", {}, first.effect),
        h("dt", {}, "Remedy"), h("dd", {}, first.remedy,
          isConflict(first) ? [" ", h("a", { href: "#/conflicts" }, "See and settle the conflicts"), "."] : null)));
  });
}

/** Names a finding among those of its kind. The message is no part of that, because it changes while a list is open. */
function identity(finding, findings) {
  const place = ({ nodes, database }) => `${nodes} ${database}`;
  const alike = findings.filter((other) => place(other) === place(finding));
  return `${place(finding)} ${alike.indexOf(finding)}`;
}

function facts(cluster, finding) {
  return h("p", { class: "muted" }, h("span", { class: "severity" }, finding.severity), " · ", h("code", {}, finding.kind),
    finding.count === null || isConflict(finding) ? null : ` · ${finding.count === 1 ? "once" : count(finding.count, "time")}`,
    finding.since ? [" · since ", when(finding.since), ` (${duration(since(cluster, finding.since))})`] : null);
}

function keys(finding) {
  if (!finding.keys.length) return null;
  return h("p", {}, "The keys include ", finding.keys.map((key, index) => [index ? ", " : "", keyLink(key)]), ".");
}
