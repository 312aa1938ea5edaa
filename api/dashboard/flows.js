// @ts-check
// The part of the first view that shows whether messages leave the cluster: stuck consumers, streams and connectors.

import { badge, h, notice, update, written } from "./dom.js";
import { ask, query } from "./api.js";
import { stateOf } from "./connectors.js";
import { count, plural, shortened } from "./format.js";
import { lacksQuorum, live, streamOf } from "./live.js";
import { ofConnector, ofStream, record } from "./trend.js";

/** @typedef {import("./trend.js").Reading & { trouble: Element | null, isStuck: boolean }} Flow `trouble`: its state, unless it runs. */

const REFRESH_MS = 3_000;
/** The most streams and connectors, and the most consumers, that are named. */
const NAMED_MAX = 3;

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
  // The chart on its own page begins with these readings.
  record(reading);
  return { ...reading, isStuck, trouble: own ?? (isStuck ? badge("bad", reading.kind === "stream" ? "A reader is stuck" : "Stuck") : null) };
}

async function read() {
  const items = (/** @type {string} */ path) => ask(path).then(({ body }) => /** @type {any[]} */ (body.items));
  // Connectors need a full token, which another machine lacks in an open API, too.
  const unlessForbidden = (/** @type {import("./api.js").ApiError} */ error) => (error.status === 403 ? [] : Promise.reject(error));
  const [streams, connectors] = await Promise.all([items("/streams"), document.body.classList.contains("read-only") ? [] : items("/connectors").catch(unlessForbidden)]);
  return [
    ...connectors.map((one) => flowOf(ofConnector(one), one.state === "running" ? null : stateOf(one))),
    ...streams.map((one) => flowOf(ofStream(one), one.warnings.length ? badge("warn", "Has a warning") : null)),
  ].sort((one, other) => Number(other.isStuck) - Number(one.isStuck));
}

/**
 * One line that names the flows in trouble, and counts the others.
 * @param {Flow[]} flows
 */
function draw(flows) {
  const troubled = flows.filter((flow) => flow.trouble);
  const named = troubled.slice(0, NAMED_MAX).map(({ kind, name, trouble }) =>
    h("span", { [`data-${kind}`]: name }, h("a", { href: `#/${kind}s${query({ name })}` }, written(shortened(name))), " ", trouble));
  const running = ["stream", "connector"].map((kind) => {
    const number = flows.filter((flow) => flow.kind === kind && !flow.trouble).length;
    return number > 0 && h("span", { "data-running": kind }, h("a", { href: `#/${kind}s` }, plural(number, kind)), " ", lacksQuorum() ? badge("idle", "No quorum") : badge("ok", "Running"));
  });
  return [named, troubled.length > NAMED_MAX && h("span", {}, `${count(troubled.length - NAMED_MAX)} more do not run well`), running];
}

/**
 * Keeps the line in `place` fresh, until the returned function is called.
 * @param {Element} place
 */
export function followFlows(place) {
  let isOpen = true;
  const refresh = async () => {
    const content = await read().then(draw, () => place.hasChildNodes() && badge("warn", "The state of streams and connectors is unknown."));
    if (!isOpen) return;
    update(place, content);
    setTimeout(() => isOpen && refresh(), REFRESH_MS);
  };
  refresh();
  return () => { isOpen = false; };
}
