// A stream of server-sent events. It reconnects after a failure, a timeout or a new token, and when the page becomes
// visible. It uses fetch, because EventSource can't send a token and does not report why a request failed.

import * as api from "./api.js";
import * as token from "./token.js";

/** The delays before a retry: after a failure, and after a 403, since the token may gain the scope later. */
const RETRY_MS = 1_000;
const FORBIDDEN_MS = 15_000;

export class Stream {
  #options;
  /** Aborts the current connection or connection attempt. */
  #stop = null;
  #timer = null;
  #lastEventAt = 0;
  #wanted = false;

  /**
   * `url()` returns the path for each connection. `events` maps event names to handlers, which get the data and the id.
   * `quiet_ms` is the idle timeout. The stream calls `up()` before each handler, and `down(error)` after each failure.
   */
  constructor(options) {
    this.#options = options;
    // A hidden page closes its connection, because all tabs of a browser share six connections to a node.
    document.addEventListener("visibilitychange", () => this.#updateConnection());
    token.listen(() => this.#updateConnection());
    setInterval(() => {
      if (this.#stop && performance.now() - this.#lastEventAt > options.quiet_ms) this.#failed(new api.ApiError("The stream timed out."));
    }, 500);
  }

  open() {
    this.#wanted = true;
    if (!this.#stop) this.#updateConnection();
  }

  close() {
    this.#wanted = false;
    this.#disconnect();
  }

  /** Reconnects with the current `url()`. */
  reopen() {
    this.#disconnect();
    this.open();
  }

  #updateConnection() {
    if (!this.#wanted) return;
    if (document.hidden || token.isWanted()) this.#disconnect();
    else this.#connect();
  }

  async #connect() {
    this.#disconnect();
    const stop = new AbortController();
    this.#stop = stop;
    this.#lastEventAt = performance.now();
    try {
      const body = await api.events(this.#options.url(), stop.signal);
      const reader = body.pipeThrough(new TextDecoderStream()).getReader();
      const events = new EventParser();
      this.#lastEventAt = performance.now();
      for (;;) {
        const { done, value } = await reader.read();
        if (done) throw new api.ApiError("The stream ended.");
        for (const event of events.of(value)) {
          if (stop !== this.#stop) return;
          this.#dispatch(event);
        }
      }
    } catch (error) {
      if (stop === this.#stop) this.#failed(error);
    }
  }

  #dispatch({ name, data, id }) {
    this.#lastEventAt = performance.now();
    const handler = this.#options.events[name];
    if (!handler) return;
    try {
      this.#options.up?.();
      handler(JSON.parse(data), id);
    } catch (error) {
      // This is a bug in the page, not a connection failure.
      reportError(error);
    }
  }

  #disconnect() {
    clearTimeout(this.#timer);
    this.#stop?.abort();
    this.#stop = null;
  }

  #failed(error) {
    this.#disconnect();
    this.#timer = setTimeout(() => this.#updateConnection(), error.isForbidden ? FORBIDDEN_MS : RETRY_MS);
    this.#options.down?.(error);
  }
}

/** Parses events from chunks of text. Lines end with "\n", as the node writes them; an empty line ends an event. */
class EventParser {
  #line = "";
  #name = "";
  #data = null;
  #id = "";

  /** Yields the events that this chunk completes. */
  *of(chunk) {
    const lines = chunk.split("\n");
    lines[0] = this.#line + lines[0];
    this.#line = lines.pop();
    for (const line of lines) {
      if (line !== "") this.#field(line);
      else if (this.#data !== null) {
        yield { name: this.#name || "message", data: this.#data, id: this.#id };
        this.#data = null;
        this.#name = "";
      }
    }
  }

  #field(line) {
    const [, name, value] = /^([^:]*):? ?(.*)$/s.exec(line);
    if (name === "event") this.#name = value;
    else if (name === "data") this.#data = this.#data === null ? value : `${this.#data}\n${value}`;
    // As in EventSource, an event without an id inherits the previous id.
    else if (name === "id") this.#id = value;
  }
}
