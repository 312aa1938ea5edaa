// @ts-check
// The list of connected clients and offline sessions. `#/clients?id=…` opens the page of one.

import { badge, h, heading, show, written } from "./dom.js";
import { openClient, userOf, versionOf } from "./client.js";
import { count } from "./format.js";
import { byCursor, List } from "./list.js";
import { clientLink, lostRecently } from "./losses.js";
import { field, input, nothingMatches, searchForm, select, valuesOf } from "./search.js";
import { table } from "./table.js";
import { time } from "./time.js";

/** @type {[string, string][]} */
const ORDERS = [
  ["", "Name"],
  ["-mqueue_len", "Longest queue"],
  ["-messages_in", "Messages in"],
  ["-messages_out", "Messages out"],
  ["-inflight", "Most in flight"],
  ["-subscriptions_cnt", "Most subscriptions"],
  ["-connected_at", "Last connected"],
  ["-disconnected_at", "Last disconnected"],
];

/** @type {[string, string][]} */
const STATES = [["", "Any"], ["true", "Connected"], ["false", "Offline"]];

/**
 * @param {Element} view
 * @param {URLSearchParams} parameters
 */
export function open(view, parameters) {
  const id = parameters.get("id");
  if (id) return openClient(view, id);
  const form = searchForm({
    view: "clients",
    fields: [
      field("Client contains (case counts)", input("_like_clientid", parameters.get("_like_clientid"), { placeholder: "sensor-" })),
      field("User contains (case counts)", input("_like_username", parameters.get("_like_username"))),
      field("Address is", input("ip_address", parameters.get("ip_address"), { placeholder: "10.0.0.9" })),
      field("State", select("connected", parameters.get("connected"), STATES)),
      field("Order", select("_sort", parameters.get("_sort"), ORDERS)),
    ],
    run: (values) => list.search(values),
  });
  const list = new List({
    label: "Clients",
    read: byCursor("/clients"),
    draw: ({ rows }) => clientTable(rows, form),
    empty: (isFiltered) => (isFiltered ? [nothingMatches("No client matches this filter.", () => form), historyLink(valuesOf(form)._like_clientid)] : nobody()),
    lost: "The state of clients there is unknown.",
  });
  show(view, heading("Clients", "Connected clients, and sessions that wait for their clients, on all nodes."), form, list.element);
  list.search(valuesOf(form));
  return list.follow();
}

/**
 * A client without a session is in no list, but has a page.
 * @param {string | undefined} id
 */
const historyLink = (id) => (id ? h("p", {}, "See the history of ", clientLink(id), ".") : null);

function nobody() {
  return [h("p", {}, "No client has a session on this cluster."), h("p", {}, "To try it out: ", h("code", {}, `mosquitto_sub -h ${location.hostname} -t '#' -v`))];
}

/**
 * @param {any[]} rows
 * @param {HTMLFormElement} form
 */
function clientTable(rows, form) {
  const choose = (/** @type {string} */ by) => {
    /** @type {HTMLSelectElement} */ (form.elements.namedItem("_sort")).value = by;
    form.requestSubmit();
  };
  const order = { by: valuesOf(form)._sort, choose };
  /** @type {(title: string, key: string) => import("./table.js").Column<any>} A narrow screen shows it only while it sorts. */
  const traffic = (title, key) => ({ title, kind: "number", sort: `-${key}`, cell: (row) => (row.connected ? count(row[key]) : "–"), ...(order.by === `-${key}` ? {} : { phone: "hidden", only: "wide" }) });
  /** @type {import("./table.js").Column<any>[]} */
  const columns = [
    { title: "Client", phone: "lead", cell: (row) => clientLink(row.clientid) },
    { title: "State", kind: "fixed", phone: "side", cell: stateBadge },
    { title: "Node", kind: "number", cell: (row) => String(row.node_id) },
    { title: "User", phone: "hidden", cell: (row) => written(userOf(row)) },
    { title: "Address", kind: "fixed", phone: "hidden", only: "wide", cell: (row) => `${row.ip_address}:${row.port}` },
    { title: "MQTT", kind: "number", phone: "hidden", only: "widest", cell: versionOf },
    { title: "Subscriptions", kind: "number", phone: "hidden", sort: "-subscriptions_cnt", cell: (row) => count(row.subscriptions_cnt) },
    traffic("In", "messages_in"),
    traffic("Out", "messages_out"),
    { title: "Queue", kind: "number", sort: "-mqueue_len", cell: (row) => (row.mqueue_known ? count(row.mqueue_len) + withheldOf(row) : "unknown") },
    { title: "Lost recently", kind: "number", cell: (row) => (lostRecently(row) ? badge("bad", count(lostRecently(row))) : "–") },
    { title: "In flight", kind: "number", phone: "hidden", only: "widest", sort: "-inflight", cell: (row) => (row.mqueue_known ? count(row.inflight) : "unknown") },
    { title: "Since", kind: "fixed", phone: "hidden", only: "widest", cell: (row) => time(row.connected ? row.connected_at_ms : row.disconnected_at_ms) },
  ];
  return table({ label: "Clients", columns, rows, order, attributes: (row) => ({ "data-client": row.clientid }) });
}

/** @param {any} row */
export function stateBadge(row) {
  if (!row.node_answers) return badge("idle", "Unknown");
  return row.connected ? badge("ok", "Connected") : badge("idle", "Offline");
}

/** @param {any} row */
function withheldOf({ suspended }) {
  return suspended?.withheld_messages ? ` + ${count(suspended.withheld_messages)} withheld` : "";
}
