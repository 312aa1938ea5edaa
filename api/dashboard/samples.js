// @ts-check
// The samples that the charts draw. Counters become rates.

/** @typedef {Record<string, number | null>} Values By the key of a series; `null`: unknown. */

/**
 * @typedef {object} Sample
 * @property {number} at Unix milliseconds by the browser's clock.
 * @property {Record<number, Values>} nodes The nodes that are known at that time.
 * @property {Values} sum The sum over these nodes.
 */

/**
 * @typedef {object} Series
 * @property {string} key
 * @property {string} title
 * @property {string} unit
 * @property {string} [metric]
 * @property {string} [stat]
 * @property {(value: number | null | undefined) => string} [format] Three digits, if it is left out.
 * @property {boolean} [isFitted] The axis spans the values, instead of beginning at 0.
 */

/** The reasons for a loss that nobody has chosen: all but `Gravity::Chosen` in the broker. */
export const UNWANTED = [
  "damaged", "evicted", "link_full", "no_disk", "no_room", "no_session", "node_down", "not_bridged", "not_stored", "publisher_moved", "queue_full", "session_expired", "set_aside", "shard_full", "slow_reader", "too_large", "unchecked", "unknown_alias",
];

/** The reasons for a discard that a client or an operator has asked for. */
export const INTENDED = ["expired", "offline", "purged", "refused", "session_ended"];

/** @type {Series[]} */
export const SERIES = [
  { key: "in", title: "Messages in", unit: "/s", metric: "messages.publish" },
  { key: "out", title: "Messages out", unit: "/s", metric: "messages.delivered" },
  { key: "dropped", title: "Messages lost", unit: "/s" },
  { key: "discarded", title: "Discarded as intended", unit: "/s" },
  { key: "connects", title: "Connects", unit: "/s", metric: "client.connected" },
  { key: "connections", title: "Connections", unit: "", stat: "connections.count" },
  { key: "queued", title: "Messages queued", unit: "", stat: "message_queues.count" },
];

/** @typedef {{ stats?: Record<string, number>, metrics?: Record<string, number> }} Counters */

/**
 * The values of one node: gauges as they are, counters as rates since the earlier reading.
 * @param {Counters} now
 * @param {Counters | undefined} earlier
 * @param {number} seconds The time between the two readings.
 * @returns {Values}
 */
export function valuesOf(now, earlier, seconds) {
  /** @type {(series: { metric?: string, stat?: string }) => number | null} */
  const value = ({ metric, stat }) => {
    if (stat) return now.stats?.[stat] ?? null;
    const grown = (now.metrics?.[metric ?? ""] ?? NaN) - (earlier?.metrics?.[metric ?? ""] ?? NaN);
    // A counter that shrank began at 0 again: the node was restarted.
    return grown >= 0 && seconds > 0 ? grown / seconds : null;
  };
  const isKnown = value({ metric: "messages.dropped" }) !== null;
  const rateOf = (/** @type {string[]} */ reasons) => (isKnown ? reasons.reduce((sum, reason) => sum + (value({ metric: `messages.dropped.${reason}` }) ?? 0), 0) : null);
  return { ...Object.fromEntries(SERIES.map((series) => [series.key, value(series)])), dropped: rateOf(UNWANTED), discarded: rateOf(INTENDED) };
}

/**
 * A sample from the values of its nodes.
 * @param {number} at
 * @param {Record<number, Values>} nodes
 * @returns {Sample}
 */
export function sampleOf(at, nodes) {
  const total = (/** @type {string} */ key) => {
    const known = Object.values(nodes).map((values) => values[key]).filter((value) => value !== null);
    return known.length ? known.reduce((sum, value) => sum + value, 0) : null;
  };
  return { at, nodes, sum: Object.fromEntries(SERIES.map(({ key }) => [key, total(key)])) };
}

/** Older values are not shown as current. */
const FRESH_MS = 30_000;

/**
 * The newest known value of each series. The last sample can lack rates: there was nothing to compare it with.
 * @param {Sample[]} samples
 * @returns {Values}
 */
export function newest(samples) {
  const fresh = samples.filter((sample) => sample.at > Date.now() - FRESH_MS);
  return Object.assign({}, ...fresh.map(({ sum }) => Object.fromEntries(Object.entries(sum).filter(([, value]) => value !== null))));
}

/** @type {{ at: number, counters: Map<number, Counters> }} */
let before = { at: 0, counters: new Map() };

/**
 * A sample of the nodes that answer now, with rates since the last call.
 * @param {(Counters & { id: number, error: string | null })[]} nodes
 * @param {number} at
 */
export function measure(nodes, at) {
  const answering = nodes.filter((node) => !node.error && node.stats && node.metrics);
  const seconds = (at - before.at) / 1_000;
  const values = answering.map((node) => [node.id, valuesOf(node, before.counters.get(node.id), seconds)]);
  before = { at, counters: new Map(answering.map((node) => [node.id, node])) };
  return sampleOf(at, Object.fromEntries(values));
}
