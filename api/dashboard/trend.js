// @ts-check
// The rate and the lag of streams and connectors over time. The nodes keep no history of them, so the page does.

import { h } from "./dom.js";
import { Chart } from "./chart.js";
import { count } from "./format.js";
import { KEPT_MS } from "./live.js";

/** @typedef {import("./samples.js").Sample} Sample */
/** @typedef {{ kind: "stream" | "connector", name: string, total: number, lag: number }} Reading `total` only grows. */

/** The shortest time that the charts show, and the longest that a line bridges. */
const [SHORTEST_MS, GAP_MS] = [60_000, 15_000];
/** A shorter time between two readings gives no useful rate. */
const PAUSE_MS = 1_000;

/** @type {Map<string, { total: number, samples: Sample[] }>} */
const trends = new Map();

/** @type {(stream: import("./stream_forms.js").Stream) => Reading} */
export const ofStream = ({ name, last_sequence: total, lag_max: lag }) => ({ kind: "stream", name, total, lag });

/** @type {(connector: import("./connector_actions.js").Connector) => Reading} */
export const ofConnector = ({ name, sent: total, lag }) => ({ kind: "connector", name, total, lag });

/**
 * Adds a reading, and returns the samples of its stream or connector, the oldest first.
 * @param {Reading} reading
 */
export function record({ kind, name, total, lag }) {
  const [key, at] = [`${kind} ${name}`, Date.now()];
  const before = trends.get(key);
  const samples = (before?.samples ?? []).filter((sample) => sample.at > at - KEPT_MS);
  const pauseMs = at - (samples.at(-1)?.at ?? -Infinity);
  if (pauseMs < PAUSE_MS) return samples;
  const rate = before && pauseMs < GAP_MS && total >= before.total ? (total - before.total) * 1_000 / pauseMs : null;
  samples.push({ at, nodes: {}, sum: { rate, lag } });
  trends.set(key, { total, samples });
  return samples;
}

/** The two charts on the page of a stream or connector. */
export class TrendCharts {
  /**
   * @param {string} rate The title of the first chart.
   * @param {string} lag That of the second.
   */
  constructor(rate, lag) {
    this.charts = [new Chart({ key: "rate", title: rate, unit: "/s" }), new Chart({ key: "lag", title: lag, unit: "", format: count })];
    this.element = h("div", { class: "charts trend" }, this.charts.map((chart) => chart.element));
  }

  /** @param {Reading} reading */
  add(reading) {
    const samples = record(reading);
    const spanMs = Math.max(SHORTEST_MS, Date.now() - samples[0].at);
    for (const chart of this.charts) chart.update({ samples, lines: ["sum"], nodes: 0, spanMs, gapMs: GAP_MS }, samples[samples.length - 1].sum);
  }

  close() {
    for (const chart of this.charts) chart.close();
  }
}
