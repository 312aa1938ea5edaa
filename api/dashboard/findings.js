// @ts-check
// The doctor's findings. The menu shows their number, so they are also fetched while another view is open.

import { ask } from "./api.js";
import { follow } from "./live.js";

/** An examination writes a log entry and reads the tables of all nodes, so it is rare. */
const EVERY_MS = 60_000;

/** @type {Record<string, [import("./dom.js").Kind, string]>} */
export const SEVERITIES = { critical: ["bad", "Critical"], warning: ["warn", "Warning"], notice: ["idle", "Notice"] };

/** @typedef {{ severity: string, code: string, node_id?: number, message: string, evidence?: Record<string, any>, fix?: string, since_ms?: number }} Finding */
/** @typedef {{ findings: Finding[], critical: number, warnings: number, unreachable: number[], at: number }} Diagnosis */

/** @type {Set<(diagnosis: Diagnosis) => void>} */
const listeners = new Set();

/** @type {Promise<Diagnosis> | null} */
let running = null;

/**
 * Examines the cluster. Callers share a request that is in flight.
 * @returns {Promise<Diagnosis>}
 */
export function examine() {
  running ??= ask("/cluster/doctor").then(({ body, unreachable }) => {
    const diagnosis = { ...body, unreachable, at: Date.now() };
    for (const listener of listeners) listener(diagnosis);
    return diagnosis;
  }).finally(() => { running = null; });
  return running;
}

/**
 * Calls `listener` after each examination, until the returned function is called.
 * @param {(diagnosis: Diagnosis) => void} listener
 */
export function followFindings(listener) {
  listeners.add(listener);
  return () => { listeners.delete(listener); };
}

/**
 * Examines the cluster every minute while the page is visible, and at once when a node fails or returns.
 * @param {(diagnosis: Diagnosis) => void} listener
 */
export function watch(listener) {
  followFindings(listener);
  let [last, state] = [0, ""];
  follow((live) => {
    if (live.isLost || !live.service) return;
    const now = `${live.service.available} ${live.service.running} ${live.service.serving}`;
    if (document.hidden || (now === state && Date.now() - last < EVERY_MS)) return;
    [last, state] = [Date.now(), now];
    // The header and the status bar already report that the node does not answer.
    examine().catch(() => {});
  });
}
