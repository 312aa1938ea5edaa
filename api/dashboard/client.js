// @ts-check
// The page of one client: its state, losses, subscriptions and queue, and the dialogs that end its connection or session.

import { adminButton, badge, facts, failure, h, heading, missing, notice, show, update } from "./dom.js";
import { ask, query } from "./api.js";
import { askToBan, banNotice, banOf } from "./bans.js";
import { drawHistory } from "./client_history.js";
import { changedMeanwhile, confirm, unlessMore } from "./dialog.js";
import { examine } from "./findings.js";
import { count, exact, plural, shortened } from "./format.js";
import { byCursor, List } from "./list.js";
import { causeOf, LOST, lostRecently } from "./losses.js";
import { askToEmpty, queueList, suspendedParts } from "./queue.js";
import { askToSubscribe } from "./subscribe.js";
import { subscriptionTable } from "./subscriptions.js";
import { span, time } from "./time.js";
import { Trace } from "./trace.js";

/** @typedef {import("./dom.js").Child} Child */

/** @type {Record<number, string>} */
const VERSIONS = { 3: "3.1", 4: "3.1.1", 5: "5.0" };
/** The expiry of a session that never ends by itself. */
const FOR_EVER = 0xffff_ffff;
/** The pause between two requests for the client's state. */
const REFRESH_MS = 3_000;

/** @param {any} row */
export const versionOf = (row) => VERSIONS[row.proto_ver] ?? String(row.proto_ver);

/**
 * The API writes `undefined` for a client without a user name.
 * @param {any} row
 */
export const userOf = (row) => (row.username === "undefined" ? "–" : exact(row.username));

/** @param {any} row */
export const unknownAt = (row) => `unknown (node ${row.node_id} does not answer)`;

/**
 * @param {Element} view
 * @param {string} id
 */
export function openClient(view, id) {
  const page = new ClientPage(view, id);
  return () => page.close();
}

class ClientPage {
  /**
   * @param {Element} view
   * @param {string} id
   */
  constructor(view, id) {
    this.id = id;
    /** @type {any} The last answer of `/client`; `null` if there is none. */
    this.row = null;
    /** @type {import("./findings.js").Finding[] | null} The doctor's findings about its losses; `null`: not asked yet. */
    this.findings = null;
    this.said = h("div", {});
    this.ban = h("div", {});
    this.actions = h("div", { class: "heading-actions" });
    this.lists = h("div", { hidden: true });
    this.state = h("section", { "aria-label": "State", "aria-busy": "true" }, "Asking its node…");
    this.subscriptions = new List({
      label: "Subscriptions",
      read: byCursor("/subscriptions"),
      draw: ({ rows }, remark) => subscriptionTable(rows, remark, this.subscriptions, "one"),
      empty: () => h("p", {}, "The client subscribes to nothing."),
    });
    this.queue = queueList(id);
    this.queuePlace = h("div", {});
    const subscribe = adminButton("Subscribe…", () => askToSubscribe(id, (text) => this.subscriptions.say(0, text)), { "data-action": "subscribe" });
    this.purge = adminButton("Empty the queue…", () => askToEmpty(id, (text) => this.say(text)), { class: "danger", "data-action": "purge" });
    const head = (/** @type {string} */ title, /** @type {Child} */ action) => h("div", { class: "section-head" }, h("h2", {}, title), action);
    show(this.lists, head("Subscriptions", subscribe), this.subscriptions.element, head("Queue", this.purge), this.queuePlace);
    const links = [h("a", { href: `#/events${query({ clientid: id })}` }, "Its live events"), " · ", h("a", { href: "#/clients" }, "All clients")];
    this.history = h("section", { "aria-label": "History" });
    this.trace = new Trace(id);
    show(view, heading(shortened(id), links, this.actions), this.said, this.ban, this.state, this.lists, this.history, this.trace.element);
    this.timer = 0;
    this.isClosed = false;
    /** @type {Promise<void> | null} The history asks all nodes, so the rest of the page does not wait for it. */
    this.askingHistory = null;
    this.refreshing = this.refresh();
  }

  close() {
    this.isClosed = true;
    this.trace.stop();
    clearTimeout(this.timer);
  }

  async refresh() {
    clearTimeout(this.timer);
    // A dialog is about to change the client.
    if (!document.querySelector("dialog[open]") && !(document.hidden && this.row)) {
      this.askingHistory ??= drawHistory(this.history, this.id).finally(() => { this.askingHistory = null; });
      this.drawBan();
      await ask(`/client${query({ clientid: this.id })}`).then((answer) => this.draw(answer), (error) => this.drawWithout(error));
    }
    clearTimeout(this.timer);
    if (!this.isClosed) this.timer = setTimeout(() => { this.refreshing = this.refresh(); }, REFRESH_MS);
  }

  /** @param {import("./api.js").Answer} answer */
  async draw({ body: row, unreachable }) {
    const before = this.row;
    this.row = row;
    const end = async () => {
      await this.refreshing;
      if (this.row) askToEnd(this.row, (text) => this.say(text));
    };
    update(this.actions,
      row.connected ? adminButton("Disconnect…", () => askToDisconnect(this.row, (text) => this.say(text)), { "data-action": "disconnect" }) : null,
      this.banButton(),
      adminButton("End session…", end, { class: "danger", "data-action": "kick" }));
    const list = facts(factsOf(row));
    list.classList.add("paired");
    const whole = shortened(this.id) === exact(this.id) ? null : facts([["Identifier", exact(this.id)]]);
    update(this.state, h("div", {}, missing(unreachable, "The state of this client is unknown."), lossOf(row, this.findings), (row.denied ?? []).map(denialOf)), h("div", { class: "panel" }, list, whole));
    this.state.removeAttribute("aria-busy");
    this.lists.hidden = false;
    if (!before) this.subscriptions.search({ clientid: this.id });
    else if (before.subscriptions_cnt !== row.subscriptions_cnt) this.subscriptions.reload();
    // A queue that only grows or shrinks is not read again, so that its rows stay under the reader's eyes.
    const shape = (/** @type {any} */ one) => `${one?.mqueue_bytes === null} ${one?.mqueue_len > 0}`;
    if (!before || shape(before) !== shape(row)) this.drawQueue(row);
    if ((lostRecently(row) || !row.node_answers) && !this.findings) this.askDoctor();
  }

  /** @param {any} row */
  drawQueue(row) {
    const why = row.mqueue_bytes === null ? "Only the queue of a persistent session can be read."
      : document.body.classList.contains("read-only") ? "Reading messages needs a full token." : null;
    this.purge.hidden = why !== null;
    show(this.queuePlace, why === null ? this.queue.element : h("p", { class: "panel empty" }, why));
    if (why === null) this.queue.search({});
  }

  /** Only the doctor knows the reason of a past loss, and the losses that other nodes count for a dead one. */
  async askDoctor() {
    this.findings = [];
    const { findings } = await examine().catch(() => ({ findings: [] }));
    this.findings = findings.filter(({ code, evidence }) => code === LOST && evidence?.client_id === this.id);
  }

  banButton() {
    return adminButton("Ban…", () => askToBan(this.id, (text) => this.say(text)), { class: "danger", "data-action": "ban" });
  }

  /** The state shows the error of a request, so this one shows none. */
  async drawBan() {
    const ban = await banOf({ as: "clientid", who: this.id }).catch(() => null);
    update(this.ban, ban && banNotice(ban, (text) => this.say(text)));
  }

  /** @param {import("./api.js").ApiError} error */
  drawWithout(error) {
    this.row = null;
    this.lists.hidden = true;
    update(this.actions, error.status === 404 && this.banButton());
    update(this.state, error.status !== 404 ? failure(error) : h("p", { class: "panel empty" }, "This client has no session."));
    this.state.removeAttribute("aria-busy");
  }

  /** @param {string} text */
  say(text) {
    show(this.said, h("p", { class: "said notice idle", role: "status" }, text));
    this.refreshing = this.refresh();
  }
}

/**
 * @param {any} row
 * @param {import("./findings.js").Finding[] | null} findings
 */
function lossOf(row, findings) {
  const { clientid, node_answers: isCounted } = row;
  const lost = isCounted ? lostRecently(row) : (findings ?? []).reduce((sum, { evidence }) => sum + evidence?.messages, 0);
  if (!lost) return null;
  const causes = (findings ?? []).map(({ evidence, fix }) => h("span", { class: "cause" }, `Cause: ${causeOf(evidence?.reason)}. ${fix ?? ""}`));
  return notice("bad", h("strong", {}, `This client lost ${plural(lost, "message")} in the last minutes. `),
    h("a", { href: `#/events${query({ event: "dropped", clientid })}` }, "Follow its losses"), causes);
}

/** @param {{ action: string, count: number, last_topic: string, last_at_ms: number, reason: string }} denial */
function denialOf({ action, count: messages, last_topic: topic, last_at_ms: at, reason }) {
  return notice("warn", h("strong", {}, `Denied: ${plural(messages, "message")} ${action === "publish" ? "from" : "for"} this client. `),
    `The last was on ${shortened(topic)} at ${time(at)}.`, h("span", { class: "cause" }, `Cause: ${reason}`));
}

/**
 * @param {any} row
 * @returns {([string, Child] | null)[]}
 */
function factsOf(row) {
  const will = row.last_will;
  const known = (/** @type {string} */ text) => (row.mqueue_known ? text : unknownAt(row));
  return [
    ["State", stateOf(row)],
    ["Node", String(row.node_id)],
    ["User", userOf(row)],
    ["Address", `${row.ip_address}:${row.port}`],
    ["Listener", row.listener || "unknown"],
    ["MQTT version", versionOf(row)],
    [row.connected ? "Connected since" : "Last connected", time(row.connected_at_ms)],
    row.disconnected_at_ms ? ["Disconnected since", time(row.disconnected_at_ms)] : null,
    ["Session", sessionOf(row)],
    ["Keep alive", row.keepalive ? `${count(row.keepalive)} s` : "off"],
    row.connected ? ["Messages", `${count(row.messages_in)} in and ${count(row.messages_out)} out on this connection`] : null,
    ["Subscriptions", count(row.subscriptions_cnt)],
    ["Queue", known(count(row.mqueue_len) + (row.mqueue_grows ? ", limited by memory alone" : ` of ${count(row.max_mqueue)}`))],
    row.suspended ? ["Suspended by access rules", suspendedParts(row.suspended)] : null,
    ["In flight", known(`${count(row.inflight)} of ${count(row.max_inflight)}`)],
    ["Lost recently", lostRecently(row) ? badge("bad", plural(lostRecently(row), "message")) : row.node_answers ? "none reported" : unknownAt(row)],
    row.discarded_recently ? ["Discarded recently", `${plural(row.discarded_recently, "message")}, as intended`] : null,
    ["Will", will ? `${exact(will.topic)}, QoS ${will.qos}${will.retain ? ", retained" : ""}` : "none"],
  ];
}

/** @param {any} row */
function stateOf(row) {
  if (!row.node_answers) return badge("idle", "Unknown");
  if (row.connected) return badge("ok", "Connected");
  return badge("idle", row.disconnected_reason ? `Offline: ${row.disconnected_reason}` : "Offline");
}

/** @param {any} row */
function sessionOf(row) {
  const began = `Began ${time(row.created_at_ms)}.`;
  if (row.expiry_interval === FOR_EVER) return `${began} Never expires.`;
  // For an offline session, the API returns the remaining time.
  if (!row.connected) return `${began} Expires in ${span(row.expiry_interval * 1_000)}, unless the client comes back.`;
  if (!row.expiry_interval) return `${began} Ends when the client disconnects.`;
  return `${began} Kept for ${span(row.expiry_interval * 1_000)} after the client disconnects.`;
}

/**
 * Asks before a connection is closed, and says whether its session stays.
 * @param {any} row
 * @param {(text: string) => void} done
 */
function askToDisconnect({ clientid, expiry_interval: expiry, last_will: will }, done) {
  const id = shortened(clientid);
  confirm({
    title: "Disconnect this client?",
    content: [
      expiry ? h("p", {}, `${id} keeps its session, with its subscriptions and queued messages.`)
        : notice("warn", `The session of ${id} is not persistent, so it ends with the connection.`),
      h("p", {}, `${will ? "Its will is published, as after a lost connection. " : ""}The client can connect again.`),
    ],
    verb: "Disconnect",
    act: () => ask(`/client/connection${query({ clientid })}`, { method: "DELETE" }),
    done: () => done(`${id} was disconnected.`),
    isHarmless: expiry > 0,
  });
}

/**
 * Asks before a session ends, and says what is lost with it.
 * @param {any} row
 * @param {(text: string) => void} done
 */
function askToEnd(row, done) {
  const { clientid, connected, mqueue_known: isKnown, node_id: node } = row;
  const queueOf = (/** @type {any} */ one) => one.mqueue_len + (one.suspended?.withheld_messages ?? 0);
  const queue = queueOf(row);
  const id = shortened(clientid);
  const lost = isKnown ? `${plural(queue, "message")} ${queue === 1 ? "is" : "are"} lost` : "an unknown number of messages is lost";
  const first = connected ? `${id} is disconnected, and its session with all subscriptions ends.` : `${id} ${row.node_answers ? "is offline" : "has a node that does not answer"}. This ends its session with all subscriptions.`;
  const queued = isKnown ? `${plural(queue, "queued message")} ${queue === 1 ? "is" : "are"} lost.`
    : `Its queued messages are lost. Their number is unknown, because node ${node} does not answer.`;
  const check = async () => {
    const { body: present } = await ask(`/client${query({ clientid })}`);
    if (present.connected && !connected) return changedMeanwhile("the client has connected");
    return isKnown ? unlessMore(queue, "queued message", async () => queueOf(present))() : null;
  };
  confirm({
    title: "End this session?",
    content: [h("p", {}, first), queue || !isKnown ? notice("warn", queued) : h("p", {}, "No messages are queued."), h("p", {}, "The client can connect again.")],
    verb: queue || !isKnown ? `End session (${lost})` : "End session",
    check,
    act: () => ask(`/client${query({ clientid })}`, { method: "DELETE" }),
    done: () => done(connected ? `${id} was disconnected, and its session ended.` : `The session of ${id} was ended.`),
  });
}
