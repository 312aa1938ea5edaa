// @ts-check
// The median and the 99th percentile of the last five minutes, for the cluster or for one node.

import { h } from "./dom.js";
import { count, microseconds, nodeNames } from "./format.js";
import { keepFresh } from "./polled.js";
import { table } from "./table.js";

/** @typedef {{ operation: string, node_id?: number, peer?: number, count: number, median_us: number | null, p99_us: number | null }} Latency */

/** @type {Record<string, string>} */
const TITLES = {
  durable_publish: "PUBLISH to a durable PUBACK",
  connect: "CONNECT to CONNACK",
  commit: "Commit on the leader",
  disk_flush: "Disk flush",
  peer_round_trip: "Round trip between nodes",
};

/** @type {import("./table.js").Column<Latency>[]} */
const COLUMNS = [
  { title: "Operation", phone: "lead", cell: ({ operation, peer }) => (peer ? `Round trip to node ${peer}` : TITLES[operation] ?? operation) },
  { title: "Median", kind: "number", cell: (row) => microseconds(row.median_us) },
  { title: "p99", kind: "number", cell: (row) => microseconds(row.p99_us) },
  { title: "Count", kind: "number", cell: (row) => count(row.count) },
];

/**
 * @param {Element} place
 * @param {number} [id] The node; all nodes that answer, if it is left out.
 */
export function followLatencies(place, id) {
  keepFresh(place, "/cluster/latencies", ({ body, unreachable }) => {
    /** @type {Latency[]} */
    const rows = id === undefined ? body.cluster : body.nodes.filter((/** @type {Latency} */ row) => row.node_id === id);
    const attributes = (/** @type {Latency} */ row) => ({ "data-operation": row.operation });
    const lacking = id === undefined && unreachable.length > 0 && h("p", { class: "caption" }, `These figures lack ${nodeNames(unreachable)}.`);
    return rows.length > 0 && [h("h2", {}, "Latency in the last 5 minutes"), lacking, table({ label: "Latency", columns: COLUMNS, rows, attributes })];
  });
}
