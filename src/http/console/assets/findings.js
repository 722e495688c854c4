// Fetches and shows the findings. The node judges the cluster, and this page never does.

import * as api from "./api.js";
import { since } from "./cluster.js";
import { h, keyLink } from "./dom.js";
import { count, duration, when, withNodeNames } from "./words.js";

/** The minimum time between two requests. */
const REFRESH_MS = 700;

/** The last answer, and the error if a later request has failed. */
let answer = null;
let error = null;
let nextRefresh = 0;
let isRefreshing = false;
/** The last history, with the time of its answer. It can be large, so it is asked for only while it is shown. */
let past = null;
let wantsHistory = false;

/** Asks this node for the findings, but not sooner than `REFRESH_MS` after the last time. Returns false if another call does so. */
export async function refresh() {
  if (isRefreshing) return false;
  isRefreshing = true;
  await new Promise((resume) => setTimeout(resume, nextRefresh - performance.now()));
  try {
    answer = await api.findings(wantsHistory || null);
    if (answer.history) past = { ...answer.history, at: answer.at };
    error = null;
  } catch (caught) {
    error = caught;
  }
  nextRefresh = performance.now() + REFRESH_MS;
  isRefreshing = false;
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
export const areKnown = () => answer !== null;
export const all = () => answer?.findings ?? [];
export const conflictCount = () => all().filter(isConflict).reduce((sum, finding) => sum + finding.count, 0);

const isConflict = (finding) => finding.kind === "conflicts";
const isCritical = (finding) => finding.severity === "critical";

/** Returns the summary line. It contains no durations, because screen readers read it aloud at each change. */
export function verdict({ isConnected }) {
  const unknown = (words) => ({ level: "unknown", words });
  if (!isConnected) return unknown(answer ? `Last known: ${summary()}` : "The findings are unknown.");
  if (error) return unknown(`The findings are unknown. ${error.message}${all().length ? ` Last known: ${summary()}` : ""}`);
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

/** Returns one article for each kind, with a folded entry for each finding. `details(finding)` adds to an entry. */
export function articles(cluster, details) {
  return [...Map.groupBy(all(), (finding) => finding.kind)].map(([kind, findings]) =>
    h("article", { "data-key": kind, class: `statement ${levelOf(findings[0])}` }, findings.map((finding) =>
      h("details", { class: "finding", "data-key": identity(finding, findings) },
        h("summary", {}, h("span", { class: `badge ${levelOf(finding)}` }, finding.severity), h("h3", {}, message(finding)), facts(cluster, finding)),
        h("div", {}, keys(finding), details(finding), advice(finding))))));
}

export const levelOf = (finding) => (isCritical(finding) ? "bad" : "warn");
export const message = (finding) => h("bdi", {}, withNodeNames(finding.message));

function advice(finding) {
  return h("dl", { class: "facts", "data-key": "advice" },
    h("dt", {}, "Effect"), h("dd", {}, finding.effect),
    h("dt", {}, "Remedy"), h("dd", {}, finding.remedy, isConflict(finding) ? [" ", h("a", { href: "#/conflicts" }, "Resolve the conflicts"), "."] : null),
    finding.detail ? [h("dt", {}, "Detail"), h("dd", { class: "muted" }, h("bdi", {}, withNodeNames(finding.detail)))] : null);
}

/** Names a finding among those of its kind. The message is no part of that, because it changes while a list is open. */
function identity(finding, findings) {
  const place = ({ nodes, database }) => `${nodes} ${database}`;
  const alike = findings.filter((other) => place(other) === place(finding));
  return `${place(finding)} ${alike.indexOf(finding)}`;
}

function facts(cluster, finding) {
  return h("span", { class: "muted" }, h("code", {}, finding.kind),
    finding.count === null || isConflict(finding) ? null : ` · ${finding.count === 1 ? "once" : count(finding.count, "time")}`,
    finding.since ? [" · since ", when(finding.since), ` (${duration(since(cluster, finding.since))})`] : null);
}

function keys(finding) {
  if (!finding.keys.length) return null;
  return h("p", {}, "The keys include ", finding.keys.map((key, index) => [index ? ", " : "", keyLink(key)]), ".");
}
