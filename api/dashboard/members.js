// @ts-check
// Members of the cluster: a node joins, or is removed for good.

import { facts, failure, h, notice, show } from "./dom.js";
import { ask } from "./api.js";
import { confirm } from "./dialog.js";
import { count, listed, plural } from "./format.js";
import { field, input, valuesOf } from "./search.js";

/** @typedef {import("./dom.js").Child} Child */

/**
 * Asks for the number and the address of a node that waits to join.
 * @param {(text: string) => void} done
 * @param {number} [known] The number of the node that is replaced.
 */
export function askToJoin(done, known) {
  const number = h("input", { type: "number", name: "id", required: true, min: "1", max: "65535", placeholder: "4", value: known });
  const form = h("form", { class: "stack" },
    field("Number of the node (its --id)", number),
    field("Address for the other nodes", input("address", "", { required: true, placeholder: "mq4.example.org:5363" })));
  const act = async () => {
    const { id, address } = valuesOf(form);
    await ask(`/cluster/nodes/${id}`, { method: "PUT", body: { address } });
    return id;
  };
  confirm({
    title: "Let a node join",
    content: [
      h("p", {}, "Start the node first, with an empty data directory and cluster.join = true. It waits until it may join."),
      h("p", {}, "With the number of a node that is down, the new node takes its place. With a new address, a node that has moved is found again."),
      form,
    ],
    verb: "Join",
    form,
    act,
    done: (id) => done(`Node ${id} was admitted. Its row shows when it has caught up.`),
    isHarmless: true,
  });
}

/**
 * Shows the consequences of removing a node, and removes it after confirmation.
 * @param {number} id
 * @param {(text: string) => void} done
 */
export function askToRemove(id, done) {
  const forecast = h("div", { "aria-live": "polite" }, "Asking the nodes what this means…");
  const remove = (/** @type {string} */ options) => ask(`/cluster/nodes/${id}${options}`, { method: "DELETE" });
  confirm({
    title: `Remove node ${id} for good?`,
    content: [h("p", {}, `Node ${id} can come back with an empty data directory only. If it is down for a while, start it instead.`), forecast],
    verb: `Remove node ${id}`,
    act: () => remove(""),
    done: () => done(`Node ${id} was removed.`),
  });
  remove("?dry_run=true").then(({ body }) => show(forecast, ...meaning(id, body)), (error) => show(forecast, failure(error)));
}

/**
 * @param {number} id
 * @param {any} forecast
 * @returns {Child[]}
 */
function meaning(id, { voters_after: left, majority_after: needed, spare_after: spare, outage_after: outage, unimported_sessions: unimported }) {
  return [
    facts([["Nodes after that", listed(left)], ["Needed to serve", count(needed)]]),
    unimported ? notice("warn", `Node ${id} has not imported its data of version 0.1.0. The queued messages of ${plural(unimported, "session")} are lost.`)
      : h("p", {}, "Persistent sessions keep their queued messages."),
    spare ? null : notice("warn", outage ? `After that, the cluster is out of service: ${outage}.` : "After that, the next failure stops the service. Let another node join soon."),
  ];
}
