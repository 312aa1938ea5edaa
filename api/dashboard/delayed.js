// @ts-check
// Delayed messages: published to `$delayed/{seconds}/{topic}`, and still waiting.

import { button, failure, h, heading, show } from "./dom.js";
import { ask, query } from "./api.js";
import { dialog } from "./dialog.js";
import { bytes, decode, exact } from "./format.js";
import { byOffset, List } from "./list.js";
import { showPayload } from "./payload.js";
import { purgeButton } from "./purge.js";
import { field, input, nothingMatches, searchForm } from "./search.js";
import { table } from "./table.js";
import { span, time } from "./time.js";

/**
 * @param {Element} view
 * @param {URLSearchParams} parameters
 */
export function open(view, parameters) {
  const form = searchForm({
    view: "delayed",
    fields: [field("Topic filter", input("topic_filter", parameters.get("topic_filter"), { placeholder: "house/#" }), { class: "field long" })],
    run: (values) => list.search(values),
  });
  const list = new List({
    label: "Delayed messages",
    read: byOffset("/delayed_publishs"),
    draw: ({ rows }, remark) => delayedTable(rows, remark),
    empty: (isFiltered) => (isFiltered ? nothingMatches("No delayed message matches this filter.", () => form) : nothingWaits()),
  });
  const purge = purgeButton("/delayed_publishs", "delayed message", list, (said) => list.say(0, said));
  show(view, heading("Delayed", "Messages that the cluster publishes later, the next one first.", purge), form, list.element);
  list.search({ topic_filter: parameters.get("topic_filter") ?? "" });
  return list.follow();
}

function nothingWaits() {
  return [h("p", {}, "No message waits to be published."),
    h("p", {}, "Clients delay a message by its topic: ", h("code", {}, "$delayed/60/house/light"), " is published to ", h("code", {}, "house/light"), " after 60 s.")];
}

/**
 * @param {any[]} rows
 * @param {import("./table.js").Remark | null} remark
 */
function delayedTable(rows, remark) {
  /** @type {import("./table.js").Column<any>[]} */
  const columns = [
    { title: "Topic", phone: "lead", cell: (row) => button(row.topic, () => look(row), { class: "link" }) },
    { title: "Due", kind: "fixed", phone: "side", cell: (row) => `in ${span(row.expired_time - Date.now())}` },
    { title: "At", kind: "fixed", cell: (row) => time(row.expired_time) },
    { title: "From", phone: "hidden", cell: (row) => row.client_id || "–" },
    { title: "Size", kind: "number", phone: "hidden", cell: (row) => bytes(row.payload_len) },
    { title: "QoS", kind: "number", phone: "hidden", cell: (row) => String(row.qos) },
    { title: "Retain", kind: "fixed", phone: "hidden", cell: (row) => (row.retain ? "yes" : "no") },
  ];
  return table({ label: "Delayed messages", columns, rows, remark, attributes: (row) => ({ "data-topic": row.topic }) });
}

/** @param {any} row */
async function look({ topic, expired_time: due, client_id: client, id }) {
  try {
    const { body } = await ask(`/delayed_publishs/detail${query({ topic, expired_time: due, client_id: client, id })}`);
    showPayload(topic, decode(body.payload));
  } catch (error) {
    dialog(exact(topic), failure(error));
  }
}
