// @ts-check
// The messages of a stream, in pages from a start.

import { button, h, notice } from "./dom.js";
import { ask, query } from "./api.js";
import { bytes, decode, plural } from "./format.js";
import { List } from "./list.js";
import { preview, showPayload } from "./payload.js";
import { field, input, searchForm, valuesOf } from "./search.js";
import { pathOf } from "./stream_forms.js";
import { table } from "./table.js";
import { time, withZone } from "./time.js";

/** @typedef {{ sequence: number, time: string, topic: string, qos: number, clientid: string, payload: string, encoding: string }} Message */

const PAGE_ROWS = 50;
/** A node scans a limited part of the stream for each request. One page makes at most this many requests. */
const REQUESTS_MAX = 20;

/** @param {Message} message */
const octetsOf = ({ payload, encoding }) => (encoding === "base64" ? decode(payload) : new TextEncoder().encode(payload));

/** @type {import("./table.js").Column<Message>[]} */
const COLUMNS = [
  { title: "Number", kind: "number", phone: "side", cell: (row) => String(row.sequence) },
  { title: "Time", kind: "fixed", phone: "bare", cell: (row) => time(row.time) },
  { title: "Topic", phone: "lead", cell: (row) => button(row.topic, () => showPayload(row.topic, octetsOf(row)), { class: "link" }) },
  { title: "Payload", phone: "bare", cell: (row) => preview(octetsOf(row)) },
  { title: "Size", kind: "number", phone: "hidden", cell: (row) => bytes(octetsOf(row).length) },
  { title: "QoS", kind: "number", phone: "hidden", only: "wide", cell: (row) => String(row.qos) },
  { title: "Publisher", phone: "hidden", only: "wide", cell: (row) => row.clientid || "–" },
];

/**
 * Reads one page. With a rare topic, it can be empty although the stream goes on.
 * @param {string} name
 * @param {string} topic
 * @param {string | number} start
 */
async function readPage(name, topic, start) {
  /** @type {Message[]} */
  const messages = [];
  let [from, gap, isAtEnd] = [start, 0, false];
  for (let asked = 0; asked < REQUESTS_MAX && !isAtEnd && messages.length < PAGE_ROWS; asked += 1) {
    const { body } = await ask(`${pathOf(name)}/messages${query({ from, topic, limit: PAGE_ROWS - messages.length })}`);
    messages.push(...body.items);
    [from, gap, isAtEnd] = [body.next, gap + body.gap, body.at_end];
  }
  return { rows: messages, next: isAtEnd ? null : from, total: null, unreachable: [], gap };
}

/**
 * The search form and its list.
 * @param {string} name
 * @param {URLSearchParams} parameters
 */
export function messageSection(name, parameters) {
  if (document.body.classList.contains("read-only")) return { element: notice("idle", "Reading messages needs a full token."), search: async () => {} };
  const list = new List({
    label: "Messages",
    read: (values, place) => readPage(name, values.topic, place ?? withZone(values.from)),
    draw: ({ rows, gap }) => [
      gap > 0 && notice("warn", `The stream has dropped ${plural(gap, "message")} since this start.`),
      table({ label: "Messages", columns: COLUMNS, rows, attributes: (row) => ({ "data-sequence": String(row.sequence) }) }),
    ],
    empty: (_, { next }) => h("p", {}, next === null ? "No message was found." : `No message was found before number ${next}. The next page searches on.`),
  });
  const from = input("from", parameters.get("from"), { placeholder: "earliest, 1000, -2h, 2026-12-24 18:00:00" });
  const showNewest = async () => {
    const { body } = await ask(pathOf(name));
    from.value = String(Math.max(body.first_sequence, body.last_sequence + 1 - PAGE_ROWS));
    form.requestSubmit();
  };
  const fields = [
    h("input", { type: "hidden", name: "name", value: name }),
    field("From: a number, a time, or a time ago", from, { class: "field long" }),
    field("Topic filter", input("topic", parameters.get("topic"), { placeholder: "sensors/+/temperature" }), { class: "field long" }),
  ];
  const form = searchForm({ view: "streams", fields, run: (values) => list.search(values), verb: "Show" });
  form.append(button("Newest", showNewest, { "data-action": "newest" }));
  return { element: h("div", {}, form, list.element), search: () => list.search(valuesOf(form)) };
}
