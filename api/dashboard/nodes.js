// @ts-check
// The state of a node in a word, and the address of its own dashboard.

import { ask } from "./api.js";

/** @typedef {import("./live.js").Live} Live */
/** @typedef {import("./live.js").LiveNode} LiveNode */
/** @typedef {{ kind: import("./dom.js").Kind, id: string, word: string }} State */

// Two errors of `/cluster` do not mean that a node is down. api/src/cluster/evidence.rs has the same texts.
/** The node of this page is not a member, so it cannot ask the others. */
const NOT_ASKED = "not asked";
/** The node runs, for example with an empty data directory. */
const NOT_JOINED = "has not joined its cluster yet";

/**
 * The state of a node. An unknown or stale state is never shown as healthy.
 * @param {LiveNode} node
 * @param {Live} live
 * @returns {State}
 */
export function stateOf(node, live) {
  if (live.isLost || node.error?.includes(NOT_ASKED)) return { kind: "idle", id: "unknown", word: "Unknown" };
  if (node.error?.includes(NOT_JOINED)) return { kind: "bad", id: "down", word: "Not joined" };
  if (node.error) return { kind: "bad", id: "down", word: "Down" };
  if (!node.member) return { kind: "idle", id: "unknown", word: "Unknown" };
  if (node.member.drain?.automatic) return { kind: "warn", id: "slow", word: "Slow, drained" };
  if (node.machine?.slow && !node.member.drain) return { kind: "warn", id: "slow", word: "Slow" };
  // A draining node is not ready either, but on purpose.
  if (node.member.drain) return { kind: "warn", id: "draining", word: "Draining" };
  return node.member.ready ? { kind: "ok", id: "ready", word: "Ready" } : { kind: "warn", id: "not-ready", word: "Not ready" };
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

/**
 * The silent nodes that a start can bring back.
 * @param {Live} live
 */
export const nodesToStart = (live) => live.nodes.filter(({ error }) => error && !error.includes(NOT_ASKED) && !error.includes(NOT_JOINED)).map((node) => node.id);

// --- the pages of the nodes ---------------------------------------------------------------------------

const RENEWED_MS = 60_000;

/** @type {{ own: number | null, urls: Map<number, string> }} The pages of all nodes, as this page's node last reported them. */
export const pages = { own: null, urls: new Map() };

/** Fetches the URLs of the pages ahead of time, while this page's node still answers. */
export async function learnPages() {
  for (;;) {
    try {
      const { body } = await ask("/dashboard/nodes");
      pages.own = body.node_id;
      // The page of a node that is down now stays known.
      for (const { node_id: id, url } of body.pages) pages.urls.set(id, url);
    } catch {
      // The status bar already reports that the node does not answer.
    }
    await new Promise((resolve) => setTimeout(resolve, pages.own === null ? 2_000 : RENEWED_MS));
  }
}
