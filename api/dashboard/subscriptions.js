// @ts-check
// Subscriptions: of one client, or all that match a topic.

import { adminButton, h, heading, show } from "./dom.js";
import { byCursor, List } from "./list.js";
import { clientLink } from "./losses.js";
import { field, input, nothingMatches, searchForm, valuesOf } from "./search.js";
import { askToSubscribe, askToUnsubscribe } from "./subscribe.js";
import { table } from "./table.js";

/**
 * @param {Element} view
 * @param {URLSearchParams} parameters
 */
export function open(view, parameters) {
  const text = (/** @type {string} */ name, /** @type {string} */ title, /** @type {string} */ hint) =>
    field(title, input(name, parameters.get(name), { placeholder: hint }));
  const form = searchForm({
    view: "subscriptions",
    fields: [
      text("clientid", "Client is", "sensor-1"),
      text("_match_topic", "Matches the topic", "house/kitchen/temperature"),
      text("topic", "Filter is", "house/#"),
      text("share", "Share group is", ""),
    ],
    run: (values) => list.search(values),
  });
  const list = new List({
    label: "Subscriptions",
    read: byCursor("/subscriptions"),
    draw: ({ rows }, remark) => subscriptionTable(rows, remark, list),
    lost: "Persistent sessions there are still listed, and keep their messages.",
    empty: (isFiltered) => (isFiltered ? nothingMatches("No subscription matches this filter.", () => form) : h("p", {}, "No client subscribes to anything.")),
  });
  const add = adminButton("Subscribe a client…", () => askToSubscribe(valuesOf(form).clientid, (said) => list.say(0, said)), { "data-action": "subscribe" });
  show(view, heading("Subscriptions", "The topic filters of all clients. Offline clients keep theirs.", add), form, list.element);
  list.search(valuesOf(form));
  return list.follow();
}

/**
 * @param {any[]} rows
 * @param {import("./table.js").Remark | null} remark
 * @param {List} list
 * @param {"all" | "one"} owners The subscriptions of one client need no columns for it.
 */
export function subscriptionTable(rows, remark, list, owners = "all") {
  const isOfAll = owners === "all";
  const options = (/** @type {any} */ { opts }) => [
    opts.no_local && "no local",
    opts.retain_as_published && "retain as published",
    opts.id && `id ${opts.id}`,
    opts.limit && `at most ${opts.limit}`,
  ].filter(Boolean).join(", ") || "–";
  /** @type {(import("./table.js").Column<any> | null)[]} */
  const columns = [
    isOfAll ? { title: "Client", phone: "lead", sort: "clientid", cell: (row) => clientLink(row.clientid) } : null,
    { title: "Filter", phone: isOfAll ? undefined : "lead", sort: "topic", cell: (row) => h("code", {}, row.topic) },
    { title: "Share group", phone: "hidden", cell: (row) => row.share ?? "–" },
    { title: "QoS", kind: "number", sort: "-qos", cell: (row) => String(row.qos) },
    isOfAll ? { title: "Node", kind: "number", phone: "hidden", sort: "node_id", cell: (row) => String(row.node_id) } : null,
    { title: "Options", phone: "hidden", only: "wide", cell: options },
    { title: "Action", kind: "fixed", phone: "side", cell: (row, at) => adminButton("Unsubscribe…", () => askToUnsubscribe(row, (text) => list.say(at, text)), { "data-action": "unsubscribe" }) },
  ];
  return table({ label: "Subscriptions", columns, rows, remark, order: list.order(), attributes: (row) => ({ "data-client": row.clientid }) });
}
