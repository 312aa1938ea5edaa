// @ts-check
// The largest publishers and backlogs, and their sums for each role.

import { h, heading, missing, show, written } from "./dom.js";
import { bytes, count, shortened } from "./format.js";
import { clientLink } from "./losses.js";
import { keepFresh } from "./polled.js";
import { table } from "./table.js";
import { span, time } from "./time.js";

/**
 * @typedef {{ messages: number, bytes: number }} Load
 * @typedef {Load & { role: string }} RoleLoad
 * @typedef {Load & { clientid: string, username: string, peak_per_second: number, last_at_ms: number }} Publisher
 * @typedef {Load & { clientid: string, oldest_age_ms: number }} Backlog
 * @typedef {Load & { since_ms: number, publishers: Publisher[], roles: RoleLoad[] }} Period
 */

/** @type {import("./table.js").Column<Load>[]} */
const SIZES = [
  { title: "Messages", kind: "number", cell: (row) => count(row.messages) },
  { title: "Size", kind: "number", cell: (row) => bytes(row.bytes) },
];

/** @param {Element} view */
export function open(view) {
  const place = h("section", { "aria-label": "Traffic" });
  show(view, heading("Traffic", "Who publishes most, and for whom most messages wait."), place);
  keepFresh(place, "/traffic", ({ body, unreachable }) => [
    missing(unreachable, "Publishers there are missing."),
    ...publishers("Publishers of the last minutes", body.recent),
    ...backlogs(body.backlogs, body.role_backlogs),
    ...publishers("Publishers of today and yesterday", body.days),
  ]);
}

/**
 * @param {string} label
 * @param {Period} period
 */
function publishers(label, period) {
  /** @type {import("./table.js").Column<Publisher>[]} */
  const columns = [
    { title: "Client", phone: "lead", cell: (row) => clientLink(row.clientid) },
    { title: "User", cell: (row) => written(shortened(row.username) || "–") },
    { title: "Share", kind: "number", cell: (row) => `${Math.floor((100 * row.messages) / period.messages)} %` },
    ...SIZES,
    { title: "Peak a second", kind: "number", cell: (row) => count(row.peak_per_second) },
    { title: "Last", kind: "fixed", phone: "hidden", cell: (row) => time(row.last_at_ms) },
  ];
  const rows = period.publishers;
  const list = rows.length ? table({ label, columns, rows }) : h("p", { class: "panel empty" }, "No client has published.");
  return [h("h2", {}, label), list, roles(`${label}, by role`, period.roles)];
}

/**
 * @param {Backlog[]} rows
 * @param {RoleLoad[]} ofRoles
 */
function backlogs(rows, ofRoles) {
  const label = "Backlogs";
  /** @type {import("./table.js").Column<Backlog>[]} */
  const columns = [
    { title: "Client", phone: "lead", cell: (row) => clientLink(row.clientid) },
    ...SIZES,
    { title: "Oldest", kind: "number", cell: (row) => (row.oldest_age_ms ? span(row.oldest_age_ms) : "–") },
  ];
  const list = rows.length ? table({ label, columns, rows }) : h("p", { class: "panel empty" }, "No message waits for a persistent session.");
  return [h("h2", {}, label), list, roles("Backlogs, by role", ofRoles)];
}

/**
 * @param {string} label
 * @param {RoleLoad[]} rows
 */
function roles(label, rows) {
  /** @type {import("./table.js").Column<RoleLoad>[]} */
  const columns = [{ title: "Role", phone: "lead", cell: (row) => written(shortened(row.role)) }, ...SIZES];
  return rows.length > 0 && [h("h3", { class: "subheading" }, "By role"), table({ label, columns, rows })];
}
