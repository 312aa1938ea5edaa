// @ts-check
// The steps for a node that does not answer, the harmless one first. The doctor words the commands for the platform.

import { adminButton, failure, h, show } from "./dom.js";
import { dialog } from "./dialog.js";
import { examine } from "./findings.js";
import { follow, lacksQuorum } from "./live.js";
import { askToJoin, askToRemove } from "./members.js";

/** @typedef {(text: string) => void} Say Shows the result of an action. */

/**
 * @param {number} id
 * @param {Say} say
 */
export function showNextSteps(id, say) {
  const place = h("div", {});
  const box = dialog(`Bring node ${id} back`, place);
  const leave = followSteps(id, (text) => { box.close(); say(text); }, (steps) => show(place, steps ?? h("p", {}, `Node ${id} answers again, or is no member any more.`)));
  box.addEventListener("close", leave);
}

/**
 * Calls `draw` with the steps, or with `null` if the node needs none, until the returned function is called.
 * @param {number} id
 * @param {Say} say
 * @param {(steps: HTMLElement | null) => void} draw
 */
export function followSteps(id, say, draw) {
  /** @type {string | null} */
  let drawnFor = null;
  return follow((live) => {
    const node = live.nodes.find((one) => one.id === id);
    // The steps ask the doctor, so they are drawn only when the situation changes.
    const situation = node?.error ? `${node.state} ${lacksQuorum()}` : "";
    if (situation !== drawnFor) draw(situation ? nextSteps(id, say) : null);
    drawnFor = situation;
  });
}

/**
 * @param {number} id
 * @param {Say} say
 */
function nextSteps(id, say) {
  const advice = h("div", { "aria-live": "polite" }, h("p", { class: "muted" }, "Asking the doctor…"));
  examine().then(({ findings }) => show(advice, adviceOf(id, findings)), (error) => show(advice, failure(error)));
  const step = (/** @type {string} */ title, /** @type {import("./dom.js").Child[]} */ ...content) => h("li", {}, h("strong", {}, title), ...content);
  // The style sheet hides the later steps while there is no quorum to commit them.
  return h("ol", { class: "steps" }, step("Start it again", advice),
    step("If its disk or machine is lost, replace it",
      h("p", {}, "Start an empty node with the same number, and let it join. It gets all data from the others."),
      adminButton("Let it join…", () => askToJoin(say, id), { "data-action": "replace" })),
    step("Only if the cluster is to shrink, remove it", h("p", {}, "It can come back only with an empty data directory."),
      adminButton("Remove…", () => askToRemove(id, say), { "data-action": "remove" })));
}

/**
 * @param {number} id
 * @param {import("./findings.js").Finding[]} findings The worst first. In an outage, one finding stands for all missing nodes.
 */
function adviceOf(id, findings) {
  const found = findings.find((finding) => finding.node_id === id) ?? findings.find((finding) => finding.code === "no_quorum");
  return found ? [h("p", { class: "muted" }, found.message), h("p", {}, found.fix)] : h("p", {}, `Node ${id} answers again.`);
}
