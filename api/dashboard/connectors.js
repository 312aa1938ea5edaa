// @ts-check
// Connectors: the list of all, and the page of one, which `#/connectors?name=…` opens.

import { badge, button, facts, failure, h, heading, missing, notice, show, update } from "./dom.js";
import { ask, query } from "./api.js";
import { askToRemove, askToRewind, deadLetterSection, openTest, pathOf } from "./connector_actions.js";
import { editConnector } from "./connector_form.js";
import { bytes, count, exact, plural } from "./format.js";
import { table } from "./table.js";
import { span, time } from "./time.js";
import { ofConnector, TrendCharts } from "./trend.js";

/** @typedef {import("./connector_actions.js").Connector} Connector */

/** The pause between two requests for the figures. */
const REFRESH_MS = 2_000;
const LOST = "The state of the connectors there is unknown.";

/** @type {Record<string, [import("./dom.js").Kind, string]>} */
const STATES = {
  starting: ["idle", "Starting"],
  running: ["ok", "Running"],
  retrying: ["warn", "Retrying"],
  misconfigured: ["bad", "Misconfigured"],
  held: ["bad", "Held"],
  paused: ["idle", "Paused"],
};

/**
 * @param {Element} view
 * @param {URLSearchParams} parameters
 */
export function open(view, parameters) {
  const name = parameters.get("name");
  if (!document.body.classList.contains("read-only")) return name ? openOne(view, name) : openList(view);
  show(view, heading("Connectors", "Connectors need a full token."), notice("idle", "The ", h("a", { href: "#/doctor" }, "doctor"), " names those that fail or are behind."));
  return null;
}

/**
 * Draws the answer to a request again and again, until `stop` is called.
 * @param {Element} place
 * @param {string} path
 * @param {(body: any) => import("./dom.js").Child} draw
 */
function keepFresh(place, path, draw) {
  let turns = 0;
  const refresh = async () => {
    const turn = ++turns;
    const content = await ask(path).then(({ body, unreachable }) => turn === turns && [missing(unreachable, LOST), draw(body)], failure);
    if (turn !== turns) return;
    update(place, content);
    place.removeAttribute("aria-busy");
    setTimeout(() => turn === turns && refresh(), REFRESH_MS);
  };
  place.setAttribute("aria-busy", "true");
  refresh();
  return { refresh, stop: () => { turns += 1; } };
}

/**
 * @param {Element} place
 * @param {string} text
 */
const tell = (place, text) => show(place, h("p", { class: "said notice idle", role: "status" }, text));

/** @param {Connector} connector */
export const stateOf = ({ state }) => badge(...(STATES[state] ?? ["warn", "Unknown"]));

/** @param {Connector} connector */
const isInbound = ({ definition }) => definition.direction === "in";

/** @param {Connector} connector */
const ageOf = (connector) => (connector.lag && !isInbound(connector) ? span(connector.lag_seconds * 1_000) : "–");

/**
 * The present faults of a connector.
 * @param {Connector} connector
 * @param {import("./dom.js").Child} lead
 */
function notices(connector, lead) {
  const [kind] = STATES[connector.state] ?? ["idle"];
  return [
    (kind === "warn" || kind === "bad") && notice(kind, lead, connector.last_error),
    connector.is_full && notice("bad", lead, "Its stream is full, and refuses publishers."),
  ];
}

/** @type {import("./table.js").Column<Connector>[]} */
const COLUMNS = [
  { title: "Connector", phone: "lead", cell: (row) => h("a", { href: `#/connectors${query({ name: row.name })}` }, row.name) },
  { title: "State", kind: "fixed", phone: "side", cell: stateOf },
  { title: "Target", phone: "hidden", cell: (row) => `${isInbound(row) ? "from" : "to"} ${row.definition.url}` },
  { title: "Node", kind: "number", phone: "hidden", cell: (row) => count(row.node) },
  { title: "Lag", kind: "number", cell: (row) => count(row.lag) },
  { title: "Oldest", kind: "number", cell: ageOf },
  { title: "Sent", kind: "number", cell: (row) => count(row.sent) },
  { title: "Dead letters", kind: "number", cell: (row) => (row.dead_letters ? badge("warn", count(row.dead_letters)) : "0") },
];

/** @param {{ items: Connector[] }} list */
function drawList({ items }) {
  if (!items.length) return h("div", { class: "panel empty" }, h("p", {}, "This cluster has no connectors."));
  return [
    h("div", {}, items.map((row) => notices(row, h("strong", {}, `${row.name}: `)))),
    table({ label: "Connectors", columns: COLUMNS, rows: items, attributes: (row) => ({ "data-connector": row.name }) }),
  ];
}

/** @param {Element} view */
function openList(view) {
  const [said, list] = [h("div", {}), h("section", { "aria-label": "Connectors" })];
  const { refresh, stop } = keepFresh(list, "/connectors", drawList);
  const say = (/** @type {string} */ text) => { tell(said, text); refresh(); };
  const add = button("Add connector…", () => editConnector(null, say).catch((error) => show(said, failure(error))), { class: "primary", "data-action": "add" });
  show(view, heading("Connectors", "They send messages to PostgreSQL, Kafka, NATS and HTTP servers, and take them from Kafka and NATS.", add), said, list);
  return stop;
}

/** @param {Connector} connector */
function figuresOf(connector) {
  const { lag, lag_bytes: size, max_bytes: limit, node, state_since: since } = connector;
  const fill = h("span", { class: "fill" }, `${bytes(size)} of ${bytes(limit)}`, h("progress", { value: size, max: limit, "aria-hidden": "true" }));
  return facts([
    ["State", [stateOf(connector), node !== null && ` on node ${node}`, since && `, since ${time(since)}`]],
    ["Lag", [plural(lag, "message"), size > 0 && `, the oldest for ${ageOf(connector)}`]],
    limit ? ["Unsent size", fill] : null,
    ["Sent", [count(connector.sent), connector.last_sent_at && `, the last at ${time(connector.last_sent_at)}`]],
    connector.skipped ? ["Skipped", `${count(connector.skipped)} of them, of which the mapping made no row`] : null,
    connector.missed ? ["Missed", badge("warn", `${plural(connector.missed, "message")}, dropped before they were sent`)] : null,
    ["Dead letters", [count(connector.dead_letters), connector.dead_letters_to_resend > 0 && `, ${count(connector.dead_letters_to_resend)} being sent again`]],
    connector.last_error ? ["Last error", `${time(connector.last_error_at)}: ${connector.last_error}`] : null,
  ]);
}

/** @param {import("./connector_actions.js").Source} source */
const placeOf = ({ file, variable, value }) => (file ? `from the file ${file}` : variable ? `from the variable ${variable}` : value ? "stored in the cluster" : "without a value");

/** @param {Connector} connector */
function definitionOf(connector) {
  const { url, topics, stream, when_full: whenFull, settings, secrets, mapping } = connector.definition;
  /** @type {(entries: string[]) => import("./dom.js").Child} */
  const lines = (entries) => entries.map((entry) => h("div", {}, entry));
  const [given, hidden] = [Object.entries(settings), Object.entries(secrets)];
  return facts([
    [isInbound(connector) ? "From" : "To", url],
    topics.length ? ["Topics", lines(topics.map(exact))] : null,
    stream ? ["Stream", h("a", { href: `#/streams${query({ name: stream })}` }, stream)] : null,
    stream || isInbound(connector) ? null : ["When full", whenFull === "drop" ? "Drop the oldest messages" : "Refuse new messages"],
    given.length ? ["Settings", lines(given.map(([name, value]) => `${name} = ${value}`))] : null,
    hidden.length ? ["Secrets", lines(hidden.map(([name, source]) => `${name}, ${placeOf(source)}`))] : null,
    mapping ? ["Mapping", h("pre", { class: "mapping" }, JSON.stringify(mapping, null, 2))] : null,
    connector.defined_by ? ["Defined by", connector.defined_by] : null,
  ]);
}

/**
 * @param {Element} view
 * @param {string} name
 */
function openOne(view, name) {
  const [said, state] = [h("div", {}), h("section", { "aria-label": "State" })];
  const say = (/** @type {string} */ text) => { tell(said, text); refresh(); };
  const letters = deadLetterSection(name, say);
  const [charts, definition] = [new TrendCharts("Sent", "Lag"), h("section", { "aria-label": "Definition" })];
  /** @type {(title: string, action: string, act: (connector: Connector) => unknown, kind?: string) => HTMLElement} Each begins with the newest figures. */
  const action = (title, id, act, kind) => button(title, () => ask(pathOf(name)).then(({ body }) => act(body)).catch((error) => show(said, failure(error))), { "data-action": id, class: kind });
  /** @type {(verb: string) => () => Promise<void>} */
  const order = (verb) => () => ask(`${pathOf(name)}/${verb}`, { method: "POST" }).then(() => say(`The connector was ${verb}d.`));
  const draw = (/** @type {Connector} */ connector) => {
    letters.notice(connector);
    charts.add(ofConnector(connector));
    update(definition, h("h2", {}, "Definition"), h("div", { class: "panel" }, definitionOf(connector)));
    const actions = [
      connector.state === "paused" ? action("Resume", "resume", order("resume"), "primary") : action("Pause", "pause", order("pause")),
      action("Test…", "test", openTest),
      !connector.defined_by && action("Change…", "change", (fresh) => editConnector(fresh, say)),
      !isInbound(connector) && action("Rewind…", "rewind", (fresh) => askToRewind(fresh, say)),
      !connector.defined_by && action("Remove…", "remove", (fresh) => askToRemove(fresh, () => { location.hash = "#/connectors"; }), "danger"),
    ];
    return [h("div", { class: "legend" }, actions), h("div", {}, notices(connector, null)), h("div", { class: "panel" }, figuresOf(connector))];
  };
  const { refresh, stop } = keepFresh(state, pathOf(name), draw);
  show(view, heading(name, h("a", { href: "#/connectors" }, "All connectors")), said, state, charts.element, definition, h("h2", {}, "Dead letters"), letters.element);
  return () => { stop(); charts.close(); };
}
