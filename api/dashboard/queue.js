// @ts-check
// The queued messages of one persistent session, and the dialog that deletes them.

import { button, failure, h, notice } from "./dom.js";
import { ask, query } from "./api.js";
import { confirm, dialog, unlessMore } from "./dialog.js";
import { bytes, decode, exact, plural } from "./format.js";
import { List } from "./list.js";
import { preview, showPayload } from "./payload.js";
import { table } from "./table.js";
import { time } from "./time.js";

const PAGE_ROWS = 50;

/** @typedef {{ number: number, topic: string, qos: number, client_id: string, queued_at_ms: number, in_flight: boolean, payload: string, payload_len: number }} Queued */

/**
 * The queue of a client, the oldest message first.
 * @param {string} id
 */
export function queueList(id) {
  return new List({
    label: "Queued messages",
    read: async (_, after) => {
      const { body } = await ask(`/client/queue${query({ clientid: id, after, limit: PAGE_ROWS })}`);
      return { rows: body.items, next: body.has_more ? body.items.at(-1).number : null, total: body.count, unreachable: [] };
    },
    draw: ({ rows }) => queueTable(rows),
    empty: () => h("p", {}, "No messages are queued."),
  });
}

/**
 * The parts of a session that access rules deny, and their deadline.
 * @param {{ subscriptions: number, withheld_messages: number, until_ms: number | null }} parts
 */
export function suspendedParts(parts) {
  const deadline = parts.until_ms ? `, kept until ${time(parts.until_ms)}` : "";
  return `${plural(parts.subscriptions, "subscription")} and ${plural(parts.withheld_messages, "withheld message")}${deadline}`;
}

/** @param {Queued[]} rows */
function queueTable(rows) {
  /** @type {import("./table.js").Column<Queued>[]} */
  const columns = [
    { title: "Topic", phone: "lead", cell: (row) => button(row.topic, () => showPayload(row.topic, decode(row.payload)), { class: "link" }) },
    { title: "Payload", cell: (row) => preview(decode(row.payload)) },
    { title: "Size", kind: "number", phone: "side", cell: (row) => bytes(row.payload_len) },
    { title: "QoS", kind: "number", phone: "hidden", cell: (row) => String(row.qos) },
    { title: "Queued", kind: "fixed", phone: "hidden", cell: (row) => `${time(row.queued_at_ms)}${row.in_flight ? ", in flight" : ""}` },
  ];
  return table({ label: "Queued messages", columns, rows, attributes: (row) => ({ "data-number": String(row.number) }) });
}

/**
 * @param {string} id
 * @param {(text: string) => void} done
 */
export async function askToEmpty(id, done) {
  const title = "Empty this queue?";
  const measure = async () => {
    const { body } = await ask(`/client/queue${query({ clientid: id, limit: 1 })}`);
    return { all: body.count + (body.withheld ?? 0), size: body.bytes };
  };
  try {
    const { all, size } = await measure();
    confirm({
      title,
      content: [notice("warn", `${exact(id)} loses ${plural(all, "queued message")} (${bytes(size)}).`), h("p", {}, "Its session and subscriptions stay.")],
      verb: `Delete ${plural(all, "message")}`,
      check: unlessMore(all, "queued message", async () => (await measure()).all),
      act: () => ask(`/client/queue${query({ clientid: id })}`, { method: "DELETE" }),
      done: (answer) => done(`Deleted ${plural(answer.body.count, "queued message")} of ${exact(id)}.`),
    });
  } catch (error) {
    dialog(title, failure(error));
  }
}
