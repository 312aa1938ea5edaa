// @ts-check
// The history of the cluster: findings, leaders and states of nodes, each with its start and its end.

import { badge, h, heading, missing, notice, show } from "./dom.js";
import { SEVERITIES } from "./findings.js";
import { nodeNames, plural } from "./format.js";
import { nodeLink } from "./nodes.js";
import { keepFresh } from "./polled.js";
import { table } from "./table.js";
import { span, time } from "./time.js";

/**
 * @typedef {object} Episode
 * @property {"finding" | "leader" | "node_state"} kind
 * @property {string} [severity]
 * @property {string} code
 * @property {number} [node_id]
 * @property {string} message
 * @property {number} start_ms
 * @property {number | null} end_ms
 * @property {number[]} seen_by
 */

const PATH = "/cluster/history";
/** The first page names the critical findings that have ended within this time. */
const RECENT_MS = 24 * 3_600_000;
/** It leaves out shorter findings about one node, which each restart causes. */
const RESTART_MS = 60_000;
/** It prefers these findings, during which the cluster was out of service. */
const OUTAGES = ["no_quorum", "no_leader"];
/** The most rows on the page of a node. */
const NODE_ROWS_MAX = 10;

/** @param {Episode} episode */
function kindOf({ kind, severity }) {
  if (kind !== "finding") return badge("idle", kind === "leader" ? "Leader" : "State");
  return badge(...SEVERITIES[severity ?? ""] ?? SEVERITIES.notice);
}

/** @type {import("./table.js").Column<Episode>[]} */
const COLUMNS = [
  { title: "Start", kind: "fixed", phone: "lead", cell: (row) => time(row.start_ms) },
  { title: "End", kind: "fixed", phone: "hidden", only: "wide", cell: (row) => time(row.end_ms) },
  { title: "Duration", kind: "fixed", cell: (row) => (row.end_ms === null ? h("strong", {}, "Ongoing") : span(row.end_ms - row.start_ms)) },
  { title: "Kind", kind: "fixed", phone: "side", cell: kindOf },
  { title: "Node", kind: "fixed", phone: "bare", cell: (row) => (row.node_id ? nodeLink(row.node_id) : "–") },
  { title: "Event", phone: "bare", isProse: true, cell: (row) => row.message },
  { title: "Seen by", kind: "fixed", cell: (row) => nodeNames(row.seen_by) },
];

/**
 * @param {Episode[]} rows
 * @param {number | null} from
 */
function episodeTable(rows, from) {
  return [
    h("p", { class: "caption" }, from ? `The history reaches back to ${time(from)}.` : "No node has a history yet."),
    rows.length > 0 && table({ label: "History", columns: COLUMNS, rows, attributes: (row) => ({ "data-code": row.code }) }),
  ];
}

/** @param {Element} view */
export function open(view) {
  const list = h("section", { "aria-label": "History" });
  show(view, heading("History", "Findings of the doctor, leaders, and times in which a node did not serve."), list);
  keepFresh(list, PATH, ({ body, unreachable }) => [missing(unreachable, "Events that no other node has seen are missing."), episodeTable(body.episodes, body.from_ms)]);
}

/**
 * @param {Element} place
 * @param {number} id
 */
export function followNodeHistory(place, id) {
  keepFresh(place, PATH, ({ body }) => {
    const rows = /** @type {Episode[]} */ (body.episodes).filter((row) => row.node_id === id);
    const more = rows.length > NODE_ROWS_MAX && h("p", { class: "caption" }, h("a", { href: "#/history" }, "Earlier events"));
    return rows.length > 0 && [h("h2", {}, "History"), episodeTable(rows.slice(0, NODE_ROWS_MAX), body.from_ms), more];
  });
}

/**
 * One line about the past day, if it had critical findings.
 * @param {Element} place
 */
export function followIncidents(place) {
  keepFresh(place, PATH, ({ body }) => {
    const ended = /** @type {Episode[]} */ (body.episodes).filter((row) => row.severity === "critical" && (row.end_ms ?? 0) > body.until_ms - RECENT_MS);
    const length = (/** @type {Episode} */ row) => (row.end_ms ?? 0) - row.start_ms;
    const past = ended.filter((row) => !row.node_id || length(row) > RESTART_MS);
    const outages = past.filter((row) => OUTAGES.includes(row.code));
    const [longest] = (outages.length ? outages : past).sort((one, other) => length(other) - length(one));
    return longest && notice("idle", h("a", { href: "#/history" }, `${plural(past.length, "critical finding")} ended in the last 24 hours`),
      `. The longest${outages.length ? " outage" : ""} began at ${time(longest.start_ms)}, and lasted ${span(length(longest))}: ${longest.message}`);
  });
}
