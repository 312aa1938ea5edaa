// @ts-check
// The history of the cluster: its incidents, and the single observations from which the node makes them.

import { badge, button, h, heading, missing, notice, show } from "./dom.js";
import { query } from "./api.js";
import { SEVERITIES } from "./findings.js";
import { nodeNames, plural } from "./format.js";
import { nodeLink } from "./nodes.js";
import { keepFresh } from "./polled.js";
import { table } from "./table.js";
import { span, time } from "./time.js";

/**
 * @typedef {object} Episode
 * @property {"finding" | "leader" | "node_state" | "outage" | "absence"} kind
 * @property {string} [severity]
 * @property {string} code
 * @property {number} [node_id]
 * @property {string} message
 * @property {number} start_ms
 * @property {number | null} end_ms
 * @property {number} [times]
 * @property {number[]} seen_by
 */

const PATH = "/cluster/history";
/** The first page counts the critical incidents that have ended within this time. */
const RECENT_MS = 24 * 3_600_000;
/** The most rows on the page of a node. */
const NODE_ROWS_MAX = 10;

/** @typedef {{ incidents: Episode[], episodes: Episode[], from_ms: number | null, complete_from_ms?: number | null, until_ms: number }} History */

/** @param {History} history */
const recentCritical = (history) => history.incidents.filter((row) => row.severity === "critical" && (row.end_ms ?? 0) > history.until_ms - RECENT_MS);

/** @type {Map<string, { title: string, rows: (history: History) => Episode[] }>} By the parameter `show`. */
const SELECTIONS = new Map([
  ["", { title: "Incidents", rows: (history) => history.incidents }],
  ["critical", { title: "Critical, ended within 24 hours", rows: recentCritical }],
  ["all", { title: "Each observation", rows: (history) => history.episodes }],
]);

/** @param {Episode} episode */
function kindOf({ kind, severity, code }) {
  if (code === "planned_outage") return badge("idle", "Planned outage");
  if (kind === "outage") return badge("bad", "Outage");
  if (code === "planned_stop") return badge("idle", "Planned");
  if (!severity) return badge("idle", kind === "leader" ? "Leader" : "State");
  return badge(...SEVERITIES[severity] ?? SEVERITIES.notice);
}

/** @type {import("./table.js").Column<Episode>[]} */
const COLUMNS = [
  { title: "Start", kind: "fixed", phone: "lead", cell: (row) => time(row.start_ms) },
  { title: "End", kind: "fixed", phone: "hidden", only: "wide", cell: (row) => time(row.end_ms) },
  { title: "Duration", kind: "fixed", cell: (row) => (row.end_ms === null ? h("strong", {}, "Ongoing") : span(row.end_ms - row.start_ms)) },
  { title: "Kind", kind: "fixed", phone: "side", cell: kindOf },
  { title: "Node", kind: "fixed", phone: "bare", cell: (row) => (row.node_id ? nodeLink(row.node_id) : "–") },
  { title: "Event", phone: "bare", isProse: true, cell: (row) => [row.message, row.times && h("span", { class: "muted" }, ` (${plural(row.times, "time")})`)] },
  { title: "Seen by", kind: "fixed", cell: (row) => nodeNames(row.seen_by) },
];

/**
 * @param {Episode[]} rows
 * @param {History} history
 */
function episodeTable(rows, { from_ms: from, complete_from_ms: complete }) {
  const thinned = from && complete && complete > from && ` Before ${time(complete)}, it lacks the most frequent events.`;
  return [
    h("p", { class: "caption" }, from ? `The history reaches back to ${time(from)}.` : "No node has a history yet.", thinned || null),
    rows.length > 0 ? table({ label: "History", columns: COLUMNS, rows, attributes: (row) => ({ "data-code": row.code }) }) : h("p", { class: "panel" }, "Nothing has happened."),
  ];
}

/**
 * @param {Element} view
 * @param {URLSearchParams} parameters
 */
export function open(view, parameters) {
  const chosen = SELECTIONS.has(parameters.get("show") ?? "") ? parameters.get("show") ?? "" : "";
  const list = h("section", { "aria-label": "History" });
  const choice = h("div", { class: "legend", role: "group", "aria-label": "Rows" }, [...SELECTIONS].map(([id, { title }]) =>
    button(title, () => { location.hash = `#/history${query({ show: id || null })}`; }, { "data-show": id, "aria-pressed": String(id === chosen) })));
  show(view, heading("History", "Outages, times in which a node was away, and findings of the doctor.", choice), list);
  keepFresh(list, PATH, ({ body, unreachable }) =>
    [missing(unreachable, "Events that no other node has seen are missing."), episodeTable(SELECTIONS.get(chosen)?.rows(body) ?? [], body)]);
}

/**
 * @param {Element} place
 * @param {number} id
 */
export function followNodeHistory(place, id) {
  keepFresh(place, PATH, ({ body }) => {
    const rows = body.incidents.filter((row) => row.node_id === id);
    const more = rows.length > NODE_ROWS_MAX && h("p", { class: "caption" }, h("a", { href: "#/history" }, "Earlier events"));
    return rows.length > 0 && [h("h2", {}, "History"), episodeTable(rows.slice(0, NODE_ROWS_MAX), body), more];
  });
}

/**
 * One line about the past day, if it had critical incidents. Its link shows the same ones.
 * @param {Element} place
 */
export function followIncidents(place) {
  keepFresh(place, PATH, ({ body }) => {
    const past = recentCritical(body);
    const length = (/** @type {Episode} */ row) => (row.end_ms ?? 0) - row.start_ms;
    const outages = past.filter((row) => row.kind === "outage");
    const [longest] = (outages.length ? outages : past).sort((one, other) => length(other) - length(one));
    return longest && notice("idle", h("a", { href: "#/history?show=critical" }, `${plural(past.length, "critical incident")} ended in the last 24 hours`),
      `. The longest${outages.length ? " outage" : ""} began at ${time(longest.start_ms)}, and lasted ${span(length(longest))}: ${longest.message}`);
  });
}
