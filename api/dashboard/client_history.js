// @ts-check
// Past events of clients: the history on a client's page, and the former subscribers of a topic.

import { ask, query } from "./api.js";
import { badge, failure, h, missing, update, written } from "./dom.js";
import { count, shortened, visible } from "./format.js";
import { clientLink } from "./losses.js";
import { table } from "./table.js";
import { time } from "./time.js";

/**
 * @typedef {{ clientid: string, event: string, node_id: number, count: number, first_at_ms: number, last_at_ms: number,
 *   reason: string, username: string, ip_address: string, topics: string[] }} PastEvent
 */

/** @type {Record<string, "ok" | "warn">} Other events are neutral. */
const MARKS = { connected: "ok", refused: "warn", subscription_refused: "warn", publish_denied: "warn", receive_denied: "warn", messages_lost: "warn" };

/** @type {import("./table.js").Column<PastEvent>[]} */
const COLUMNS = [
  { title: "Event", kind: "fixed", phone: "side", cell: ({ event }) => badge(MARKS[event] ?? "idle", event[0].toUpperCase() + event.slice(1).replace("_", " ")) },
  { title: "Details", phone: "bare", isProse: true, cell: (row) => [visible(row.reason), ...row.topics.flatMap((topic) => [" · ", h("code", {}, written(shortened(topic)))])] },
  { title: "Repeats", isProse: true, cell: (row) => (row.count > 1 ? `${count(row.count)} times since ${time(row.first_at_ms)}` : "–") },
  { title: "From", cell: (row) => written([shortened(row.username), row.ip_address].filter(Boolean).join(", ") || "–") },
  { title: "Node", kind: "number", cell: (row) => String(row.node_id) },
];

/**
 * Asks for the history of a client, and shows it in `place`.
 * @param {HTMLElement} place
 * @param {string} clientid
 */
export async function drawHistory(place, clientid) {
  const content = await ask(`/client/history${query({ clientid })}`).then(historyOf, (error) => [failure(error)]);
  update(place, h("div", { class: "section-head" }, h("h2", {}, "History")), ...content);
}

/** @param {import("./api.js").Answer} answer */
function historyOf({ body, unreachable }) {
  /** @type {typeof COLUMNS} */
  const columns = [{ title: "Time", kind: "fixed", phone: "lead", cell: (row) => time(row.last_at_ms) }, ...COLUMNS];
  const rows = [...body.events].reverse();
  return [
    missing(unreachable, "Events there are missing."),
    rows.length ? table({ label: "Events, newest first", columns, rows }) : h("p", { class: "panel empty" }, "No events."),
    h("p", { class: "foot" }, `Complete since ${time(body.complete_since_ms)}.`),
  ];
}

/** @param {PastEvent[]} rows */
export function formerSubscribers(rows = []) {
  const label = "Subscriptions that ended lately, or were refused";
  /** @type {typeof COLUMNS} */
  const columns = [{ title: "Client", phone: "lead", cell: (row) => clientLink(row.clientid) }, ...COLUMNS.slice(0, 2), { title: "Time", kind: "fixed", cell: (row) => time(row.last_at_ms) }];
  return rows.length ? [h("h2", {}, label), table({ label, columns, rows })] : null;
}
