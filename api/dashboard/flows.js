// @ts-check
// The part of the first view that shows whether messages leave the cluster: stuck consumers, streams and connectors.

import { badge, h, notice, update } from "./dom.js";
import { ask, query } from "./api.js";
import { stateOf } from "./connectors.js";
import { count, plural, short } from "./format.js";
import { lacksQuorum, live, streamOf } from "./live.js";
import { table } from "./table.js";
import { ofConnector, ofStream, record } from "./trend.js";

/** @typedef {import("./trend.js").Reading & { rate: number | null, state: Element, isStuck: boolean }} Flow */

const REFRESH_MS = 3_000;
/** The most rows of the table, and the most consumers that are named. */
const [ROWS_MAX, NAMED_MAX] = [10, 5];

/** @type {import("./table.js").Column<Flow>[]} */
const COLUMNS = [
  { title: "Name", phone: "lead", cell: ({ kind, name }) => h("a", { href: `#/${kind}s${query({ name })}` }, name) },
  { title: "Kind", kind: "fixed", phone: "bare", cell: ({ kind }) => (kind === "stream" ? "Stream" : "Connector") },
  { title: "State", kind: "fixed", phone: "side", cell: (row) => row.state },
  { title: "Rate", kind: "number", cell: ({ rate }) => (rate === null ? "–" : `${short(rate)}/s`) },
  { title: "Lag", kind: "number", cell: (row) => count(row.lag) },
];

/** @param {import("./live.js").Live} state */
export function stallNotice({ stalls }) {
  if (!stalls.length) return null;
  const lines = stalls.slice(0, NAMED_MAX).map(({ message, waiting }) => h("span", { class: "cause" }, `${message} Waiting: ${plural(waiting, "message")}.`));
  return notice("warn", h("strong", {}, "Messages do not arrive. "), h("a", { href: "#/doctor" }, "The doctor has the causes"), lines);
}

/**
 * @param {import("./trend.js").Reading} reading
 * @param {Element | null} own Its own state, unless that is the usual one.
 * @returns {Flow}
 */
function flowOf(reading, own) {
  const isStuck = live.stalls.some((stall) => reading.name === (reading.kind === "stream" ? streamOf(stall) : stall.kind === "connector" && stall.name));
  const usual = isStuck ? badge("bad", reading.kind === "stream" ? "A reader is stuck" : "Stuck") : badge("ok", "Running");
  return { ...reading, isStuck, rate: record(reading).at(-1)?.sum.rate ?? null, state: lacksQuorum() ? badge("idle", "No quorum") : own ?? usual };
}

async function read() {
  const items = (/** @type {string} */ path) => ask(path).then(({ body }) => /** @type {any[]} */ (body.items));
  // Connectors need a full token, which an open API lacks, too.
  const unlessForbidden = (/** @type {import("./api.js").ApiError} */ error) => (error.status === 403 ? [] : Promise.reject(error));
  const [streams, connectors] = await Promise.all([items("/streams"), document.body.classList.contains("read-only") ? [] : items("/connectors").catch(unlessForbidden)]);
  return [
    ...connectors.map((one) => flowOf(ofConnector(one), one.state === "running" ? null : stateOf(one))),
    ...streams.map((one) => flowOf(ofStream(one), one.warnings.length ? badge("warn", "Has a warning") : null)),
  ].sort((one, other) => Number(other.isStuck) - Number(one.isStuck));
}

/** @param {Flow[]} flows */
function draw(flows) {
  const attributes = (/** @type {Flow} */ { kind, name }) => ({ [`data-${kind}`]: name });
  return flows.length > 0 && [
    h("h2", {}, "Streams and connectors"),
    table({ label: "Streams and connectors", columns: COLUMNS, rows: flows.slice(0, ROWS_MAX), attributes }),
    flows.length > ROWS_MAX && h("p", { class: "caption" }, `${count(flows.length - ROWS_MAX)} more are on the pages Streams and Connectors.`),
  ];
}

/**
 * Keeps the table in `place` fresh, until the returned function is called.
 * @param {Element} place
 */
export function followFlows(place) {
  let isOpen = true;
  const refresh = async () => {
    const content = await read().then(draw, () => place.hasChildNodes() && notice("warn", "The state of streams and connectors is unknown."));
    if (!isOpen) return;
    update(place, content);
    setTimeout(() => isOpen && refresh(), REFRESH_MS);
  };
  refresh();
  return () => { isOpen = false; };
}
