// @ts-check
// The details of one client, and the dialog that ends its session.

import { adminButton, badge, facts, failure, h, missing, notice, show } from "./dom.js";
import { ask, query } from "./api.js";
import { askToBan } from "./bans.js";
import { confirm, dialog } from "./dialog.js";
import { count, plural } from "./format.js";
import { showQueue } from "./queue.js";
import { span, time } from "./time.js";

/** @typedef {import("./dom.js").Child} Child */

/** @type {Record<number, string>} */
const VERSIONS = { 3: "3.1", 4: "3.1.1", 5: "5.0" };
/** The expiry of a session that never ends by itself. */
const FOR_EVER = 0xffff_ffff;

/** @param {any} row */
export const versionOf = (row) => VERSIONS[row.proto_ver] ?? String(row.proto_ver);

/**
 * The API writes `undefined` for a client without a user name.
 * @param {any} row
 */
export const userOf = (row) => (row.username === "undefined" ? "–" : row.username);

/** @param {any} row */
export const unknownAt = (row) => `unknown (node ${row.node_id} does not answer)`;

/**
 * Shows a client.
 * @param {string} id
 * @param {(text: string) => void} done Receives the result of an action, which makes the list stale.
 */
export async function showClient(id, done) {
  const content = h("div", { "aria-busy": "true" }, "Asking its node…");
  const to = (/** @type {string} */ title, /** @type {string} */ href) => h("a", { class: "button", href, onclick: () => box.close() }, title);
  const places = [to("Subscriptions", `#/subscriptions${query({ clientid: id })}`), to("Live events", `#/events${query({ clientid: id })}`)];
  const change = h("span", { class: "actions" });
  const box = dialog(id, content, { actions: [...places, change] });
  try {
    const { body, unreachable } = await ask(`/client${query({ clientid: id })}`);
    const close = (/** @type {() => void} */ next) => () => { box.close(); next(); };
    show(change,
      adminButton("Queue…", close(() => showQueue(id, done)), { "data-action": "queue" }),
      adminButton("Ban…", close(() => askToBan({ as: "clientid", who: id }, done)), { class: "danger" }),
      adminButton(body.connected ? "Disconnect…" : "End session…", close(() => askToEnd(body, done)), { class: "danger", "data-action": "kick" }));
    show(content, missing(unreachable, "The state of this client is unknown."), facts(factsOf(body)));
  } catch (error) {
    show(content, failure(error));
  }
  content.removeAttribute("aria-busy");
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
    ["Subscriptions", count(row.subscriptions_cnt)],
    ["Queue", known(`${count(row.mqueue_len)} of ${count(row.max_mqueue)}`)],
    ["In flight", known(`${count(row.inflight)} of ${count(row.max_inflight)}`)],
    ["Will", will ? `${will.topic}, QoS ${will.qos}${will.retain ? ", retained" : ""}` : "none"],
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
 * Asks before a session ends, and says what is lost with it.
 * @param {any} row
 * @param {(text: string) => void} done
 */
function askToEnd(row, done) {
  const { clientid: id, connected, mqueue_len: queue, mqueue_known: isKnown, node_id: node } = row;
  const lost = isKnown ? `${plural(queue, "message")} ${queue === 1 ? "is" : "are"} lost` : "an unknown number of messages is lost";
  const first = connected ? `${id} is disconnected, and its session with all subscriptions ends.` : `${id} is offline. This ends its session with all subscriptions.`;
  const queued = isKnown ? `${plural(queue, "queued message")} ${queue === 1 ? "is" : "are"} lost.`
    : `Its queued messages are lost. Their number is unknown, because node ${node} does not answer.`;
  confirm({
    title: connected ? "Disconnect this client?" : "End this session?",
    content: [h("p", {}, first), queue || !isKnown ? notice("warn", queued) : h("p", {}, "No messages are queued."), h("p", {}, "The client can connect again.")],
    verb: queue || !isKnown ? `End session (${lost})` : connected ? "Disconnect" : "End session",
    act: () => ask(`/client${query({ clientid: id })}`, { method: "DELETE" }),
    done: () => done(connected ? `${id} was disconnected, and its session ended.` : `The session of ${id} was ended.`),
  });
}
