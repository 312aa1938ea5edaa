// @ts-check
// Share groups: their members, and the jobs that wait for them.

import { h, heading, show } from "./dom.js";
import { query } from "./api.js";
import { bytes, count } from "./format.js";
import { byCursor, List } from "./list.js";
import { table } from "./table.js";
import { span } from "./time.js";

/**
 * @typedef {object} ShareGroup
 * @property {string} share
 * @property {string} topic
 * @property {number} members
 * @property {number} connected_members
 * @property {number} waiting_jobs
 * @property {number} waiting_bytes
 * @property {number} oldest_age_ms
 */

/** @param {Element} view */
export function open(view) {
  const list = new List({
    label: "Share groups",
    read: byCursor("/share_groups"),
    draw: ({ rows }) => groupTable(rows, list),
    lost: "The jobs of members there can be missing.",
    empty: () => h("p", {}, "There is no share group. Workers form one by subscribing to ", h("code", {}, "$share/workers/jobs/#"), "."),
  });
  show(view, heading("Share groups", "A job waits until a member has acknowledged it."), list.element);
  list.search({ _sort: "-waiting_jobs" });
  return list.follow();
}

/**
 * @param {ShareGroup[]} rows
 * @param {List} list
 */
function groupTable(rows, list) {
  /** @param {ShareGroup} row */
  const members = (row) => h("a", { href: `#/subscriptions${query({ share: row.share, topic: row.topic })}` }, `${count(row.connected_members)} of ${count(row.members)}`);
  /** @type {import("./table.js").Column<ShareGroup>[]} */
  const columns = [
    { title: "Group", phone: "lead", sort: "share", cell: (row) => h("strong", {}, row.share) },
    { title: "Filter", cell: (row) => h("code", {}, row.topic) },
    { title: "Connected members", kind: "number", cell: members },
    { title: "Waiting jobs", kind: "number", sort: "-waiting_jobs", cell: (row) => count(row.waiting_jobs) },
    { title: "Size", kind: "number", phone: "hidden", cell: (row) => bytes(row.waiting_bytes) },
    { title: "Oldest", kind: "number", cell: (row) => (row.waiting_jobs ? span(row.oldest_age_ms) : "–") },
  ];
  return table({ label: "Share groups", columns, rows, order: list.order(), attributes: (row) => ({ "data-share": row.share }) });
}
