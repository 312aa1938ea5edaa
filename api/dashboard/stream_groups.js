// @ts-check
// The dialogs of a consumer group: its settings, and the jobs that its members have refused.

import { failure, h } from "./dom.js";
import { ask, query } from "./api.js";
import { changes } from "./changes.js";
import { confirm, dialog } from "./dialog.js";
import { number, text } from "./editor.js";
import { exact, plural } from "./format.js";
import { field, valuesOf } from "./search.js";
import { pathOf } from "./stream_forms.js";
import { table } from "./table.js";

/** @typedef {{ name: string, filter: string, order?: string, deadline_seconds?: number, max_deliveries: number }} Group */
/** @typedef {{ sequence: number, reason_code: number, readable: boolean }} RefusedJob */

/** The dialog lists this many of the latest refused jobs. */
const REFUSED_ROWS = 20;

/**
 * @param {string} stream
 * @param {Group} group
 * @param {(text: string) => void} done
 */
export function editGroup(stream, group, done) {
  const form = h("form", { class: "stack" },
    field("Order by", text("order", group.order ?? "none", { required: true })),
    h("p", { class: "caption" }, "topic, levels of the topic such as 2 or 2,3, or none. The jobs of one key go to one member at a time, in order."),
    field("Deadline in seconds", number("deadline_seconds", group.deadline_seconds ?? 0, { required: true, min: 0 })),
    h("p", { class: "caption" }, "A member loses its jobs when it has acknowledged none for this time. 0: never."),
    field("Most deliveries of a job", number("max_deliveries", group.max_deliveries, { required: true, min: 0 })),
    h("p", { class: "caption" }, "After that, the job becomes a dead letter. 0: no limit."));
  const read = () => {
    const values = valuesOf(form);
    return { order: values.order.trim(), deadline_seconds: Number(values.deadline_seconds), max_deliveries: Number(values.max_deliveries) };
  };
  const before = read();
  const save = () => ask(`${pathOf(stream)}/groups`, { method: "PUT", body: { group: group.name, filter: group.filter, ...changes(before, read()) } });
  confirm({ title: `Group ${exact(group.name)}`, content: form, form, verb: "Save", isHarmless: true, act: save, done: () => done("The group is changed.") });
}

/**
 * @param {string} stream
 * @param {Group} group
 */
export async function showRefused(stream, group) {
  const title = `Jobs that ${exact(group.name)} has refused`;
  /** @type {import("./table.js").Column<RefusedJob>[]} */
  const columns = [
    { title: "Sequence number", phone: "lead", cell: (job) => String(job.sequence) },
    { title: "Reason code", kind: "fixed", cell: (job) => `0x${job.reason_code.toString(16).toUpperCase()}` },
    { title: "Message", kind: "fixed", cell: (job) => (job.readable ? "In the stream" : "Dropped") },
  ];
  try {
    const { body } = await ask(`${pathOf(stream)}/refused-jobs${query({ group: group.name, filter: group.filter })}`);
    const rows = body.items.slice(-REFUSED_ROWS).reverse();
    dialog(title, [h("p", {}, `${plural(body.count, "job")} in all. These are the latest.`), table({ label: "Refused jobs", columns, rows })]);
  } catch (error) {
    dialog(title, failure(error));
  }
}
