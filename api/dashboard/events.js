// @ts-check
// Live client events of all nodes.

import { badge, button, failure, h, heading, show } from "./dom.js";
import { plural } from "./format.js";
import { clientLink, showLosses } from "./losses.js";
import { field, input, searchForm, select, valuesOf } from "./search.js";
import { listen } from "./stream.js";
import { timeOfDay, zone } from "./time.js";

/** Events on the page. Older ones are dropped. */
const SHOWN_MAX = 300;
/** The redraw interval, regardless of the event rate. */
const DRAWN_MS = 250;

/** @typedef {import("./dom.js").Kind} Kind */

/**
 * Why messages were lost.
 * @type {Record<string, string>}
 */
const LOSSES = {
  offline: "the client is offline, and QoS 0 is not queued",
  queue_full: "the client's queue is full",
  slow_reader: "the client reads too slowly",
  too_large: "the message is larger than the client accepts",
  expired: "the message expired in the queue",
  no_room: "the queues are short of memory, and this one is among the largest",
  no_session: "the session has ended",
  not_stored: "the cluster could not store the retained or delayed message",
  purged: "an operator emptied the queue",
  session_ended: "the session ended while the messages were queued",
  session_expired: "the session expired while the messages were queued",
  shard_full: "this node has too much to do",
  link_full: "the link to another node is full",
  publisher_moved: "the message was late, and its publisher has connected to another node",
};

/** @type {Record<string, { kind: Kind, word: string, text: (event: any) => string }>} */
const KINDS = {
  connected: { kind: "ok", word: "Connected", text: (event) => `from ${event.ip_address}:${event.port}, ${event.session_present ? "its session continues" : "with a new session"}` },
  disconnected: { kind: "idle", word: "Disconnected", text: (event) => event.reason },
  refused: { kind: "bad", word: "Refused", text: (event) => [event.reason, event.ip_address && `from ${event.ip_address}`].filter(Boolean).join(", ") },
  taken_over: { kind: "warn", word: "Taken over", text: (event) => `by a new connection to node ${event.new_node_id}` },
  dropped: { kind: "bad", word: "Lost", text: (event) => `${plural(event.count, "message")}${event.topic ? ` on ${event.topic}` : ""}: ${LOSSES[event.reason] ?? event.reason.replaceAll("_", " ")}` },
  subscribed: { kind: "ok", word: "Subscribed", text: (event) => `to ${filterOf(event)}, QoS ${event.qos}` },
  unsubscribed: { kind: "idle", word: "Unsubscribed", text: (event) => `from ${filterOf(event)}` },
  skipped: { kind: "warn", word: "Left out", text: (event) => `${plural(event.count, "event")}: there were too many` },
  unreachable: { kind: "bad", word: "Node silent", text: (event) => `node ${event.node_id} does not answer` },
  listening: { kind: "idle", word: "Listening", text: (event) => `to node ${event.node_id}` },
};

/** @type {[string, string][]} */
const CHOICES = [
  ["", "All"],
  ["connected,disconnected,taken_over,refused", "Connections"],
  ["refused", "Refused clients"],
  ["dropped", "Lost messages"],
  ["subscribed,unsubscribed", "Subscriptions"],
];

/** @param {any} event */
const filterOf = ({ share, topic }) => (share ? `$share/${share}/${topic}` : topic);

/**
 * @param {Element} view
 * @param {URLSearchParams} parameters
 */
export function open(view, parameters) {
  const losses = h("section", { "aria-label": "Losses" });
  const state = h("p", { class: "foot", role: "status" }, "Connecting…");
  const rows = h("ol", { class: "events", "aria-label": "Events, newest first" });
  /** @type {any[]} Events that are not on the page yet. */
  let waiting = [];
  let isPaused = false;
  /** @type {Error | null} */
  let trouble = null;
  let stop = () => {};

  const draw = () => {
    if (isPaused || !waiting.length) return say();
    rows.prepend(...waiting.reverse().map(line));
    waiting = [];
    while (rows.children.length > SHOWN_MAX) rows.lastElementChild?.remove();
    return say();
  };
  const say = () => {
    const size = `${plural(rows.children.length, "event")} shown, at most ${SHOWN_MAX}. Times: ${zone()}.`;
    const text = isPaused ? `Paused. ${plural(waiting.length, "new event")}${waiting.length === SHOWN_MAX ? " or more" : ""}.` : `Live. ${size}`;
    if (trouble) show(state, failure(trouble));
    else if (state.textContent !== text) show(state, text);
  };
  const follow = (/** @type {Record<string, string>} */ filter) => {
    stop();
    if (filter.event === "dropped") showLosses(losses); else show(losses);
    waiting = [];
    show(rows);
    stop = listen(filter, {
      events: (events) => { waiting = [...waiting, ...events].slice(-SHOWN_MAX); },
      state: (error) => { trouble = error; },
    });
  };
  const pause = button("Pause", () => {
    isPaused = !isPaused;
    pause.textContent = isPaused ? "Continue" : "Pause";
    draw();
  }, { "data-action": "pause" });
  const form = searchForm({
    view: "events",
    fields: [
      field("Events", select("event", parameters.get("event"), CHOICES)),
      field("Client is", input("clientid", parameters.get("clientid"), { placeholder: "sensor-1" })),
      field("Topic matches", input("topic", parameters.get("topic"), { placeholder: "house/#" })),
      field("Node", h("input", { type: "number", name: "node", min: "1", placeholder: "all", value: parameters.get("node") ?? "" })),
    ],
    run: follow,
    verb: "Follow",
  });
  const clear = button("Clear", () => { waiting = []; show(rows); say(); });
  show(view, heading("Live events", "What happens to clients on all nodes, from now on.", pause, clear), form, losses, state, rows);
  follow(valuesOf(form));
  const timer = setInterval(draw, DRAWN_MS);
  return () => { clearInterval(timer); stop(); };
}

/** @param {any} event */
function line(event) {
  const known = KINDS[event.event];
  // A client that is refused early has no identifier.
  const client = event.clientid ? clientLink(event.clientid) : null;
  return h("li", { "data-event": event.event },
    h("time", {}, timeOfDay(event.at_ms ?? Date.now())),
    badge(known?.kind ?? "idle", known?.word ?? event.event),
    h("span", { class: "text" }, client, " ", known ? known.text(event) : JSON.stringify(event)),
    h("span", { class: "muted" }, event.node_id ? `node ${event.node_id}` : ""));
}
