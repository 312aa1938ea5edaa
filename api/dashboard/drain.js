// @ts-check
// Draining: a node sends its clients to the other nodes, so that it can be stopped.

import { facts, failure, h, notice, show } from "./dom.js";
import { ask, query } from "./api.js";
import { confirm } from "./dialog.js";
import { count, listed, plural } from "./format.js";
import { field } from "./search.js";
import { span } from "./time.js";

/** @typedef {import("./dom.js").Child} Child */

/** @type {Record<string, (drain: any) => string>} The text for each step of a drain. */
const STEPS = {
  sending_away: (drain) => `${plural(drain.clients, "client")} left`,
  handing_over: () => "hands over leadership",
  holding: (drain) => `takes no new clients, ${plural(drain.clients, "client")} left`,
  waiting: (drain) => `waits: ${drain.reason}`,
  drained: () => "drained, no clients left",
};

/**
 * The progress of a drain, in a few words.
 * @param {any} drain
 */
export const progressOf = (drain) => (STEPS[drain.step] ?? (() => drain.step))(drain);

/**
 * Shows the forecast of a drain, and starts the drain after confirmation.
 * @param {number} id
 * @param {(text: string) => void} done
 */
export function askToDrain(id, done) {
  const forecast = h("div", { "aria-live": "polite" }, "Asking the nodes what this means…");
  const pace = h("input", { type: "number", name: "clients_per_second", min: "0", max: "100000", value: "100" });
  const order = (/** @type {boolean} */ isForecast) =>
    ask(`/nodes/${id}/drain${query({ clients_per_second: pace.value || "0", dry_run: isForecast || null })}`, { method: "PUT" });
  const foretell = async () => {
    const asked = pace.value;
    try {
      const { body } = await order(true);
      if (asked === pace.value) show(forecast, ...meaning(body));
    } catch (error) {
      show(forecast, failure(error));
    }
  };
  pace.addEventListener("input", foretell);
  confirm({
    title: `Drain node ${id}?`,
    content: [h("p", {}, `Node ${id} takes no new clients, and sends its clients to the other nodes.`), field("Clients per second (0: they stay until they leave by themselves)", pace), forecast],
    verb: "Drain",
    act: () => order(false),
    done: () => done(`The drain of node ${id} was ordered. Its row shows the present state.`),
    isHarmless: true,
  });
  foretell();
}

/**
 * @param {any} forecast
 * @returns {Child[]}
 */
function meaning({ possible, clients, seconds, taken_by: takers, stay_behind: stay, leads, quorum }) {
  if (!possible) return [notice("bad", "No other node can take the clients. Start another node first.")];
  const nodes = takers.map((/** @type {any} */ taker) => taker.node_id);
  const ending = clients === 1 ? "s" : "";
  const stop = quorum.safe_to_stop
    ? notice("idle", "After that, the node can be stopped: the others keep a majority.")
    : notice("warn", `Do not stop the node after that: ${quorum.up_without} of ${quorum.voters} nodes would run, and ${quorum.needed} are needed.`);
  return [
    facts([
      ["Clients", seconds === null ? `${count(clients)} stay${ending} until they leave by themselves` : `${count(clients)} move${ending} to node ${listed(nodes)} in about ${span(seconds * 1_000)}`],
      ["Offline sessions", stay.sessions ? `${count(stay.sessions)} with ${plural(stay.messages, "queued message")}; every node can serve them` : "none"],
      leads ? ["Leadership", "is handed to another node first"] : null,
    ]),
    stop,
  ];
}

/**
 * @param {number} id
 * @param {(text: string) => void} done
 */
export function askToUndrain(id, done) {
  confirm({
    title: `Stop draining node ${id}?`,
    content: `Node ${id} takes clients again. Clients that have moved stay where they are.`,
    verb: "Stop draining",
    act: () => ask(`/nodes/${id}/drain`, { method: "DELETE" }),
    done: () => done(`The drain of node ${id} was ended.`),
    isHarmless: true,
  });
}
