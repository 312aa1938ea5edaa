// @ts-check
// The trace on the page of a client: its packets, and the fate of each message.

import { adminButton, failure, h, show } from "./dom.js";
import { query } from "./api.js";
import { line } from "./events.js";
import { follow, live } from "./live.js";
import { listen } from "./stream.js";

/** Steps on the page. Older ones are dropped. */
const SHOWN_MAX = 200;
/** A trace slows all nodes down a little. */
const SECONDS = 300;
const ABOUT = "A trace shows the client's packets on all nodes, and what becomes of each message.";

export class Trace {
  /** @param {string} clientid */
  constructor(clientid) {
    this.path = `/trace${query({ clientid, seconds: SECONDS })}`;
    /** @type {(() => void) | null} `null`: no trace runs. */
    this.leave = null;
    /** @type {Map<number, string>} The last of `listening` and `unreachable` from each node. */
    this.nodes = new Map();
    this.toggle = adminButton("Start", () => (this.leave ? this.stop() : this.start()), { "data-action": "trace" });
    this.state = h("p", { class: "foot", role: "status" }, ABOUT);
    this.rows = h("ol", { class: "events", "aria-label": "Trace, newest first" });
    this.element = h("section", { "aria-label": "Trace" }, h("div", { class: "section-head" }, h("h2", {}, "Trace"), this.toggle), this.state, this.rows);
  }

  start() {
    show(this.rows);
    show(this.toggle, "Stop");
    this.nodes.clear();
    const unfollow = follow(() => this.showNodes());
    const hangUp = listen(this.path, {
      events: (events) => this.add(events),
      state: (error) => {
        this.nodes.clear();
        show(this.state, error ? failure(error) : "Connecting…");
      },
    });
    this.leave = () => {
      unfollow();
      hangUp();
    };
  }

  /** @param {any[]} events */
  add(events) {
    const shown = events.filter(({ event }) => event !== "ended" && event !== "listening");
    for (const event of shown.slice(-SHOWN_MAX)) this.rows.prepend(line(event));
    while (this.rows.children.length > SHOWN_MAX) this.rows.lastElementChild?.remove();
    for (const { event, node_id } of events) {
      if (event === "listening" || event === "unreachable") this.nodes.set(node_id, event);
    }
    this.showNodes();
    if (events.some(({ event }) => event === "ended")) this.stop();
  }

  /** A node that does not listen yet would miss packets, so the trace runs only when all have answered. */
  showNodes() {
    if (!live.nodes.length || live.nodes.some(({ id }) => !this.nodes.has(id))) return;
    const absent = [...this.nodes].filter(([, event]) => event === "unreachable").map(([id]) => id);
    const gap = absent.length ? ` It lacks the packets of node ${absent.join(" and ")}.` : "";
    show(this.state, `The trace runs for ${SECONDS / 60} minutes.${gap}`);
  }

  stop() {
    this.leave?.();
    this.leave = null;
    show(this.toggle, "Start");
    show(this.state, "The trace has ended.");
  }
}
