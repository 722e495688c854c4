// Shows values that are not plain text: in hex, with escapes, or as a file to download.

import { expandable, h, text } from "./dom.js";
import { bytesOf, readableText } from "./names.js";
import { count, plain } from "./words.js";

const BYTES_PER_LINE = 16;
/** A larger dump would make the page slow. */
const MAX_DUMP_BYTES = 64 << 10;
/** The control characters, except tab, line feed and carriage return. Browsers show them as boxes, or not at all. */
const CONTROLS = /[\0-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f]/g;

export const hasControls = (value) => value.search(CONTROLS) >= 0;

/** Shows text with control characters. With many of them it is no text, but a bitmap or the like. */
export function textWithControls(value, open) {
  if (value.match(CONTROLS).length * 4 > value.length) return inHex(bytesOf(value), open);
  return [text(readableText(value)), h("i", { class: "muted" }, " (with escapes)")];
}

/** Shows the first line of `bytes`, a string with one character for each byte. The user can open a dump of the others. */
export function inHex(bytes, open) {
  const size = h("i", { class: "muted" }, `${count(bytes.length, "byte")}, not text: `);
  const firstLine = hex(bytes.slice(0, BYTES_PER_LINE));
  if (bytes.length <= BYTES_PER_LINE) return [size, h("code", {}, firstLine)];
  const label = bytes.length > MAX_DUMP_BYTES ? `the first ${plain(MAX_DUMP_BYTES)} bytes` : "all bytes";
  return [size, expandable(`${firstLine} …`, { kind: "value hex", label, whole: () => dump(bytes.slice(0, MAX_DUMP_BYTES)), open })];
}

const hex = (bytes) => Array.from(bytes, (byte) => byte.charCodeAt(0).toString(16).padStart(2, "0")).join(" ");

/** Returns lines with an offset, the bytes in hex, and those that are ASCII as text. */
function dump(bytes) {
  const lines = [];
  for (let at = 0; at < bytes.length; at += BYTES_PER_LINE) {
    const line = bytes.slice(at, at + BYTES_PER_LINE);
    lines.push(`${at.toString(16).padStart(4, "0")}  ${hex(line).padEnd(3 * BYTES_PER_LINE)} ${line.replace(/[^ -~]/g, ".")}`);
  }
  return lines.join("\n");
}

/** Returns a button that saves a value as a file. The file's name is fixed, so that no client's text makes a program of it. */
export function downloadButton({ value, base64 }) {
  const save = () => {
    const bytes = Uint8Array.from(base64 === undefined ? bytesOf(value) : atob(base64), (byte) => byte.charCodeAt(0));
    const href = URL.createObjectURL(new Blob([bytes], { type: "application/octet-stream" }));
    h("a", { href, download: "value.bin" }).click();
    URL.revokeObjectURL(href);
  };
  return h("button", { type: "button", class: "download", onclick: save }, "Download");
}
