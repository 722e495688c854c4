// The console's calls to this node's API, which docs/http/api.md describes.

import { databaseOf } from "./names.js";
import * as token from "./token.js";

/** A failed request. `status` is 0 if the node did not answer. */
export class ApiError extends Error {
  constructor(message, status = 0, problem = {}) {
    super(message);
    this.status = status;
    this.problem = problem;
  }

  /** Whether the token is missing or unknown. */
  get isUnauthenticated() {
    return this.problem.type === "/problems/not-authenticated";
  }

  /** Whether the token lacks the scope or the prefix for the request. */
  get isForbidden() {
    return this.problem.type === "/problems/not-allowed";
  }
}

/** Request timeouts. The short one detects a lost node; `/cluster` and `/findings` may wait one second for other nodes. */
const TIMEOUT_MS = 10_000;
const SHORT_TIMEOUT_MS = 3_000;

/** Names a trace that is not sampled. The page reads again after each write, and the traces of these reads would hide the writes. */
const UNTRACED = { traceparent: "00-00000000000000000000000000000001-0000000000000001-00" };

/** Sends a request with the token `sent`. The path is relative to the page, because a proxy may add a prefix.
 * Redirects are errors, because they could leak the token. */
async function send(path, options, sent) {
  const headers = { ...options.headers, ...token.header(sent), ...(options.method === "PATCH" ? {} : UNTRACED) };
  let response;
  try {
    response = await fetch(`.${path}`, { ...options, headers, cache: "no-store", redirect: "error" });
  } catch {
    throw new ApiError("This node does not respond.");
  }
  if (response.ok) return response;
  const body = await response.json().catch(() => ({}));
  throw new ApiError(errorMessage(response.status, body), response.status, body);
}

function errorMessage(status, { title, detail, prefix }) {
  if (!detail) return `This node responded with status ${status}.`;
  const advice = status === 403 && typeof prefix === "string" ? " Enter a prefix that the token covers." : "";
  return `${title}: ${detail}.${advice}`;
}

/** Sends a request with this tab's token. If the node rejects the token, waits for a new one and retries. */
async function call(path, options, signal) {
  for (;;) {
    const sent = await token.ready();
    try {
      return await send(path, { ...options, signal: signal() }, sent);
    } catch (error) {
      if (!error.isUnauthenticated) throw error;
      token.refused(sent);
    }
  }
}

async function fetchJson(path, options = {}, timeoutMs = TIMEOUT_MS) {
  const response = await call(path, options, () => AbortSignal.timeout(timeoutMs));
  return response.json().catch(() => {
    throw new ApiError("This node's response is incomplete.");
  });
}

/** Whether this node knows a token. */
export async function knows(given) {
  try {
    await send("/latency", { signal: AbortSignal.timeout(TIMEOUT_MS) }, given);
    return true;
  } catch (error) {
    if (error.isUnauthenticated) return false;
    if (error.isForbidden) return true;
    throw error;
  }
}

/** The body of a stream of events, until `signal` ends it. */
export async function events(path, signal) {
  const response = await call(path, { headers: { Accept: "text/event-stream" } }, () => signal);
  if (response.headers.get("content-type")?.startsWith("text/event-stream")) return response.body;
  throw new ApiError("This node did not respond with an event stream.");
}

function path(base, parameters) {
  const given = Object.entries(parameters).filter(([, value]) => value !== "" && value !== null && value !== undefined);
  const query = given.map(([name, value]) => `${name}=${encodeURIComponent(value)}`).join("&");
  return query ? `${base}?${query}` : base;
}

export const cluster = () => fetchJson("/cluster", {}, SHORT_TIMEOUT_MS);
export const findings = (history) => fetchJson(path("/findings", { history }), {}, SHORT_TIMEOUT_MS);
export const status = () => fetchJson("/status", {}, SHORT_TIMEOUT_MS);
export const latency = () => fetchJson("/latency");
export const pending = (peer) => fetchJson(path("/pending", { peer }));
export const receipt = (dot) => fetchJson(`/writes/${encodeURIComponent(dot)}`);
export const keys = (parameters) => fetchJson(path("/keys", parameters));
export const elements = (parameters) => fetchJson(path("/elements", parameters));
export const groups = (key) => fetchJson(path("/groups", { key }));
export const watchPath = (parameters) => path("/watch", parameters);

/** Refuses invalid UTF-8, and keeps a byte order mark. */
const utf8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

export function textOf(base64) {
  const binary = atob(base64);
  try {
    return utf8.decode(new Uint8Array(binary.length).map((_, index) => binary.charCodeAt(index)));
  } catch {
    return null;
  }
}

/** Gives each sibling of a key its `value`: the text, or null if its bytes are not text. */
function decoded(found) {
  const valueOf = ({ map, set, zset, list, stream, base64 }) => (map || set || zset || list || stream ? null : textOf(base64));
  return { ...found, siblings: found.siblings.map((sibling) => ({ ...sibling, value: valueOf(sibling) })) };
}

/** Returns a page of the conflicts that need a choice, each with its causal context. Even an empty page can have a `next`. */
export async function conflicts(parameters) {
  const page = await fetchJson(path("/conflicts", { ...parameters, needs_choice: true, values: "base64" }));
  return { next: page.next, keys: page.keys.map((found) => ({ ...decoded(found), context: page.context })) };
}

/** Whether a row in a list of keys has a conflict that needs a choice. `kind` is that of its database. */
export async function needsChoice({ key, siblings }, kind) {
  if (siblings < 2 || kind === "cache") return false;
  // If the node does not say, the values may differ.
  return conflicts({ prefix: key, limit: 1 }).then((page) => page.keys[0]?.key === key, () => true);
}

/** Returns all siblings of a key, possibly none, and the causal context. */
export async function read(key) {
  const answer = await fetchJson("/read?resolve=all&values=base64", {
    method: "POST",
    headers: { "Content-Type": "application/json" },
    body: JSON.stringify({ keys: [key] }),
  });
  return { ...decoded(answer.keys[0]), context: answer.context };
}

/** Returns the key's row in a list of keys, or null if it has no value, and the kind of its database. */
export async function listed(key) {
  const page = await keys({ database: databaseOf(key), prefix: key, limit: 1, details: true });
  const row = page.keys.find((row) => row.key === key) ?? null;
  if (row) row.needsChoice = await needsChoice(row, page.database_kind);
  return { row, kind: page.database_kind };
}

/** Gives the values of a key a time to live in seconds, or none if `ttl` is null. */
export function touch(key, ttl) {
  // JSON would turn infinity into null. The node refuses the largest number, and names its limit.
  const body = JSON.stringify({ touch: [key], ttl: ttl === Infinity ? Number.MAX_VALUE : ttl });
  return fetchJson("/set", { method: "PATCH", headers: { "Content-Type": "application/json" }, body });
}

/** Writes the text `value` to one key, or else the bytes `base64`; with neither, deletes the key. `ttl` is optional.
 * With the context of a read, the write replaces only the values of that read. */
export function write(key, { value, base64, ttl }, context) {
  const headers = { "Content-Type": "application/json" };
  if (context) headers["Causal-Context"] = context;
  // A computed name is an own property whatever the key is, "__proto__" too.
  const entry = value === null && base64 ? { base64: { [key]: base64 } } : { values: { [key]: value } };
  return fetchJson("/set", { method: "PATCH", headers, body: JSON.stringify({ ...entry, ttl }) });
}
