// @ts-check
// The history that the nodes keep: every 10 s for two hours, every 5 minutes for seven days.

import { ask, query } from "./api.js";
import { sampleOf, valuesOf } from "./samples.js";

/** @typedef {import("./samples.js").Sample} Sample */
/** @typedef {{ title: string, minutes: number, windowS: number }} Reach */

/** @type {Record<string, Reach>} The windows keep a response at about 170 rows per node or fewer. */
export const REACHES = {
  live: { title: "5 minutes", minutes: 5, windowS: 10 },
  hour: { title: "1 hour", minutes: 60, windowS: 30 },
  day: { title: "24 hours", minutes: 24 * 60, windowS: 600 },
  week: { title: "7 days", minutes: 7 * 24 * 60, windowS: 3_600 },
};

/**
 * The samples of a time range, oldest first.
 * @param {string} reach A key of `REACHES`.
 * @returns {Promise<Sample[]>}
 */
export async function past(reach) {
  const { minutes, windowS } = REACHES[reach];
  // One window more: the first rate needs a reading before it.
  const asked = query({ minutes: minutes + Math.ceil(windowS / 60), merge_window: windowS, limit: 1_000 });
  const [stats, metrics] = await Promise.all([ask(`/stats/history${asked}`), ask(`/metrics/history${asked}`)]);
  const ahead = stats.body.to - Date.now();
  /** @type {Map<number, Record<number, import("./samples.js").Values>>} */
  const moments = new Map();
  for (const [id, { data }] of Object.entries(stats.body.nodes)) {
    const counters = new Map((metrics.body.nodes[id]?.data ?? []).map((/** @type {any} */ point) => [point.ts, point]));
    /** @type {any} */
    let earlier = null;
    for (const point of [...(data ?? [])].reverse()) {
      const now = { ts: point.ts, stats: point, metrics: counters.get(point.ts) };
      const seconds = earlier ? (now.ts - earlier.ts) / 1_000 : 0;
      const values = valuesOf(now, earlier ?? undefined, seconds);
      moments.set(point.ts, { ...moments.get(point.ts), [id]: values });
      earlier = now;
    }
  }
  return [...moments].sort(([a], [b]) => a - b).map(([at, nodes]) => sampleOf(at - ahead, nodes));
}
