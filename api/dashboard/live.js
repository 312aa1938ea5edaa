// @ts-check
// The state of the cluster, polled every two seconds. A slow response delays the next poll.

import { ask } from "./api.js";
import { measure } from "./samples.js";
import { past } from "./history.js";

const POLL_MS = 2_000;
/** A refused request can count as a guess of the token, so the page then asks less. */
const REFUSED_POLL_MS = 5_000;
export const KEPT_MS = 5 * 60_000;
/** Longer than a node waits for its peers (5 s by default). */
const PATIENCE_MS = 15_000;

/**
 * @typedef {object} LiveNode
 * @property {number} id
 * @property {string} name `{id}@{address}`.
 * @property {string | null} error Why the node does not answer. Its other values are then old or missing.
 * @property {string} state Its state in the API, such as `serving`.
 * @property {number | null} since When that state began.
 * @property {any} member Its row of `/cluster`.
 * @property {any} machine Its row of `/nodes`.
 * @property {Record<string, number> | undefined} stats
 * @property {Record<string, number> | undefined} metrics
 */

/**
 * @typedef {{ available: boolean, has_quorum: boolean, survives_failure: boolean, running: number, serving: number,
 *   taking_clients: number, members: number, text: string, remedy?: string }} Service
 */
/** @typedef {{ kind: string, name: string, source: string, waiting: number, message: string }} Stall */

/**
 * @typedef {object} Live
 * @property {LiveNode[]} nodes In the order of their numbers.
 * @property {Service | null} service `null`: not known yet.
 * @property {Stall[]} stalls The consumers that stand still or fall behind.
 * @property {number | null} queued The messages in the replicated queues, which each node knows.
 * @property {Record<string, number> | null} totals The gauges of the whole cluster.
 * @property {number | null} leader
 * @property {number | null} term
 * @property {number | null} answeredAt When this page's node last answered. Everything here is as old as that.
 * @property {number | null} protocol The version that the nodes use.
 * @property {boolean} isLost The page gets no state any more.
 * @property {string | null} refusal The node's own reason for that. `null`: it does not answer.
 * @property {string | null} problem Why a part of the state is old although the node answers.
 * @property {import("./samples.js").Sample[]} samples The last five minutes.
 */

/** @type {Live} */
export const live = { nodes: [], service: null, stalls: [], queued: null, totals: null, leader: null, term: null, answeredAt: null, protocol: null, isLost: false, refusal: null, problem: null, samples: [] };

/** Whether the replicated state stands still, so that its figures are those from before the outage. */
export const lacksQuorum = () => (live.service?.has_quorum ?? live.service?.available) === false;

/**
 * The stream that a stalled consumer reads, if it is a reader or a group.
 * @param {Stall} stall
 */
export const streamOf = ({ kind, source }) => (kind.startsWith("stream_") ? source.replace(/^\$stream\/|[/@].*$/gs, "") : null);

/** @type {Set<(state: Live) => void>} */
const listeners = new Set();

/**
 * Calls `listener` now and after each poll, until the returned function is called.
 * @param {(state: Live) => void} listener
 */
export function follow(listener) {
  listeners.add(listener);
  listener(live);
  return () => { listeners.delete(listener); };
}

function tell() {
  for (const listener of listeners) listener(live);
}

export async function start() {
  recall();
  for (;;) {
    await poll();
    tell();
    await new Promise((resolve) => setTimeout(resolve, live.refusal ? REFUSED_POLL_MS : POLL_MS));
  }
}

/** Prepends the nodes' own history, so that the charts of a new page are not empty. */
async function recall() {
  try {
    const earlier = await past("live");
    const first = live.samples[0]?.at ?? Infinity;
    live.samples.unshift(...earlier.filter((sample) => sample.at < first));
  } catch {
    // The charts then start at page load. The status bar reports the failure.
  }
}

/** @type {any[]} The last response to each request. */
const known = [];

/** @param {import("./api.js").ApiError[]} errors Of all requests of a poll. */
function lose(errors) {
  live.isLost = true;
  // A load balancer without a node answers itself, but with no code of the API.
  live.refusal = errors.find((error) => error.status > 0 && error.code)?.message ?? null;
}

async function isStillRefused() {
  if (!live.refusal) return false;
  try {
    await ask("/cluster", { patience: PATIENCE_MS });
    return false;
  } catch (error) {
    lose([error]);
    return true;
  }
}

async function poll() {
  if (await isStillRefused()) return;
  const questions = ["/cluster", "/nodes", "/stats", "/metrics", "/stats/sum"];
  const answers = await Promise.allSettled(questions.map((path) => ask(path, { patience: PATIENCE_MS })));
  const errors = answers.flatMap((answer) => (answer.status === "rejected" ? [answer.reason] : []));
  live.problem = errors[0]?.message ?? null;
  if (errors.length === answers.length) {
    lose(errors);
    return;
  }
  [live.isLost, live.refusal] = [false, null];
  answers.forEach((answer, index) => { known[index] = answer.status === "fulfilled" ? answer.value.body : undefined; });
  live.answeredAt = Date.now();
  live.nodes = merge(known[0]?.nodes, known[1], known[2], known[3]);
  live.service = known[0] ? known[0].service : null;
  live.stalls = known[0]?.stalls ?? [];
  live.queued = known[0]?.queues?.messages ?? null;
  live.totals = known[4]?.stats ?? null;
  // Without a majority, the last leader still believes that it leads.
  live.leader = live.service && !lacksQuorum() ? known[0].leader_id : null;
  live.term = known[0]?.term ?? null;
  live.protocol = live.nodes.find((node) => node.member?.protocol_in_use)?.member.protocol_in_use ?? null;
  remember();
}

/**
 * The first sample has no rates. The second one replaces it, so the charts have no gap there.
 * @type {import("./samples.js").Sample | null}
 */
let first = null;

function remember() {
  const now = Date.now();
  const sample = measure(live.nodes, now);
  if (first && live.samples.at(-1) === first) live.samples.pop();
  first ??= sample;
  live.samples.push(sample);
  while (live.samples.length && live.samples[0].at < now - KEPT_MS) live.samples.shift();
}

/**
 * One object for each node, from the rows of all answers.
 * @param {any[]} members
 * @param {any[]} machines
 * @param {any[]} stats
 * @param {any[]} metrics
 * @returns {LiveNode[]}
 */
function merge(members, machines, stats, metrics) {
  /** @type {Map<number, LiveNode>} */
  const nodes = new Map();
  /** @type {(rows: any[] | undefined, assign: (node: LiveNode, row: any) => void) => void} */
  const take = (rows, assign) => {
    for (const row of rows ?? []) {
      const id = row.node_id ?? row.node.id;
      const node = nodes.get(id) ?? { id, name: "", state: "", since: null, error: null, member: null, machine: null, stats: undefined, metrics: undefined };
      nodes.set(id, node);
      node.name ||= row.node_name ?? row.node?.name ?? "";
      // The rows of statistics and metrics have no state.
      node.state ||= row.state ?? (row.error ? "unreachable" : "unknown");
      if (row.state === node.state) node.since ??= row.state_since_ms ?? null;
      if (row.error) node.error ??= row.error;
      else assign(node, row);
    }
  };
  take(members, (node, row) => { node.member = row; });
  take(machines, (node, row) => { node.machine = row; });
  take(stats, (node, row) => { node.stats = row.stats; });
  take(metrics, (node, row) => { node.metrics = row.metrics; });
  return [...nodes.values()].sort((a, b) => a.id - b.id);
}
