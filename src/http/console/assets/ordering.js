// Describes the primary, the ordered databases and their voters. A finding's `summary` goes into the page's summary line.

import { since } from "./cluster.js";
import { keyLink } from "./dom.js";
import { count, list, nodeName, when } from "./words.js";

const ALL_DATABASES = 16;
/** For so long, writes apart and concurrent ordered writes are a warning. */
const RECENT_MS = 15 * 60_000;

/** The standings that need a finding, the worst first. */
const STANDINGS = [
  {
    standing: "cut-off",
    level: "bad",
    title: (names) => `No majority: ordered writes are refused at ${names}.`,
    body: "They resume when most voters reach each other. Reads, HTTP and the other databases still work.",
  },
  {
    standing: "apart",
    level: "bad",
    title: (names) => `No majority: ordered writes run apart at ${names}.`,
    body: "They merge later, so ids, locks and jobs can repeat. To refuse such writes, set CAUSEWAY_REDIS_ORDERED_MAJORITY=1.",
  },
  {
    standing: "unordered",
    level: "warn",
    title: (names) => `Writes are not ordered yet at ${names}.`,
    body: "They are local until all nodes have CAUSEWAY_REDIS_ORDERED.",
  },
  {
    standing: "searching",
    level: "warn",
    title: (names) => `Ordered writes wait for a primary at ${names}.`,
    body: "A node waits for up to five seconds.",
  },
  {
    standing: "upgrading",
    level: "warn",
    title: (names) => `Writes are still ordered as in release 0.4.0 at ${names}.`,
    body: "That way can lose writes when the primary changes. It ends when all nodes have a newer release.",
  },
];

/** Returns sentences about this node's ordered databases, or `null` if it has none. */
export function orderedDatabases(cluster) {
  const { facts } = cluster.self;
  if (!facts.ordered.databases.length) return null;
  const group = bestInformedGroup(cluster);
  const sentences = [`Ordered databases: ${settings(facts)}.`, primarySentence(facts)];
  if (group) sentences.push(`Voters in term ${group.term}: ${namesOf(group.voters)}.`);
  if (group?.learners.length) sentences.push(`Not voting yet: ${namesOf(group.learners)}.`);
  return sentences.join(" ");
}

export function orderingFindings(cluster) {
  const fresh = cluster.nodes.filter((node) => node.fresh);
  return [
    ...standings(fresh), ...diagnoses(fresh), ...lagging(cluster), ...differentSettings(fresh), ...severalPrimaries(fresh),
    ...apartWrites(cluster), ...concurrentWrites(cluster),
  ];
}

export const isPrimary = (node) => node.fresh && node.facts.primary === node.node;

function settings({ ordered: { databases, majority } }) {
  if (!databases.length) return "none";
  return `${databases.length === ALL_DATABASES ? "all" : databases.join(", ")} (writes need ${majority ? "a" : "no"} majority)`;
}

const namesOf = (ids) => list(ids.map((id) => nodeName(id)), 12);

function primarySentence({ primary, ordered: { group } }) {
  if (group.standing === "unordered") return "Their writes are not ordered yet.";
  const id = group.primary ?? primary;
  if (id === null) return "There is no primary at the moment.";
  return group.standing === "apart" ? `This side writes apart, at ${nodeName(id)}.` : `The primary is ${nodeName(id)}.`;
}

/** Returns the group as its primary reports it, or else as the member that is nearest to that. */
function bestInformedGroup(cluster) {
  const members = cluster.nodes.filter((node) => node.fresh && node.facts.ordered.group?.voters.length).map((node) => {
    const { group } = node.facts.ordered;
    return { group, isLed: group.standing === "led", leads: group.primary === node.node };
  });
  return members.sort((a, b) => b.isLed - a.isLed || b.group.term - a.group.term || b.leads - a.leads)[0]?.group;
}

function standings(nodes) {
  return STANDINGS.flatMap(({ standing, level, title, body }) => {
    const names = nodes.filter((node) => node.facts.ordered.group?.standing === standing).map((node) => node.name);
    if (!names.length) return [];
    const summary = title(list(names));
    return [{ key: `standing ${standing}`, level, title: summary, summary, body: [body] }];
  });
}

/** Returns what the nodes say about their group in their own words. */
function diagnoses(nodes) {
  return nodes.flatMap(({ name, facts: { ordered: { group } } }) => {
    const texts = [group?.obstacle, ...group?.warnings ?? []].filter(Boolean);
    if (!texts.length) return [];
    const title = `The ordered databases need attention at ${name}.`;
    const body = texts.map((text) => `${text[0].toUpperCase()}${text.slice(1)}. `);
    return [{ key: `diagnosis ${name}`, level: group.obstacle ? "bad" : "warn", title, summary: title, body }];
  });
}

function lagging(cluster) {
  const group = bestInformedGroup(cluster);
  // Without a primary, no member keeps up with one.
  if (group?.standing !== "led" || !group.lagging.length) return [];
  const title = `${namesOf(group.lagging)} ${group.lagging.length === 1 ? "does" : "do"} not keep up with the primary.`;
  const current = group.voters.filter((id) => !group.lagging.includes(id)).length;
  return [{
    key: "lagging",
    level: "warn",
    title,
    summary: title,
    body: [`${current} of ${count(group.voters.length, "voter")} answer, and are less than a second behind. Ordered writes need a majority of the voters.`],
  }];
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

function apartWrites(cluster) {
  const reports = cluster.nodes.map(({ name, facts }) => ({ name, ...facts?.ordered.apart })).filter((report) => report.writes);
  if (!reports.length) return [];
  const isRecent = reports.some((report) => since(cluster, report.last_written) < RECENT_MS);
  const title = `${list(reports.map((report) => report.name))} ${reports.length === 1 ? "has" : "have"} written apart.`;
  return [{
    key: "writes apart",
    level: isRecent ? "warn" : "info",
    title,
    summary: isRecent ? title : null,
    body: [
      ...reports.flatMap(({ name, writes, first_written, last_written }) => [
        `${name} ran ${count(writes, "ordered write")} without a majority, most recently from `, when(first_written), " to ", when(last_written), ". "]),
      "The log lines “this node has written apart” name the keys.",
    ],
  }];
}

/** A report does not name the primary of a majority. */
function namedPrimaries(ids) {
  if (!ids.length) return "";
  return ids.length === 1 ? ` (one primary was ${namesOf(ids)})` : ` (primaries: ${namesOf(ids)})`;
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
        `${namedPrimaries(nodes)}. `]),
      "An id, a lock or a job may have been given twice. ", namedKeys(reports),
    ],
  }];
}

/** A report lacks the keys that the token may not read. */
function namedKeys(reports) {
  const keys = [...new Set(reports.flatMap((report) => report.keys))];
  if (!keys.length) return "The logs of these nodes name the keys.";
  return ["The keys include ", keys.map((key, index) => [index ? ", " : "", keyLink(key)]), ". The logs of these nodes name up to 100 a minute."];
}
