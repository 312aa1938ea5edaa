// @ts-check
// The newest messages of the view Topics, and the details of one message.

import { h, show } from "./dom.js";
import { bytes, plural } from "./format.js";
import { clientLink } from "./losses.js";
import { PayloadBox, preview } from "./payload.js";
import { time, timeOfDay } from "./time.js";

const ROWS_MAX = 100;
/** Characters of a topic in a row. */
const TOPIC_MAX = 200;
const DAY_MS = 86_400_000;

/** @typedef {import("./topic_store.js").Message} Message */

/**
 * Publisher, flags and properties.
 * @param {Message} message
 */
export function about({ at, client, node, qos, retain, size, properties }) {
  const { user_properties: own = [], ...standard } = properties;
  const pairs = [...Object.entries(standard).map(([name, value]) => [name.replaceAll("_", " "), value]), ...own];
  return h("div", { class: "caption message-facts" },
    h("p", {}, `${time(at)}, ${bytes(size)}, QoS ${qos}${retain ? ", RETAIN" : ""}`, client && [", from ", clientLink(client)], node ? ` on node ${node}` : null),
    pairs.length > 0 && h("p", {}, pairs.map(([name, value]) => `${name}: ${value}`).join(" · ")));
}

/** @param {Message} message */
function row(message) {
  const { at, topic, octets, size, skipped } = message;
  const open = () => {
    const box = new PayloadBox();
    box.set(octets, size);
    details.append(h("div", { class: "opened" }, h("code", {}, topic), about(message), box.element));
  };
  const moment = Date.now() - at < DAY_MS ? `${timeOfDay(at)}.${String(at % 1_000).padStart(3, "0")}` : time(at).slice(5, -3);
  const details = h("details", {}, h("summary", {}, h("time", {}, moment), h("span", { class: "name" }, topic.slice(0, TOPIC_MAX)), preview(octets)));
  details.addEventListener("toggle", open, { once: true });
  return h("li", {}, details, skipped > 0 && h("p", { class: "gap" }, `${plural(skipped, "earlier message")} of this topic left out`));
}

export class MessageList {
  constructor() {
    this.list = h("ol", { class: "messages", "aria-label": "Messages, newest first" });
    this.foot = h("p", { class: "caption" });
    this.element = h("div", {}, this.foot, this.list);
    /** @type {Map<Message, HTMLElement>} */
    this.rows = new Map();
  }

  clear() {
    this.rows.clear();
    show(this.list);
  }

  /** @param {Message[]} messages The oldest first. */
  draw(messages) {
    const isHeld = this.list.querySelector("details[open]") !== null;
    const newest = messages.slice(-ROWS_MAX).reverse();
    const size = newest.length < messages.length ? `The newest ${ROWS_MAX} messages` : plural(newest.length, "message");
    const text = isHeld ? "The list stands still while a message is open." : newest.length ? `${size}. Open one for its payload.` : "No message has arrived yet.";
    if (this.foot.textContent !== text) show(this.foot, text);
    if (isHeld) return;
    const rows = new Map(newest.map((message) => [message, this.rows.get(message) ?? row(message)]));
    // Rows that stay are not moved, so they keep the focus.
    for (const [message, item] of this.rows) if (!rows.has(message)) item.remove();
    let next = this.list.firstElementChild;
    for (const item of rows.values()) {
      if (item === next) next = item.nextElementSibling;
      else this.list.insertBefore(item, next);
    }
    this.rows = rows;
  }
}
