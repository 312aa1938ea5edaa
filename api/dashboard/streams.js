// @ts-check
// Streams: the list of all, and the page of one, which `#/streams?name=…` opens.

import { adminButton, badge, facts, failure, h, heading, notice, show, update } from "./dom.js";
import { ask, query } from "./api.js";
import { chips, LINK_PRIORITY } from "./accounts.js";
import { bytes, count, plural } from "./format.js";
import { List } from "./list.js";
import { askToDelete, askToEmpty, editStream, pathOf, WHEN_FULL } from "./stream_forms.js";
import { messageSection } from "./stream_messages.js";
import { readerList } from "./stream_readers.js";
import { table } from "./table.js";
import { span, time } from "./time.js";
import { ofStream, TrendCharts } from "./trend.js";

/** @typedef {import("./stream_forms.js").Stream} Stream */

/** The pause between two requests for the figures of an open stream, or for the list while a node copies. */
const REFRESH_MS = 3_000;

/**
 * @param {Element} view
 * @param {URLSearchParams} parameters
 */
export function open(view, parameters) {
  const name = parameters.get("name");
  return name ? openOne(view, name, parameters) : openList(view);
}

/**
 * A text above a bar.
 * @param {string} text
 * @param {number} value
 * @param {number} max
 */
const fill = (text, value, max) => h("span", { class: "fill" }, text, h("progress", { value, max, "aria-hidden": "true" }));

/** @param {Stream} stream */
const sizeOf = (stream) => fill(`${bytes(stream.bytes)} of ${bytes(stream.max_bytes)}`, stream.bytes, stream.max_bytes);

/** @param {Stream} stream */
function ageOf(stream) {
  const [age, limit] = [stream.oldest_at ? Math.max(0, Date.now() - Date.parse(stream.oldest_at)) : 0, stream.max_age_seconds * 1_000];
  return limit ? fill(`${span(age)} of ${span(limit)}`, age, limit) : `${span(age)}, no limit`;
}

/**
 * Warnings and copies. Those that concern several streams appear once.
 * @param {Stream[]} streams
 */
function notices(streams) {
  const warnings = new Set(streams.flatMap((stream) => stream.warnings));
  const namesOf = (/** @type {string} */ warning) => streams.filter((stream) => stream.warnings.includes(warning)).map((stream) => stream.name);
  const copies = new Map(streams.flatMap((stream) => stream.copying).map((copy) => [copy.node_id, copy]));
  return [
    [...warnings].map((warning) => notice("warn", streams.length > 1 && h("strong", {}, `${namesOf(warning).join(", ")}: `), warning)),
    [...copies.values()].map(({ node_id: node, done_bytes: done, total_bytes: total }) => notice("idle",
      fill(`Node ${node} is copying the streams: ${bytes(done)} of ${bytes(total)}.`, done, total))),
  ];
}

/** @param {Element} view */
function openList(view) {
  /** @type {import("./table.js").Column<Stream>[]} */
  const columns = [
    { title: "Stream", phone: "lead", cell: (row) => h("a", { href: `#/streams${query({ name: row.name })}` }, row.name) },
    { title: "Topics", phone: "hidden", only: "wide", cell: (row) => topicsOf(row, 3) },
    { title: "Messages", kind: "number", phone: "side", cell: (row) => count(row.messages) },
    { title: "Size", kind: "fixed", phone: "bare", cell: sizeOf },
    { title: "Age", kind: "fixed", phone: "bare", cell: ageOf },
    { title: "Readers", kind: "number", cell: (row) => count(row.readers) },
    { title: "Largest lag", kind: "number", cell: (row) => count(row.lag_max) },
    { title: "Lost unread", kind: "number", cell: (row) => (row.lost_unread ? badge("warn", count(row.lost_unread)) : "0") },
  ];
  let isCopying = false;
  const list = new List({
    label: "Streams",
    read: async () => {
      const { body, unreachable } = await ask("/streams");
      isCopying = body.items.some((/** @type {Stream} */ stream) => stream.copying.length);
      return { rows: body.items, next: null, total: null, unreachable };
    },
    draw: ({ rows }, remark) => [notices(rows), table({ label: "Streams", columns, rows, remark, attributes: (row) => ({ "data-stream": row.name }) })],
    empty: () => h("p", {}, "This cluster has no streams."),
    lost: "A copy in progress can be missing.",
  });
  const add = adminButton("Add stream…", () => editStream(null, (text) => list.say(0, text)), { class: "primary", "data-action": "add" });
  show(view, heading("Streams", "The history of topics, on the disk of every node. Clients read it from any point.", add), list.element);
  list.search({});
  const [unfollow, timer] = [list.follow(), setInterval(() => isCopying && list.reload(), REFRESH_MS)];
  return () => { unfollow(); clearInterval(timer); };
}

/**
 * @param {Stream} stream
 * @param {number} most
 */
const topicsOf = (stream, most) => chips(stream.topics.map((name) => ({ name, priority: LINK_PRIORITY })), most);

/** @param {Stream} stream */
function factsOf(stream) {
  const numbers = stream.messages ? `, numbers ${stream.first_sequence} to ${stream.last_sequence}` : "";
  return facts([
    ["Topics", topicsOf(stream, Infinity)],
    ["Messages", `${count(stream.messages)}${numbers}`],
    ["Size", sizeOf(stream)],
    ["Age", ageOf(stream)],
    stream.messages ? ["Period", `${time(stream.oldest_at)} to ${time(stream.newest_at)}`] : null,
    ["When full", WHEN_FULL.find(([id]) => id === stream.when_full)?.[1] ?? stream.when_full],
    stream.lost_unread ? ["Lost unread", badge("warn", `${plural(stream.lost_unread, "message")}, dropped before a reader had them`)] : null,
  ]);
}

/**
 * @param {Element} view
 * @param {string} name
 * @param {URLSearchParams} parameters
 */
function openOne(view, name, parameters) {
  const [said, state] = [h("div", {}), h("section", { "aria-label": "State", "aria-busy": "true" })];
  const [readers, messages] = [readerList(name), messageSection(name, parameters)];
  const charts = new TrendCharts("Messages in", "Largest lag");
  let turns = 0;
  const refresh = async () => {
    const turn = ++turns;
    const draw = (/** @type {import("./api.js").Answer} */ { body }) => {
      charts.add(ofStream(body));
      return [notices([body]), h("div", { class: "panel" }, factsOf(body))];
    };
    const content = await ask(pathOf(name)).then(draw, failure);
    if (turn !== turns) return;
    update(state, content);
    state.removeAttribute("aria-busy");
    setTimeout(() => turn === turns && refresh(), REFRESH_MS);
  };
  const say = (/** @type {string} */ text) => {
    show(said, h("p", { class: "said notice idle", role: "status" }, text));
    refresh();
    readers.reload();
    messages.search();
  };
  const leave = () => { location.hash = "#/streams"; };
  /** @type {(act: (stream: Stream) => void) => () => void} Each dialog begins with the newest figures. */
  const withStream = (act) => () => ask(pathOf(name)).then(({ body }) => act(body), (error) => show(said, failure(error)));
  const actions = [
    adminButton("Change…", withStream((stream) => editStream(stream, say)), { "data-action": "change" }),
    adminButton("Empty…", withStream((stream) => askToEmpty(stream, say)), { class: "danger", "data-action": "empty" }),
    adminButton("Delete…", withStream((stream) => askToDelete(stream, leave)), { class: "danger", "data-action": "delete" }),
  ];
  const sentence = ["Clients subscribe to ", h("code", {}, `$stream/${name}`), ". ", h("a", { href: "#/streams" }, "All streams")];
  show(view, heading(name, sentence, ...actions), said, state, charts.element, h("h2", {}, "Readers"), readers.element, h("h2", {}, "Messages"), messages.element);
  refresh();
  readers.search({});
  messages.search();
  const unfollow = readers.follow();
  return () => { unfollow(); charts.close(); turns += 1; };
}
