// Assembles the page: follows the cluster's status, switches between views, and reports a lost connection.

import * as api from "./api.js";
import { askForTokens } from "./ask.js";
import * as clock from "./clock.js";
import { model } from "./cluster.js";
import { Conflicts } from "./conflicts.js";
import { h, render } from "./dom.js";
import { Feed } from "./feed.js";
import * as findings from "./findings.js";
import { Keys } from "./keys.js";
import { Stream } from "./live.js";
import { Overview } from "./overview.js";
import { Receipt } from "./receipt.js";
import * as token from "./token.js";
import { updateCountdowns } from "./values.js";
import { nodeName, plain, when } from "./words.js";

const byId = (id) => document.getElementById(id);

/** The node sends its status at least every 2 s. After this much silence, the page checks whether the node answers. */
const QUIET_MS = 5_000;
/** The polling interval of the current view if the token lacks the scope `status`. */
const POLL_MS = 5_000;

const views = {
  overview: new Overview(),
  conflicts: new Conflicts(announce),
  keys: new Keys(announce),
  feed: new Feed(),
  write: new Receipt(),
};

let current = null;
let cluster = null;
/** When the last status arrived, and when the connection was lost, by the browser's clock. */
let lastStatusAt = null;
let lost = null;
/** The node's refusal, if the token lacks the scope `status`. */
let forbidden = null;

/** Shows the result of an action, and announces it to screen readers. */
function announce(words) {
  const element = byId("announcement");
  element.className = "announcement";
  render(element, words, " ", h("button", { type: "button", onclick: () => {
    element.replaceChildren();
    element.className = "unseen";
  } }, "OK"));
}

function onStatus(report) {
  lastStatusAt = new Date();
  forbidden = null;
  if (lost) {
    lost = null;
    announce(`${nodeName(report.node)} responds again.`);
  }
  cluster = model(report);
  views.overview.record(cluster);
  draw();
  findings.refresh().then((isNew) => isNew && draw());
  clock.refresh().then((isNew) => isNew && updateCountdowns());
}

function draw() {
  drawLiveness();
  drawVerdict();
  if (!cluster) return;
  const self = cluster.self;
  byId("node").textContent = self.name;
  byId("cluster").textContent = cluster.cluster;
  byId("version").textContent = self.facts ? `Causeway ${self.facts.version}.` : "";
  byId("conflict-count").hidden = !findings.conflictCount();
  byId("conflict-count").textContent = plain(findings.conflictCount());
  const sign = { bad: "✕ ", warn: "! " }[byId("verdict").dataset.level] ?? "";
  document.title = lost ? `? ${self.name} lost – Causeway` : `${sign}${self.name} – Causeway`;
  for (const view of Object.values(views)) {
    if (view === current || view === views.conflicts) view.update(cluster);
  }
}

function drawVerdict() {
  const { level, words } = verdictNow();
  const line = byId("verdict");
  line.hidden = !words;
  line.dataset.level = level;
  const worst = cluster ? findings.all()[0] : null;
  const reveal = () => byId("findings")?.scrollIntoView();
  render(line, words, worst ? [" ", h("a", { href: "#/", onclick: reveal }, findings.message(worst))] : null);
}

function verdictNow() {
  if (cluster) return findings.verdict({ isConnected: !lost && !token.isWanted() });
  // The token form already explains the situation.
  if (token.isWanted()) return { level: "unknown", words: "" };
  return { level: "unknown", words: forbidden ? `No cluster status. ${forbidden.message}` : "Loading the cluster's status." };
}

function drawLiveness() {
  const state = lost ? "lost" : token.isWanted() ? "wanting" : forbidden ? "forbidden" : lastStatusAt ? "live" : "connecting";
  const words = { lost: "no connection", wanting: "no token", forbidden: "no status", live: "live", connecting: "connecting" }[state];
  const element = byId("liveness");
  element.dataset.state = state;
  if (element.textContent !== words) element.textContent = words;
  byId("lost").hidden = !lost;
  document.body.classList.toggle("is-lost", Boolean(lost) || token.isWanted());
}

/** Handles a failure of the stream. If plain requests still work, the page polls instead. */
async function down(refused) {
  try {
    if (refused.isForbidden) throw refused;
    onStatus(await api.cluster());
  } catch (error) {
    if (error.isForbidden) forbid(error);
    else if (!lost) {
      lost = lastStatusAt ?? new Date();
      const name = cluster?.self.name ?? "this node";
      render(byId("lost"), h("strong", {}, `This page has lost its connection to ${name}.`),
        ` The node has not responded since `, when(lost.toISOString()), ". ",
        cluster ? "The page shows the last known state. " : "",
        "You can use the console of another node. Retrying every second.");
    }
    draw();
  }
}

/** Removes the cluster's status from the page, because it would look current. */
function forbid(error) {
  lost = null;
  forbidden = error;
  cluster = null;
  findings.forget();
  views.overview.update(null);
  byId("conflict-count").hidden = true;
  document.title = "Causeway";
}

const statusStream = new Stream({
  url: () => "/cluster/events",
  events: { cluster: onStatus },
  quiet_ms: QUIET_MS,
  down,
});

/** `#/conflicts`, `#/keys?database=N&match=PATTERN&key=K`, `#/write/DOT`. */
function route() {
  const [path, query = ""] = location.hash.replace(/^#\/?/, "").split("?");
  const [name, dot] = path.split("/");
  const parameters = Object.fromEntries(query.split("&").filter(Boolean).map((pair) => {
    const [key, value = ""] = pair.split("=");
    return [key, decode(value)];
  }));
  if (name === "write") return ["write", { dot: dot ? decode(dot) : null }];
  return [Object.hasOwn(views, name) ? name : "overview", parameters];
}

function decode(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

function navigate(event) {
  const [name, parameters] = route();
  const next = views[name];
  const moved = next !== current;
  if (moved) {
    current?.hide();
    current?.element.remove();
    current = next;
    byId("main").append(next.element);
  }
  for (const link of document.querySelectorAll("nav a")) {
    if (link.dataset.view === name) link.setAttribute("aria-current", "page");
    else link.removeAttribute("aria-current");
  }
  drawVerdict();
  next.show(parameters);
  if (cluster) next.update(cluster);
  if (event && moved) {
    next.element.querySelector("h1").focus();
    scrollTo(0, 0);
  }
}

byId("zone").textContent = Intl.DateTimeFormat().resolvedOptions().timeZone;
byId("skip").onclick = (event) => {
  event.preventDefault();
  byId("main").focus();
};
addEventListener("hashchange", navigate);
token.listen((isWanted) => {
  // A node that asks for a token is reachable.
  if (isWanted) lost = null;
  draw();
});
askForTokens(() => {
  navigate();
  current.element.querySelector("h1").focus();
});
setInterval(() => {
  if (forbidden && !document.hidden) current.update(null);
}, POLL_MS);
setInterval(updateCountdowns, 1_000);
navigate();
statusStream.open();
