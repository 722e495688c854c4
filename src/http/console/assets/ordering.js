// Describes the primary and the ordered databases. A finding's `summary` goes into the page's summary line.

import { since } from "./cluster.js";
import { count, list, nodeName, when } from "./words.js";

const ALL_DATABASES = 16;
/** For so long, concurrent ordered writes are a warning. */
const RECENT_MS = 15 * 60_000;

/** Returns a sentence about this node's ordered databases, or `null` if it has none. */
export function orderedDatabases({ self: { facts } }) {
  if (!facts.ordered.databases.length) return null;
  const primary = facts.primary === null ? "There is no primary at the moment." : `The primary is ${nodeName(facts.primary)}.`;
  return `Ordered databases: ${settings(facts)}. ${primary}`;
}

export function orderingFindings(cluster) {
  const fresh = cluster.nodes.filter((node) => node.fresh);
  return [...differentSettings(fresh), ...severalPrimaries(fresh), ...concurrentWrites(cluster)];
}

export const isPrimary = (node) => node.fresh && node.facts.primary === node.node;

function settings({ ordered: { databases, majority } }) {
  if (!databases.length) return "none";
  return `${databases.length === ALL_DATABASES ? "all" : databases.join(", ")} (writes need ${majority ? "a" : "no"} majority)`;
}

function differentSettings(nodes) {
  const different = [...new Set(nodes.map((node) => settings(node.facts)))];
  if (different.length < 2) return [];
  const names = (value) => list(nodes.filter((node) => settings(node.facts) === value).map((node) => node.name));
  const title = "The settings for ordered databases differ.";
  return [{
    key: "ordered settings",
    level: "warn",
    title,
    summary: title,
    body: [...different.map((value) => `${names(value)}: ${value}. `),
      "Give all nodes the same CAUSEWAY_REDIS_ORDERED and CAUSEWAY_REDIS_ORDERED_MAJORITY."],
  }];
}

function severalPrimaries(nodes) {
  const primaries = nodes.filter(isPrimary);
  if (primaries.length < 2) return [];
  const title = `${list(primaries.map((node) => node.name))} each act as the primary.`;
  return [{ key: "primaries", level: "warn", title, summary: title, body: ["One remains when they reach each other."] }];
}

function concurrentWrites(cluster) {
  const reports = cluster.nodes.map(({ name, facts }) => ({ name, ...facts?.ordered.two_primaries })).filter((report) => report.writes);
  if (!reports.length) return [];
  const isRecent = reports.some((report) => since(cluster, report.noticed) < RECENT_MS);
  const title = "Two primaries have written.";
  return [{
    key: "two primaries",
    level: isRecent ? "warn" : "info",
    title,
    summary: isRecent ? title : null,
    body: [
      ...reports.flatMap(({ name, writes, nodes, first_written, last_written }) => [
        `${name} got ${count(writes, "concurrent write")}, most recently those from `, when(first_written), " to ", when(last_written),
        ` (primaries: ${list(nodes.map((id) => nodeName(id)))}). `]),
      "An id, a lock or a job may have been given twice. The logs of these nodes name the keys.",
    ],
  }];
}
