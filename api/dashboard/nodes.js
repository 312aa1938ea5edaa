// @ts-check
// The state of a node in a word, and the address of its own dashboard.

import { h } from "./dom.js";
import { ask } from "./api.js";

/** @typedef {import("./live.js").Live} Live */
/** @typedef {import("./live.js").LiveNode} LiveNode */
/** @typedef {{ kind: import("./dom.js").Kind, id: string, word: string }} State */

/** @type {(word: string) => State} */
const notReady = (word) => ({ kind: "warn", id: "not-ready", word });
/** @type {(word: string) => State} */
const down = (word) => ({ kind: "bad", id: "down", word });

/** @type {Record<string, State>} By the `state` of the API. */
const STATES = {
  serving: { kind: "ok", id: "ready", word: "Ready" },
  drained: { kind: "warn", id: "draining", word: "Draining" },
  locked: notReady("Locked"),
  starting: notReady("Starting"),
  behind: notReady("Behind"),
  stalled: notReady("Stalled"),
  no_quorum: notReady("No quorum"),
  isolated: notReady("Isolated"),
  restored: notReady("Restored"),
  stopping: notReady("Stopping"),
  removed: notReady("Removed"),
  not_joined: down("Not joined"),
  incompatible: down("Incompatible"),
  failed: down("Failed"),
  unreachable: down("Down"),
  unknown: { kind: "idle", id: "unknown", word: "Unknown" },
};

/**
 * The state of a node. An unknown or stale state is never shown as healthy.
 * @param {LiveNode} node
 * @param {Live} live
 * @returns {State}
 */
export function stateOf(node, live) {
  if (live.isLost) return STATES.unknown;
  if (node.state === "drained" && node.member?.drain?.automatic) return { kind: "warn", id: "slow", word: "Slow, drained" };
  if (node.state === "serving" && node.machine?.slow) return { kind: "warn", id: "slow", word: "Slow" };
  return STATES[node.state] ?? STATES.unknown;
}

/**
 * The role in Raft. Without a majority there is no leader, whatever a node believes.
 * @param {LiveNode} node
 * @param {Live} live
 */
export function roleOf(node, live) {
  if (node.error || live.isLost || !node.member) return "";
  if (node.id === live.leader) return "Leader";
  const role = node.member.role === "leader" ? "" : node.member.role;
  return role.charAt(0).toUpperCase() + role.slice(1);
}

/**
 * The address at which a node talks to the others.
 * @param {LiveNode} node
 */
export const addressOf = (node) => node.name.replace(/^\d+@/, "") || "–";

/** @param {Live} live */
export const silentNodes = (live) => live.nodes.filter((node) => node.error).map((node) => node.id);

/** @param {number} id */
export const nodeLink = (id) => h("a", { href: `#/node?id=${id}` }, h("strong", {}, `Node ${id}`));

/**
 * A cell of a node that answers; otherwise a dash.
 * @param {"machine" | "member"} part
 * @param {(row: any) => string} read
 * @returns {(node: LiveNode) => string}
 */
export function whenKnown(part, read) {
  return (node) => (node[part] && !node.error ? read(node[part]) : "–");
}

// --- the pages of the nodes ---------------------------------------------------------------------------

const RENEWED_MS = 60_000;

/** @type {{ own: number | null, urls: Map<number, string> }} The pages of all nodes, as this page's node last reported them. */
export const pages = { own: null, urls: new Map() };

/**
 * Fetches the URLs of the pages ahead of time, while this page's node still answers.
 * @param {(name: string) => void} named Gets the name of the cluster.
 */
export async function learnPages(named) {
  for (;;) {
    try {
      const { body } = await ask("/dashboard/nodes");
      pages.own = body.node_id;
      if (body.cluster_name) named(body.cluster_name);
      // The page of a node that is down now stays known.
      for (const { node_id: id, url } of body.pages) pages.urls.set(id, url);
    } catch {
      // The status bar already reports that the node does not answer.
    }
    await new Promise((resolve) => setTimeout(resolve, pages.own === null ? 2_000 : RENEWED_MS));
  }
}
