// @ts-check
// Clients that lost most messages in the last minutes, as the doctor counts them.

import { failure, h, missing, notice, show } from "./dom.js";
import { query } from "./api.js";
import { examine } from "./findings.js";
import { count, plural } from "./format.js";
import { table } from "./table.js";

/** The doctor's code for such a client. */
const LOST = "messages_lost";

/** The reasons for which a subscriber misses messages that it expects: `Gravity::Grave` in the broker. */
const GRAVE = ["no_room", "not_bridged", "not_stored", "queue_full", "session_expired", "too_large"];

/**
 * A notice of such losses, because a burst leaves the rate at 0 a moment later.
 * @param {import("./live.js").LiveNode[]} nodes
 */
export function lossNotice(nodes) {
  const total = (/** @type {string} */ reason) => nodes.reduce((sum, node) => sum + (node.metrics?.[`messages.dropped.${reason}`] ?? 0), 0);
  const parts = GRAVE.filter(total).map((reason) => `${plural(total(reason), "message")} (${reason.replaceAll("_", " ")})`);
  if (!parts.length) return null;
  return notice("bad", `Lost since the nodes started: ${parts.join(", ")}. `, h("a", { href: `#/events${query({ event: "dropped" })}` }, "Show the clients"));
}

/**
 * Fills `place` with a table of these clients.
 * @param {Element} place
 */
export async function showLosses(place) {
  show(place, h("p", { class: "foot" }, "Looking for the clients that lose most…"));
  try {
    const { findings, unreachable } = await examine();
    const lost = findings.filter((finding) => finding.code === LOST);
    show(place, h("h2", {}, "Clients that lost most in the last minutes"), missing(unreachable, "Losses there are unknown."), lost.length ? lossTable(lost) : h("p", { class: "foot" }, "No client lost a message."), h("h2", {}, "Each loss, as it happens"));
  } catch (error) {
    show(place, failure(error));
  }
}

/** @param {import("./findings.js").Finding[]} findings */
function lossTable(findings) {
  /** @type {import("./table.js").Column<import("./findings.js").Finding>[]} */
  const columns = [
    { title: "Client", phone: "lead", cell: ({ evidence }) => (evidence?.client_id ? clientLink(evidence.client_id) : "unknown") },
    { title: "Lost messages", kind: "number", phone: "side", cell: ({ evidence }) => count(evidence?.messages) },
    { title: "Why, and what to do", phone: "bare", cell: ({ message, fix }) => `${message.replace(/^.*?: (?=[^:]*$)/, "")} ${fix ?? ""}` },
  ];
  return table({ label: "Clients that lost most", columns, rows: findings });
}

/** @param {string} id */
export const clientLink = (id) => h("a", { href: `#/clients${query({ _like_clientid: id })}` }, id);
