// @ts-check
// Retained messages: the last message that a topic keeps for new subscribers.

import { adminButton, button, h, heading, show } from "./dom.js";
import { ask, query } from "./api.js";
import { changedMeanwhile, confirm } from "./dialog.js";
import { bytes, decode, exact } from "./format.js";
import { byOffset, List } from "./list.js";
import { preview, showPayload } from "./payload.js";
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
    view: "retained",
    fields: [field("Topic filter", input("topic_filter", parameters.get("topic_filter"), { placeholder: "house/#" }), { class: "field long" })],
    run: (values) => list.search(values),
  });
  const list = new List({
    label: "Retained messages",
    read: (values, place) => byOffset("/retains")({ ...values, topic_filter: values.topic_filter || "#" }, place),
    draw: ({ rows }, remark) => retainedTable(rows, remark, list),
    empty: (isFiltered) => (isFiltered ? nothingMatches("No retained message matches this filter.", () => form) : h("p", {}, "No message is retained.")),
  });
  const purge = purgeButton("/retains", "retained message", list, (said) => list.say(0, said));
  show(view, heading("Retained", "The last message of each topic that is kept for new subscribers.", purge), form, list.element);
  list.search({ topic_filter: parameters.get("topic_filter") ?? "" });
  return list.follow();
}

/**
 * @param {any[]} items
 * @param {import("./table.js").Remark | null} remark
 * @param {List} list
 */
function retainedTable(items, remark, list) {
  const rows = items.map((item) => ({ ...item, octets: decode(item.publish.payload ?? "") }));
  /** @type {import("./table.js").Column<any>[]} */
  const columns = [
    { title: "Topic", phone: "lead", sort: "topic", cell: (row, at) => button(row.topic, () => look(row, (text) => list.say(at, text)), { class: "link" }) },
    { title: "Payload", cell: (row) => preview(row.octets) },
    { title: "Size", kind: "number", phone: "side", sort: "-payload_len", cell: (row) => bytes(row.octets.length) },
    { title: "QoS", kind: "number", phone: "hidden", cell: (row) => String(row.publish.qos ?? 0) },
    { title: "From", phone: "hidden", only: "wide", cell: (row) => row.client_id ?? (typeof row.from === "string" ? row.from : "–") },
    { title: "Published", kind: "fixed", phone: "hidden", sort: "-create_time", cell: (row) => time(row.publish.create_time) },
    { title: "Expires", kind: "fixed", phone: "hidden", cell: (row) => (Number.isFinite(row.remaining_ttl) ? `in ${span(row.remaining_ttl * 1_000)}` : "never") },
  ];
  return table({ label: "Retained messages", columns, rows, remark, order: list.order(), attributes: (row) => ({ "data-topic": row.topic }) });
}

/**
 * @param {any} row
 * @param {(text: string) => void} done
 */
function look({ topic, octets, publish }, done) {
  showPayload(topic, octets, (close) => [adminButton("Delete…", () => { close(); askToDelete(topic, publish.payload, done); }, { class: "danger", "data-action": "delete" })]);
}

/**
 * @param {string} topic
 * @param {string} payload As the operator has seen it.
 * @param {(text: string) => void} done
 */
function askToDelete(topic, payload, done) {
  const check = async () => {
    const [present] = (await ask(`/retains${query({ topic_filter: topic })}`)).body.items;
    return present && present.publish.payload !== payload ? changedMeanwhile("the topic has got another payload") : null;
  };
  confirm({
    title: "Delete this retained message?",
    content: `New subscribers to ${exact(topic)} then get no message until one is published again.`,
    verb: "Delete",
    check,
    act: () => ask(`/retains${query({ topic })}`, { method: "DELETE" }),
    done: () => done(`The retained message of ${exact(topic)} was deleted.`),
  });
}
