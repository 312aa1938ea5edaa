// @ts-check
// Starts the page: the menu, the view that the URL names, and the state of the cluster above it.

import { badge, failure, h, heading, show, update } from "./dom.js";
import { ask, token, whenAccessKnown, whenUnauthorized } from "./api.js";
import { watch } from "./findings.js";
import { askForToken, logOut } from "./login.js";
import { follow, lacksQuorum, start } from "./live.js";
import { learnPages } from "./nodes.js";
import { drawAlarm, pulse } from "./service.js";
import { zone } from "./time.js";
import * as audit from "./audit.js";
import * as bans from "./bans.js";
import * as clients from "./clients.js";
import * as cluster from "./cluster.js";
import * as connectors from "./connectors.js";
import * as delayed from "./delayed.js";
import * as doctor from "./doctor.js";
import * as events from "./events.js";
import * as groups from "./groups.js";
import * as machines from "./machines.js";
import * as node from "./node.js";
import * as plugins from "./plugins.js";
import * as policy from "./policy.js";
import * as publish from "./publish.js";
import * as rates from "./rates.js";
import * as retained from "./retained.js";
import * as roles from "./roles.js";
import * as routes from "./routes.js";
import * as shareGroups from "./share_groups.js";
import * as streams from "./streams.js";
import * as subscriptions from "./subscriptions.js";
import * as timeline from "./timeline.js";
import * as tokens from "./tokens.js";
import * as topics from "./topics.js";
import * as traffic from "./traffic.js";
import * as users from "./users.js";

/** @typedef {{ title: string, open: (place: Element, parameters: URLSearchParams) => any }} View `open` may return a cleanup function. */

/** @type {Map<string, View>} By the first part of the URL after `#/`. */
const VIEWS = new Map([
  ["cluster", { title: "Cluster", open: cluster.open }],
  ["nodes", { title: "Nodes", open: machines.open }],
  ["doctor", { title: "Doctor", open: doctor.open }],
  ["history", { title: "History", open: timeline.open }],
  ["node", { title: "Node", open: node.open }],
  ["rates", { title: "Rates", open: rates.open }],
  ["plugins", { title: "Plugins", open: plugins.open }],
  ["clients", { title: "Clients", open: clients.open }],
  ["traffic", { title: "Traffic", open: traffic.open }],
  ["events", { title: "Live events", open: events.open }],
  ["bans", { title: "Bans", open: bans.open }],
  ["topics", { title: "Topics", open: topics.open }],
  ["subscriptions", { title: "Subscriptions", open: subscriptions.open }],
  ["shares", { title: "Share groups", open: shareGroups.open }],
  ["routes", { title: "Routes", open: routes.open }],
  ["publish", { title: "Publish", open: publish.open }],
  ["retained", { title: "Retained", open: retained.open }],
  ["delayed", { title: "Delayed", open: delayed.open }],
  ["streams", { title: "Streams", open: streams.open }],
  ["connectors", { title: "Connectors", open: connectors.open }],
  ["users", { title: "Users", open: users.open }],
  ["groups", { title: "Groups", open: groups.open }],
  ["roles", { title: "Roles", open: roles.open }],
  ["policy", { title: "Authentication", open: policy.open }],
  ["tokens", { title: "API tokens", open: tokens.open }],
  ["audit", { title: "Audit trail", open: audit.open }],
]);
/** The headings of the menu, by the first view below each. */
const HEADINGS = new Map([["cluster", "Operation"], ["clients", "Connections"], ["topics", "Messages"], ["retained", "Storage"], ["users", "Access"]]);
/** These views ask the nodes themselves, so they are current without a quorum, too. */
const LIVE_VIEWS = new Set(["cluster", "nodes", "doctor", "history", "node", "rates", "plugins", "events"]);
/** The views of a token that reaches only the accounts. */
const ACCOUNT_VIEWS = new Set(["users", "groups", "roles", "policy", "audit"]);

const byId = (/** @type {string} */ id) => /** @type {HTMLElement} */ (document.getElementById(id));
const [nav, main, menu, alarm, beat, logout] = ["nav", "view", "menu", "alarm", "pulse", "logout"].map(byId);
/** @type {(() => void) | null} */
let leave = null;
/** @type {import("./api.js").Access} */
let access = "full";
let hasBegun = false;
let clusterName = "";

/** @param {string} id */
const isOffered = (id) => VIEWS.has(id) && (access !== "accounts" || ACCOUNT_VIEWS.has(id));

function route() {
  const [name, parameters] = location.hash.replace(/^#\/?/, "").split("?");
  const id = isOffered(name) ? name : access === "accounts" ? "users" : "cluster";
  const { title, open } = /** @type {View} */ (VIEWS.get(id));
  leave?.();
  for (const link of nav.querySelectorAll("a")) {
    if (link.dataset.view === (id === "node" ? "nodes" : id)) link.setAttribute("aria-current", "page");
    else link.removeAttribute("aria-current");
  }
  show(menu, h("span", {}, title));
  showName(clusterName);
  toggleMenu(false);
  // Each view gets a new container, so a late response for an earlier view renders into a detached element.
  const place = h("div", { class: LIVE_VIEWS.has(id) ? "view" : "view replicated", "data-view": id });
  show(main, !LIVE_VIEWS.has(id) && h("p", { class: "notice warn if-no-quorum" }, "Without a quorum, this page shows the state from before the outage."), place);
  scrollTo(0, 0);
  leave = open(place, new URLSearchParams(parameters)) || null;
}

/** @param {string} name */
function showName(name) {
  clusterName = name;
  show(byId("cluster-name"), name);
  document.title = [menu.textContent, name, "RaftMQ"].filter(Boolean).join(" · ");
}

/**
 * On a phone, the menu is closed until the user opens it.
 * @param {boolean} isOpen
 */
function toggleMenu(isOpen) {
  menu.setAttribute("aria-expanded", String(isOpen));
  nav.classList.toggle("open", isOpen);
}

/** @param {import("./live.js").Live} live */
function tell(live) {
  logout.hidden = token.get() === null;
  document.body.classList.toggle("stale", live.isLost);
  document.body.classList.toggle("no-quorum", lacksQuorum());
  drawAlarm(alarm, live);
  update(beat, pulse(live));
}

/**
 * The number of findings beside *Doctor*.
 * @param {import("./findings.js").Diagnosis} diagnosis
 */
function count({ critical, warnings }) {
  const found = critical || warnings;
  const text = critical ? `${critical} critical` : `${warnings} warning${warnings === 1 ? "" : "s"}`;
  for (const place of document.querySelectorAll(".findings-count")) {
    show(place, found ? h("span", { class: `count ${critical ? "bad" : "warn"}`, title: text }, String(found), h("span", { class: "unseen" }, ` ${text}`)) : null);
  }
}

/** @param {import("./api.js").Access} known */
function learnAccess(known) {
  // A token for the accounts has another menu and no polls, so a change to or from it needs a new page.
  if (hasBegun && (known === "accounts") !== (access === "accounts")) location.reload();
  access = known;
  document.body.classList.toggle("read-only", access === "read-only");
}

/**
 * A node without a token gives other machines only the files of this page. Its answer names the remedy.
 * @param {import("./api.js").ApiError} error
 */
function showRefusal(error) {
  show(beat, badge("idle", "No access"));
  show(main, heading("No access", "Change the setting below, restart the nodes, and reload this page."), failure(error));
}

function begin() {
  hasBegun = true;
  const offered = [...VIEWS].filter(([id]) => isOffered(id) && id !== "node");
  show(nav, offered.map(([id, { title }]) => [HEADINGS.has(id) && h("h2", {}, HEADINGS.get(id)), h("a",
    { href: `#/${id}`, "data-view": id, "data-needs-full-token": id === "tokens" },
    title, id === "doctor" ? h("span", { class: "findings-count" }) : null)]), h("p", { class: "zone" }, `Times: ${zone()}`));
  addEventListener("hashchange", route);
  // A link to the present page changes no address, and reads the page again.
  addEventListener("click", ({ target }) => {
    if (target instanceof Element && target.closest("a")?.href === location.href) route();
  });
  route();
  if (access === "accounts") {
    logout.hidden = false;
    show(beat, badge("idle", "This token reaches only the accounts"));
    return;
  }
  follow(tell);
  watch(count);
  learnPages(showName);
  start();
}

menu.addEventListener("click", () => toggleMenu(menu.getAttribute("aria-expanded") !== "true"));
logout.addEventListener("click", logOut);
byId("skip").addEventListener("click", (event) => { event.preventDefault(); main.focus(); });
whenUnauthorized(askForToken);
whenAccessKnown(learnAccess);
addEventListener("unhandledrejection", (event) => main.prepend(failure(event.reason)));
// Every token may read the index, whose answer names the scope. After a failure, the status bar reports the cause.
ask("", { patience: 5_000 }).then(begin, (error) => (error.status === 403 ? showRefusal(error) : begin()));
