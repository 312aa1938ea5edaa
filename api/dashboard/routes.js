// @ts-check
// Routes: the subscribers that get a message on a topic, and the reason why others do not.

import { badge, failure, h, heading, missing, notice, show, written } from "./dom.js";
import { ask, query } from "./api.js";
import { formerSubscribers } from "./client_history.js";
import { count, exact, plural } from "./format.js";
import { byCursor, List } from "./list.js";
import { clientLink } from "./losses.js";
import { nodeLink } from "./nodes.js";
import { field, input, keepInAddress, select, valuesOf } from "./search.js";
import { table } from "./table.js";
import { time } from "./time.js";

/** @typedef {import("./dom.js").Child} Child */

/** @type {Record<string, [import("./dom.js").Kind, string]>} */
const OUTCOMES = { sent: ["ok", "Sent"], queued: ["warn", "Queued"], not_delivered: ["bad", "Not delivered"], unknown: ["idle", "Unknown"] };

/**
 * @param {Element} view
 * @param {URLSearchParams} parameters
 */
export function open(view, parameters) {
  const answer = h("section", { class: "answer", "aria-live": "polite", "aria-label": "Explanation" });
  const list = new List({
    label: "Routes",
    read: byCursor("/routes"),
    draw: ({ rows }) => routeTable(rows, list),
    lost: "Persistent sessions there are still listed, and keep their messages.",
    empty: () => h("p", {}, "There is no route, because no client subscribes to anything."),
  });
  show(view, heading("Routes", "Type a topic to see who gets a message on it, and why. Nothing is published."),
    explainForm(parameters, answer), answer, h("h2", {}, "All routes"), list.element);
  list.search({});
  return list.follow();
}

/**
 * @param {URLSearchParams} parameters
 * @param {Element} answer
 */
function explainForm(parameters, answer) {
  const given = (/** @type {string} */ name) => parameters.get(name);
  let turn = 0;
  const run = async () => {
    const own = ++turn;
    const asked = valuesOf(form);
    keepInAddress("routes", asked);
    answer.setAttribute("aria-busy", "true");
    /** @type {Child[]} */
    let content;
    try {
      content = await explained(asked);
    } catch (error) {
      content = [failure(error)];
    }
    if (own !== turn) return;
    answer.removeAttribute("aria-busy");
    show(answer, ...content);
  };
  const form = h("form", { class: "filters", onsubmit: (/** @type {Event} */ event) => { event.preventDefault(); run(); } },
    field("Topic", input("topic", given("topic"), { required: true, placeholder: "house/kitchen/temperature" }), { class: "field long" }),
    field("QoS", select("qos", given("qos") ?? "0", [["0", "0"], ["1", "1"], ["2", "2"]])),
    field("Publisher (client)", input("clientid", given("clientid"), { placeholder: "any" })),
    field("Publisher's user", input("username", given("username"), { placeholder: "none" })),
    field("Published at node", h("input", { type: "number", name: "from_node", min: "1", placeholder: "this page's", value: given("from_node") ?? "" })),
    h("button", { type: "submit", class: "primary" }, "Explain"));
  if (given("topic")) run();
  return form;
}

/**
 * @param {Record<string, string>} asked
 * @returns {Promise<Child[]>}
 */
async function explained(asked) {
  const { body, unreachable } = await ask(`/routes/explain${query(asked)}`);
  const { subscribers, share_groups: groups } = body;
  const members = groups.flatMap((/** @type {any} */ group) => group.members);
  const isReached = (/** @type {any} */ row) => row.outcome === "sent" || row.outcome === "queued";
  const refused = body.acl === "denied" ? notice("bad", `The publisher may not publish to this topic: ${body.acl_why}.`) : null;
  return [
    missing(unreachable, "It is unknown whether subscribers there get the message."),
    refused,
    ...(body.streams ?? []).map(streamNotice),
    ways(body.topic, body.from_node, [...subscribers, ...members].filter(isReached)),
    subscribers.length + groups.length ? null : notice("idle", "No client subscribes to this topic."),
    subscribers.length ? [h("h2", {}, plural(subscribers.length, "subscriber")), outcomeTable("Subscribers", subscribers, false)] : null,
    ...groups.map(shareGroup),
    body.suspended ? suspendedSubscriptions(body.suspended) : null,
    body.near_filters ? nearFilters(body.near_filters) : null,
    formerSubscribers(body.former_subscribers),
    body.near_filters_incomplete ? notice("idle", "The search for filters that nearly match ran out of time.") : null,
    body.truncated ? notice("warn", "There are more subscribers than are shown.") : null,
  ];
}

/** @param {{ name: string, outcome: string, why: string }} stream */
function streamNotice({ name, outcome, why }) {
  return outcome === "captured" ? notice("idle", `Stream ${name} keeps the message.`) : notice("warn", `Stream ${name} does not keep the message: ${why}.`);
}

/** @param {{ filter: string, clientid: string, subscriptions: number, why: string }[]} rows */
function nearFilters(rows) {
  /** @type {import("./table.js").Column<typeof rows[number]>[]} */
  const columns = [
    { title: "Filter", phone: "lead", cell: (row) => h("code", {}, row.filter) },
    { title: "Client", cell: (row) => [clientLink(row.clientid), row.subscriptions > 1 ? ` and ${count(row.subscriptions - 1)} more` : ""] },
    { title: "Why it does not match", phone: "bare", isProse: true, cell: (row) => row.why },
  ];
  return [h("h2", {}, "Filters that nearly match"), table({ label: "Near filters", columns, rows })];
}

/** @param {{ clientid: string, filter: string, until_ms: number, withheld_messages: number }[]} rows */
function suspendedSubscriptions(rows) {
  /** @type {import("./table.js").Column<typeof rows[number]>[]} */
  const columns = [
    { title: "Client", phone: "lead", cell: (row) => clientLink(row.clientid) },
    { title: "Filter", cell: (row) => h("code", {}, row.filter) },
    { title: "Withheld messages", kind: "number", cell: (row) => count(row.withheld_messages) },
    { title: "Kept until", kind: "fixed", cell: (row) => time(row.until_ms) },
  ];
  return [h("h2", {}, "Suspended by access rules"), table({ label: "Suspended subscriptions", columns, rows })];
}

/** @param {any} group */
function shareGroup(group) {
  return [
    h("h2", {}, `Share group ${exact(group.share)} on `, h("code", {}, group.filter)),
    h("p", { class: "caption" }, group.why),
    outcomeTable(`Share group ${group.share}`, group.members, true),
  ];
}

/**
 * @param {string} label
 * @param {any[]} rows
 * @param {boolean} isShared One member gets the message, so it is no fault that the others do not.
 */
function outcomeTable(label, rows, isShared) {
  const outcome = (/** @type {any} */ row) => {
    const [kind, word] = OUTCOMES[row.outcome] ?? ["idle", row.outcome];
    return badge(isShared && kind === "bad" ? "idle" : kind, word);
  };
  /** @type {import("./table.js").Column<any>[]} */
  const columns = [
    { title: "Client", phone: "lead", cell: (row) => clientLink(row.clientid) },
    { title: "Outcome", kind: "fixed", phone: "side", cell: outcome },
    { title: "Why", phone: "bare", isProse: true, cell: (row) => row.why },
    { title: "Filters", phone: "hidden", cell: (row) => h("code", {}, written(row.filters.map(exact).join(", "))) },
    { title: "Node", kind: "number", cell: (row) => String(row.node_id) },
    { title: "QoS", kind: "number", phone: "hidden", only: "wide", cell: (row) => String(row.qos) },
    { title: "Queue", kind: "fixed", phone: "hidden", only: "wide", cell: (row) => (row.queue === null ? "–" : queueOf(row)) },
  ];
  return table({ label, columns, rows, attributes: (row) => ({ "data-client": row.clientid }) });
}

/** @param {any} row */
const queueOf = (row) => `${count(row.queue)}${row.queue_grows ? ", no fixed limit" : ` of ${count(row.queue_max)}`}`;

/**
 * One line for each node that the message reaches, with the subscribers that get it there.
 * @param {string} topic
 * @param {number} from
 * @param {any[]} rows
 */
function ways(topic, from, rows) {
  /** @type {Map<number, any[]>} */
  const nodes = new Map();
  for (const row of rows) nodes.set(row.node_id, [...(nodes.get(row.node_id) ?? []), row]);
  const line = (/** @type {[number, any[]]} */ [id, reached]) => h("li", {},
    h("code", {}, topic), h("span", { class: "arrow", role: "img", "aria-label": "goes to" }, "→"),
    h("strong", {}, `Node ${id}`), h("span", {}, id === from ? "(where it is published)" : ""),
    h("span", {}, `${plural(reached.length, "subscriber")} by `), h("code", {}, written([...new Set(reached.flatMap((row) => row.filters))].map(exact).join(", "))));
  return nodes.size ? h("ul", { class: "ways" }, [...nodes].sort(([a], [b]) => a - b).map(line)) : null;
}

/**
 * @param {any[]} rows
 * @param {List} list
 */
function routeTable(rows, list) {
  /** @type {import("./table.js").Column<any>[]} */
  const columns = [
    { title: "Filter", phone: "lead", sort: "topic", cell: (row) => h("code", {}, row.topic) },
    { title: "Node", kind: "fixed", phone: "side", sort: "node_id", cell: (row) => nodeLink(row.node_id) },
    { title: "Subscribers", kind: "fixed", phone: "bare", cell: ({ topic }) => h("a", { href: `#/subscriptions${query({ topic })}` }, "Show subscribers") },
  ];
  return table({ label: "Routes", columns, rows, order: list.order() });
}
