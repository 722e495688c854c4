// Shows values of every kind (text, other bytes, counters, collections) and their expiries.

import { hasControls, inHex, textWithControls } from "./bytes.js";
import * as clock from "./clock.js";
import { expandable, h, text, writeLink } from "./dom.js";
import { indented, isJson } from "./json.js";
import { isPrintable, readableBytes, readableText } from "./names.js";
import { count, duration, when, writer } from "./words.js";

/** For each type of collection: its flag in a sibling or a change, its name, and the word for its elements. */
export const COLLECTIONS = {
  hash: { flag: "map", name: "hash", element: "field" },
  set: { flag: "set", name: "set", element: "member" },
  zset: { flag: "zset", name: "sorted set", element: "member" },
  list: { flag: "list", name: "list", element: "element" },
  stream: { flag: "stream", name: "stream", element: "entry", elements: "entries" },
};

/** Returns the type of a sibling or a change that is a collection, otherwise null. */
export function collectionType(shown) {
  return Object.keys(COLLECTIONS).find((type) => shown[COLLECTIONS[type].flag]) ?? null;
}

/** Returns a text such as "a hash of 2 fields". */
export function collectionSummary(type, size) {
  const { name, element, elements } = COLLECTIONS[type];
  return `a ${name} of ${count(size, element, elements)}`;
}

/** Formats the count of a HyperLogLog. */
export const estimated = (estimate) => `about ${count(estimate, "element")}`;

/** Shows the value of a sibling or of a change. `value` is null if the bytes in `base64` are not text. With `open`, JSON
 * is formatted and bytes are dumped at once. */
export function content(shown, { open = false } = {}) {
  const { value, base64, counter, hyperloglog, estimate, too_large } = shown;
  if (hyperloglog) return h("i", { class: "muted" }, "a HyperLogLog", estimate === undefined ? null : ` of ${estimated(estimate)}`);
  const type = collectionType(shown);
  if (type) return h("i", { class: "muted" }, too_large ? `a large ${COLLECTIONS[type].name}` : collectionSummary(type, shown.count ?? elementCount(base64)));
  return [textOrBytes(value, base64, open), counter ? h("i", { class: "muted" }, " (sum of a counter)") : null];
}

/** Shows `value` if it is text, otherwise the bytes of `base64`. */
export function textOrBytes(value, base64, open = false) {
  if (typeof value !== "string") return inHex(atob(base64), open);
  if (hasControls(value)) return textWithControls(value, open);
  return isJson(value) ? expandable(value, { kind: "value", label: "formatted JSON", whole: () => indented(value), open }) : text(value);
}

/** Whether a text field shows the whole value of a sibling, and gives it back byte for byte. It would turn each `\r` into `\n`. */
export const isEditable = ({ value }) => value !== null && !value.includes("\r") && !hasControls(value);

/** Shows the name of a field, a member or a group. If it is not printable, it gets escapes like a key. */
export function elementName(name, base64) {
  if (typeof name !== "string") return text(readableBytes(atob(base64)));
  return isPrintable(name) || isJson(name) ? textOrBytes(name) : text(readableText(name));
}

/** Reads the length of a map or an array from its MessagePack: 4 bits of the first byte, or the next 2 or 4 bytes. */
function elementCount(base64) {
  const [marker, ...rest] = [...atob(base64.slice(0, 8))].map((byte) => byte.charCodeAt(0));
  if (marker < 0xa0) return marker & 0x0f;
  return rest.slice(0, marker === 0xdc || marker === 0xde ? 2 : 4).reduce((sum, byte) => sum * 256 + byte);
}

/** Shows where and when a sibling was written, when it expires, and whether Redis clients see it among several. */
export function metadata({ node, written_at, dot, counter, expires_at, redis }) {
  return h("p", { class: "muted" }, counter ? "added to " : "written ", writer(node), " at ", when(written_at), ", ",
    writeLink(dot), expires_at ? [", ", countdown(expires_at)] : null,
    redis ? [" ", h("span", { class: "on-redis" }, "Redis clients see this")] : null);
}

/** Shows the time left until an expiry; if `brief`, only as "in 5 min". `updateCountdowns` keeps it current. */
export function countdown(iso, { brief = false } = {}) {
  return h("time", { class: brief ? "countdown brief" : "countdown", datetime: iso, title: iso }, timeLeft(iso, brief));
}

export function updateCountdowns() {
  for (const element of document.querySelectorAll(".countdown")) {
    const words = timeLeft(element.dateTime, element.classList.contains("brief"));
    if (element.textContent !== words) element.textContent = words;
  }
}

function timeLeft(iso, brief) {
  const ms = clock.until(iso);
  if (brief) return ms > 0 ? `in ${duration(ms)}` : "expired";
  return `${ms > 0 ? `expires in ${duration(ms)}` : "expired"}${clock.isKnown() ? "" : " by this browser's clock"}`;
}

/** Returns when the last of the siblings expires, or undefined if one never does. */
export function lastExpiry(siblings) {
  const expiries = siblings.map((sibling) => sibling.expires_at);
  return expiries.every(Boolean) ? expiries.sort().at(-1) : undefined;
}

/** Returns the time to live, in seconds, that keeps an expiry, or undefined if there is none. Throws if it has passed. */
export function ttlUntil(iso) {
  if (!iso) return undefined;
  const ms = clock.until(iso);
  if (ms <= 0) throw new Error("The value has expired, so nothing was written. Reload the page to see what the key holds.");
  return ms / 1000;
}

/** Returns a text that changes whenever the values change. A counter's sum and a collection can change under the same dot. */
export function version(siblings) {
  return siblings.map((sibling) => (sibling.counter || collectionType(sibling) ? `${sibling.dot}=${sibling.base64}` : sibling.dot)).join(" ");
}

/** Returns `shown` with the expiries of `current`: a touch renews a value while the user edits its key. */
export function withExpiries(shown, current) {
  return shown.map((sibling) => ({ ...sibling, expires_at: (current.find(({ dot }) => dot === sibling.dot) ?? sibling).expires_at }));
}

/** For each flag of a value that merges by itself: its name, and what a write over it does. */
const MERGING = [
  { flag: "counter", name: "counter", consequence: "Even its sum becomes plain text, and adds are rejected until the key is deleted." },
  { flag: "hyperloglog", name: "HyperLogLog", consequence: "The elements that it has counted are lost." },
  ...Object.values(COLLECTIONS).map(({ flag, name }) =>
    ({ flag, name, consequence: `The key becomes a plain value, and ${name} commands are rejected until the key is deleted.` })),
];

/** Returns a box to tick for each value that merges by itself and that a write would destroy. The form can't be sent without them. */
export function confirmations(siblings, action) {
  return MERGING.filter(({ flag }) => siblings.some((sibling) => sibling[flag]))
    .map(({ flag, name, consequence }) => confirmation(flag, `${action} replaces the ${name}. ${consequence}`));
}

export function confirmation(key, warning) {
  return h("p", { class: "notice", "data-key": `confirm ${key}` }, warning, " ",
    h("label", {}, h("input", { type: "checkbox", required: true }), " Replace it on all nodes"));
}
