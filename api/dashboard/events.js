// @ts-check
// Live client events of all nodes.

import { badge, button, failure, h, heading, show } from "./dom.js";
import { query } from "./api.js";
import { exact, plural, shortened } from "./format.js";
import { causeOf, clientLink, showLosses } from "./losses.js";
import { INTENDED } from "./samples.js";
import { field, input, searchForm, select, valuesOf } from "./search.js";
import { listen } from "./stream.js";
import { timeOfDay, zone } from "./time.js";

/** Events on the page. Older ones are dropped. */
const SHOWN_MAX = 300;
/** The redraw interval, regardless of the event rate. */
const DRAWN_MS = 250;

/** The losses of a client within this time share a row, if they have one reason. */
const MERGED_MS = 60_000;

/** @typedef {import("./dom.js").Kind} Kind */

/** @type {Record<string, { kind: Kind, word: string, text: (event: any) => string }>} */
const KINDS = {
  connected: { kind: "ok", word: "Connected", text: (event) => `from ${event.ip_address}:${event.port}, ${event.session_present ? "its session continues" : "with a new session"}` },
  disconnected: { kind: "idle", word: "Disconnected", text: (event) => event.reason },
  refused: { kind: "bad", word: "Refused", text: (event) => [event.reason, event.ip_address && `from ${event.ip_address}`].filter(Boolean).join(", ") },
  taken_over: { kind: "warn", word: "Taken over", text: (event) => `by a new connection to node ${event.new_node_id}` },
  dropped: { kind: "bad", word: "Lost", text: (event) => `${plural(event.count, "message")}${event.topic ? ` on ${event.topic}` : ""}${event.hasOtherTopics ? " and other topics" : ""}: ${causeOf(event.reason)}` },
  denied: { kind: "bad", word: "Denied", text: (event) => `${plural(event.count, "message")} ${event.action === "publish" ? "from" : "for"} it on ${event.topic}: ${event.reason}` },
  traced: { kind: "idle", word: "", text: (event) => [event.topic, event.detail, event.publisher && `from ${shortened(event.publisher)}`, event.payload && JSON.stringify(event.payload)].filter(Boolean).join(" · ") },
  subscribed: { kind: "ok", word: "Subscribed", text: (event) => `to ${filterOf(event)}, QoS ${event.qos}` },
  unsubscribed: { kind: "idle", word: "Unsubscribed", text: (event) => `from ${filterOf(event)}` },
  skipped: { kind: "warn", word: "Left out", text: (event) => `${plural(event.count, "event")}: there were too many` },
  unreachable: { kind: "bad", word: "Node silent", text: (event) => `node ${event.node_id} does not answer` },
  listening: { kind: "idle", word: "Listening", text: (event) => `to node ${event.node_id}` },
};

/** @type {Record<string, Kind>} The steps of a trace that decide a message's fate. */
const STEPS = { acknowledged: "ok", delivered: "ok", dropped: "bad", withheld: "bad" };

/** @type {[string, string][]} */
const CHOICES = [
  ["", "All"],
  ["connected,disconnected,taken_over,refused", "Connections"],
  ["refused", "Refused clients"],
  ["dropped", "Dropped messages"],
  ["denied", "Denied messages"],
  ["subscribed,unsubscribed", "Subscriptions"],
];

/** @param {any} event */
const cut = (event) => ({ ...event, topic: event.topic && shortened(event.topic) });

/** @param {any} event */
const filterOf = ({ share, topic }) => exact(share ? `$share/${share}/${topic}` : topic);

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
    for (const event of waiting) rows.prepend(event.event === "dropped" ? lossLine(event, rows) : line(event));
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
    stop = listen(`/tail${query(filter)}`, {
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

/** @type {WeakMap<Element, any>} The event of each row that reports a loss. */
const lossRows = new WeakMap();

/**
 * The row of a loss. It absorbs the client's previous one, because a full queue reports each topic every second.
 * @param {any} event
 * @param {Element} rows
 */
function lossLine(event, rows) {
  const earlier = [...rows.children].find((row) => {
    const known = lossRows.get(row);
    return known && known.clientid === event.clientid && known.reason === event.reason && event.at_ms - known.at_ms < MERGED_MS;
  });
  const before = earlier && lossRows.get(earlier);
  const sum = before ? { ...event, count: event.count + before.count, hasOtherTopics: before.hasOtherTopics || before.topic !== event.topic } : event;
  earlier?.remove();
  const row = line(sum);
  lossRows.set(row, sum);
  return row;
}

/** @param {any} event */
export function line(event) {
  const isDiscard = event.event === "dropped" && INTENDED.includes(event.reason);
  const known = isDiscard ? { ...KINDS.dropped, kind: /** @type {Kind} */ ("idle"), word: "Discarded" } : KINDS[event.event];
  // A client that is refused early has no identifier.
  const client = event.clientid ? clientLink(event.clientid) : null;
  return h("li", { "data-event": event.event },
    h("time", {}, timeOfDay(event.at_ms ?? Date.now())),
    event.step ? badge(STEPS[event.step] ?? "idle", event.step.replace(/^./, (/** @type {string} */ first) => first.toUpperCase())) : badge(known?.kind ?? "idle", known?.word ?? event.event),
    h("span", { class: "text" }, client, " ", known ? known.text(cut(event)) : JSON.stringify(event)),
    h("span", { class: "muted" }, event.node_id ? `node ${event.node_id}` : ""));
}
