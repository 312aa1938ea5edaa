// @ts-check
// The persistent sessions and the groups that read a stream.

import { adminButton, badge, button, h } from "./dom.js";
import { ask } from "./api.js";
import { named } from "./accounts.js";
import { count, exact } from "./format.js";
import { List } from "./list.js";
import { live, streamOf } from "./live.js";
import { pathOf } from "./stream_forms.js";
import { editGroup, showRefused } from "./stream_groups.js";
import { table } from "./table.js";
import { span, time } from "./time.js";

/**
 * @typedef {{ kind: "session" | "group", name: string, filter: string, position: number, lag: number,
 *   lag_seconds: number, missed: number, in_flight: number, connected: boolean, at_risk: boolean, dead_letters: number,
 *   suspended_until_ms?: number, refused: number, max_deliveries: number, order?: string, deadline_seconds?: number }} Reader
 */

const PAGE_ROWS = 20;

/**
 * @param {Reader} reader
 * @param {string} stream
 */
function stateOf({ kind, name, connected, at_risk: isAtRisk, suspended_until_ms: until }, stream) {
  if (until) return badge("warn", `Suspended until ${time(until)}`);
  const stalls = live.stalls.filter((stall) => stall.name === name && (stall.kind === "stream_group") === (kind === "group"));
  if (stalls.some((stall) => stall.kind === "session" || streamOf(stall) === stream)) return badge("bad", "Stuck");
  if (isAtRisk) return badge("bad", connected ? "At risk" : "Offline, at risk");
  return connected ? badge("ok", "Connected") : badge("idle", "Offline");
}

/** @param {Reader} reader */
function kindOf({ kind, order }) {
  if (kind !== "group") return "Session";
  return order === "none" ? "Group" : "Ordered group";
}

/** @type {(stream: string, list: List) => import("./table.js").Column<Reader>[]} */
const columnsOf = (stream, list) => [
  { title: "Reader", phone: "lead", cell: (row) => [h("strong", {}, named(row.name)), h("span", { class: "about" }, exact(row.filter))] },
  { title: "Kind", kind: "fixed", phone: "bare", cell: kindOf },
  { title: "State", kind: "fixed", phone: "side", cell: (row) => stateOf(row, stream) },
  { title: "Position", kind: "number", phone: "hidden", cell: (row) => String(row.position) },
  { title: "Lag", kind: "number", cell: (row) => count(row.lag) },
  { title: "Behind", kind: "number", cell: (row) => span(row.lag_seconds * 1_000) },
  { title: "In flight", kind: "number", phone: "hidden", cell: (row) => count(row.in_flight) },
  { title: "Missed", kind: "number", cell: (row) => (row.missed ? badge("warn", count(row.missed)) : "0") },
  { title: "Dead letters", kind: "number", phone: "hidden", cell: (row) => (row.dead_letters ? badge("warn", count(row.dead_letters)) : "0") },
  { title: "Refused", kind: "number", phone: "hidden", cell: (row) => (row.refused ? button(count(row.refused), () => showRefused(stream, row), { class: "link", "data-action": "refused" }) : "0") },
  { title: "Action", kind: "fixed", phone: "bare", cell: (row, at) => row.order !== undefined && !row.name.startsWith("connector/") && adminButton("Settings…", () => editGroup(stream, row, (text) => list.say(at, text)), { "data-action": "group" }) },
];

/**
 * The readers of a stream, the one with the largest lag first.
 * @param {string} name
 */
export function readerList(name) {
  /** @type {List} */
  const list = new List({
    label: "Readers",
    read: async (_, place) => {
      // The API has no cursor for readers.
      const first = place ?? 0;
      const { body, unreachable } = await ask(`${pathOf(name)}/readers?limit=${first + PAGE_ROWS}`);
      const rows = body.items.slice(first);
      return { rows, next: body.has_more && rows.length === PAGE_ROWS ? first + PAGE_ROWS : null, total: body.count, unreachable };
    },
    draw: ({ rows }, remark) => [
      table({ label: "Readers", columns: columnsOf(name, list), rows, remark, attributes: (row) => ({ "data-reader": row.name }) }),
      rows.some((row) => row.at_risk) && h("p", { class: "caption" }, "At risk: the reader's unread messages have reached 80 % of a limit of the stream."),
    ],
    empty: () => h("p", {}, "No persistent session and no group reads this stream."),
  });
  return list;
}
