// @ts-check
// Clients that lost most messages in the last minutes, as the doctor counts them.

import { failure, h, missing, show } from "./dom.js";
import { query } from "./api.js";
import { examine } from "./findings.js";
import { count } from "./format.js";
import { table } from "./table.js";

/** The doctor's code for such a client. */
const LOST = "messages_lost";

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
