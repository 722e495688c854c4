// Formats numbers, times and names. A number and its unit stay on one line.

import { h, NOTHING, ORDERED } from "./dom.js";

const number = new Intl.NumberFormat("en");

/** "1 write", "1,024 writes". */
export function count(amount, one, many = `${one}s`) {
  return `${number.format(amount)} ${amount === 1 ? one : many}`;
}

export function plain(amount) {
  return number.format(amount);
}

/** Formats requests per second, or null if they are unknown. */
export function rate(perSecond) {
  if (perSecond === null) return NOTHING;
  return plain(Number(perSecond.toFixed(perSecond < 10 ? 1 : 0)));
}

/** "812 B", "12 KiB", "4.1 MiB", "1 GiB". */
export function bytes(amount) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  while (amount >= 1023.5 && units.length > 1) {
    amount /= 1024;
    units.shift();
  }
  return `${Number(amount.toFixed(amount < 10 ? 1 : 0))}\u00a0${units[0]}`;
}

/** Formats a duration with at most two units. */
export function duration(ms) {
  const seconds = Math.max(0, Math.round(ms / 1000));
  if (seconds < 60) return `${seconds}\u00a0s`;
  const minutes = Math.floor(seconds / 60);
  if (minutes < 60) return seconds % 60 ? `${minutes}\u00a0min ${seconds % 60}\u00a0s` : `${minutes}\u00a0min`;
  const hours = Math.floor(minutes / 60);
  if (hours < 48) return minutes % 60 ? `${hours}\u00a0h ${minutes % 60}\u00a0min` : `${hours}\u00a0h`;
  return `${Math.floor(hours / 24)} days`;
}

/** A short span, such as the latency of a write. */
export function span(ms) {
  if (ms < 0.995) return `${ms.toFixed(2)}\u00a0ms`;
  if (ms < 9.95) return `${ms.toFixed(1)}\u00a0ms`;
  if (ms < 999.5) return `${Math.round(ms)}\u00a0ms`;
  if (ms < 9950) return `${(ms / 1000).toFixed(1)}\u00a0s`;
  return duration(ms);
}

const clock = new Intl.DateTimeFormat("en", { timeStyle: "medium", hourCycle: "h23" });
const day = new Intl.DateTimeFormat("en", { day: "numeric", month: "short" });

/** Formats a time, with the date unless it is today. The tooltip has the full time in UTC. */
export function when(iso, { millis = false } = {}) {
  if (!iso) return h("span", { class: "muted" }, "unknown");
  const at = new Date(iso);
  const shown = clock.format(at) + (millis ? `.${String(at.getMilliseconds()).padStart(3, "0")}` : "");
  const now = new Date();
  const year = at.getFullYear() === now.getFullYear() ? "" : ` ${at.getFullYear()}`;
  const today = !year && day.format(at) === day.format(now);
  return h("time", { datetime: iso, title: `${iso.replace("T", " ").replace("Z", "")} UTC` },
    today ? shown : `${day.format(at)}${year} ${shown}`);
}

/** Formats the progress of a state transfer: "25 %, about 2 min left". `all_keys` is an estimate. */
export function progress({ keys, all_keys, left_seconds }) {
  const percent = all_keys ? Math.min(99, Math.floor((100 * keys) / all_keys)) : 0;
  return `${percent}\u00a0%${left_seconds === null ? "" : `, about ${duration(left_seconds * 1000)} left`}`;
}

/** "node0, node1 and node2"; past `most`, "and 4 more". */
export function list(words, most = 4) {
  if (words.length > most) return `${words.slice(0, most - 1).join(", ")} and ${words.length - most + 1} more`;
  return words.length < 2 ? words.join("") : `${words.slice(0, -1).join(", ")} and ${words.at(-1)}`;
}

/** Returns a node's name: its id, or its address while the id is unknown. */
export function nodeName(id, address) {
  return id === null || id === undefined ? (address ?? "an unknown node").replace(/^https?:\/\//, "") : `node${id}`;
}

/** "node 1" or "the nodes 0, 1 and 2", as a node writes them in a sentence. */
const NODES_IN_SENTENCE = /(?<=^|[\s(])(?:node \d+|(?:the )?nodes \d+(?:, \d+)* and \d+)\b/gi;

/** Rewrites the nodes in a sentence from the API with their names on this page. Don't use it on keys or values. */
export function withNodeNames(sentence) {
  return sentence.replace(NODES_IN_SENTENCE, (found) => list(found.match(/\d+/g).map((id) => nodeName(id)), Infinity));
}

/** Returns who made a write: "on node0", or "by the primary" for an ordered one. */
export function writer(id) {
  return id === ORDERED ? ["by ", h("b", {}, "the primary")] : ["on ", h("b", {}, nodeName(id))];
}
