// Shows values of every kind (text, other bytes, counters, maps) and their expiries.

import * as clock from "./clock.js";
import { h, text, writeLink } from "./dom.js";
import { count, duration, nodeName, when } from "./words.js";

/** How many bytes of a value that is not text are shown. */
const PREVIEW_BYTES = 16;

/** Shows the value of a sibling or of a change. `value` is null if the bytes in `base64` are not text. */
export function content({ value, base64, counter, map }) {
  if (value !== null) return [text(value), counter ? h("i", { class: "muted" }, " (sum of a counter)") : null];
  const bytes = atob(base64);
  const hex = [...bytes.slice(0, PREVIEW_BYTES)].map((byte) => byte.charCodeAt(0).toString(16).padStart(2, "0"));
  return [h("i", { class: "muted" }, `${count(bytes.length, "byte")}, ${map ? "a map (Redis hash) in MessagePack" : "not text"}: `),
    h("code", {}, hex.join(" "), bytes.length > PREVIEW_BYTES ? " …" : null)];
}

/** Shows where and when a sibling was written, and when it expires. */
export function metadata({ node, written_at, dot, counter, expires_at }) {
  return h("p", { class: "muted" }, counter ? "added to on " : "written on ", h("b", {}, nodeName(node)), " at ", when(written_at), ", ",
    writeLink(dot), expires_at ? [", ", countdown(expires_at)] : null);
}

/** Shows the time left until an expiry. `updateCountdowns` keeps it current. */
export function countdown(iso) {
  return h("time", { class: "countdown", datetime: iso, title: iso }, timeLeft(iso));
}

export function updateCountdowns() {
  for (const element of document.querySelectorAll(".countdown")) {
    const words = timeLeft(element.dateTime);
    if (element.textContent !== words) element.textContent = words;
  }
}

function timeLeft(iso) {
  const ms = clock.until(iso);
  return `${ms > 0 ? `expires in ${duration(ms)}` : "expired"}${clock.ofNode() ? "" : " by this browser's clock"}`;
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

/** Returns a text that changes whenever the values change. A counter's sum and a merged map can change under the same dot. */
export function version(siblings) {
  return siblings.map(({ dot, counter, map, base64 }) => (counter || map ? `${dot}=${base64}` : dot)).join(" ");
}

/** Returns `shown` with the expiries of `current`: a touch renews a value while the user edits its key. */
export function withExpiries(shown, current) {
  return shown.map((sibling) => ({ ...sibling, expires_at: (current.find(({ dot }) => dot === sibling.dot) ?? sibling).expires_at }));
}

/** Warns that a write turns a counter or a map into a plain value. */
export function kindNotices(siblings, action) {
  const consequences = {
    counter: "Even its sum becomes plain text, and adds are refused until the key is deleted.",
    map: "Even its own bytes become a plain value, and hash commands are refused until the key is deleted.",
  };
  return Object.entries(consequences).filter(([kind]) => siblings.some((sibling) => sibling[kind]))
    .map(([kind, consequence]) => h("p", { class: "notice" }, `${action} replaces the ${kind}. ${consequence}`));
}
