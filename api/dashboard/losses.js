// @ts-check
// Lost messages: their causes, their sums, and the clients that lost most in the last minutes.

import { failure, h, missing, notice, show, written } from "./dom.js";
import { query } from "./api.js";
import { examine } from "./findings.js";
import { count, plural, shortened } from "./format.js";
import { UNWANTED } from "./samples.js";
import { table } from "./table.js";

/** The doctor's code for a client that loses messages. */
export const LOST = "messages_lost";
export const LOSSES_PAGE = "#/events?event=dropped";

/**
 * Why messages were lost.
 * @type {Record<string, string>}
 */
const LOSSES = {
  offline: "the client is offline, and QoS 0 is not queued",
  queue_full: "the client's queue is full",
  slow_reader: "the client reads too slowly",
  too_large: "the message is larger than the client accepts",
  unknown_alias: "the client resent the message with a topic alias of its previous connection",
  expired: "the message expired in the queue",
  evicted: "access rules withheld the message, and live messages needed its memory",
  damaged: "the message waited on disk, and its file was damaged on every node",
  no_disk: "the backlogs are short of disk space, and this one is among the largest",
  no_room: "the queues are short of memory, and this one is among the largest",
  node_down: "the node of a subscriber was down",
  not_bridged: "a bridge could not pass the message on",
  no_session: "the session has ended",
  not_stored: "the cluster could not store the retained or delayed message",
  purged: "an operator emptied the queue",
  refused: "the member of a consumer group refused the job",
  session_ended: "the session ended while the messages were queued",
  session_expired: "the session expired while the messages were queued",
  set_aside: "the client's connection has ended three times on the message, which has a control character",
  unchecked: "the access server gave no valid answer",
  shard_full: "this node has too much to do",
  link_full: "the link to another node is full",
  publisher_moved: "the message was late, and its publisher has connected to another node",
};

/** @param {string} reason */
export const causeOf = (reason) => LOSSES[reason] ?? reason.replaceAll("_", " ");

/** The reasons for which a subscriber misses messages that it expects: `Gravity::Grave` in the broker. */
const GRAVE = ["damaged", "evicted", "no_disk", "no_room", "not_bridged", "not_stored", "queue_full", "session_expired", "set_aside", "too_large", "unknown_alias"];

/**
 * The time of the last unwanted loss among the samples, or `undefined`.
 * @param {import("./live.js").Live} live
 */
export const lastLossAt = ({ samples }) => samples.filter(({ nodes }) => Object.values(nodes).some((values) => values.dropped)).at(-1)?.at;

/**
 * The recent losses of a client, without the intended discards.
 * @param {{ dropped_recently: number, discarded_recently?: number }} client
 */
export const lostRecently = (client) => client.dropped_recently - (client.discarded_recently ?? 0);

/**
 * A notice of unwanted losses, because a burst leaves the rate at 0 a moment later.
 * @param {import("./live.js").LiveNode[]} nodes
 */
export function lossNotice(nodes) {
  const total = (/** @type {string} */ reason) => nodes.reduce((sum, node) => sum + (node.metrics?.[`messages.dropped.${reason}`] ?? 0), 0);
  const reasons = UNWANTED.filter(total).sort((one, other) => total(other) - total(one));
  if (!reasons.length) return null;
  const all = reasons.reduce((sum, reason) => sum + total(reason), 0);
  return notice(reasons.some((reason) => GRAVE.includes(reason)) ? "bad" : "warn",
    h("strong", {}, `Lost since the nodes started: ${nodes.some((node) => node.error) ? "at least " : ""}${plural(all, "message")}`),
    reasons.length > 1 ? [". ", reasons.map((reason) => `${count(total(reason))} because ${causeOf(reason)}. `)] : `, because ${causeOf(reasons[0])}. `,
    h("a", { href: LOSSES_PAGE }, "Show the clients"));
}

/**
 * Fills `place` with a table of these clients.
 * @param {Element} place
 */
export async function showLosses(place) {
  show(place, h("p", { class: "foot" }, "Looking for the clients that lose most…"));
  try {
    const { findings, unreachable } = await examine();
    const lost = findings.filter((finding) => finding.code === LOST);
    show(place, h("h2", {}, "Clients that lost most in the last minutes"), missing(unreachable, "Losses there are unknown."), lost.length ? lossTable(lost) : h("p", { class: "foot" }, "No client lost a message."), h("h2", {}, "Each loss and discard, as it happens"));
  } catch (error) {
    show(place, failure(error));
  }
}

/** @param {import("./findings.js").Finding[]} findings */
function lossTable(findings) {
  /** @type {import("./table.js").Column<import("./findings.js").Finding>[]} */
  const columns = [
    { title: "Client", phone: "lead", cell: ({ evidence }) => (evidence?.client_id ? clientLink(evidence.client_id) : "unknown") },
    { title: "Lost messages", kind: "number", phone: "side", cell: ({ evidence }) => count(evidence?.messages) },
    { title: "Why, and what to do", phone: "bare", isProse: true, cell: ({ message, fix }) => `${message.replace(/^.*?: (?=[^:]*$)/, "")} ${fix ?? ""}` },
  ];
  return table({ label: "Clients that lost most", columns, rows: findings });
}

/** @param {string} id */
export const clientLink = (id) => h("a", { class: "client", href: `#/clients${query({ id })}` }, written(shortened(id)));
