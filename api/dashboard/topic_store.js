// @ts-check
// The data of the view Topics: the last value of each topic, and the latest messages. Both have a limit in bytes.

import { decode } from "./format.js";

/** As much of a payload as a node sends to a watcher. */
const PAYLOAD_BYTES_MAX = 256 << 10;
const TOPICS_MAX = 5_000;
const TOPICS_BYTES_MAX = 16 << 20;
const MESSAGES_MAX = 5_000;
const MESSAGES_BYTES_MAX = 8 << 20;
/** The memory of a message beside its texts, and of one level of a topic. */
const [MESSAGE_BYTES, LEVEL_BYTES] = [256, 128];
/** A rate is the average over about this time. */
const RATE_MS = 5_000;
/** The batches of two nodes can overtake each other by this much. A larger difference is one of their clocks. */
const OVERTAKEN_MS = 2_000;

/**
 * @typedef {object} Message
 * @property {number} at Unix milliseconds.
 * @property {string} topic
 * @property {Uint8Array} octets The payload, or its start.
 * @property {number} size The bytes of the whole payload.
 * @property {number} qos
 * @property {boolean} retain
 * @property {string} client The publisher.
 * @property {number | undefined} node The publisher's node; unknown for stored messages.
 * @property {Record<string, any>} properties
 * @property {number} skipped The messages of this topic that were left out before this one.
 * @property {number} bytes Its memory.
 */

/**
 * @typedef {object} Topic
 * @property {string[]} levels
 * @property {Message} last
 * @property {number} count The messages since the watch began.
 * @property {Rate} rate
 * @property {boolean} isRetained
 * @property {number} retainHeardAt When a live message last changed `isRetained`.
 */

const encoder = new TextEncoder();

/**
 * @param {any} row An event of `/messages`, or a message of a stream.
 * @returns {Message}
 */
export function messageOf(row) {
  const whole = row.encoding === "base64" ? decode(row.payload) : encoder.encode(row.payload);
  const octets = whole.length > PAYLOAD_BYTES_MAX ? whole.slice(0, PAYLOAD_BYTES_MAX) : whole;
  const { topic, qos, retain, clientid: client = "", node_id: node, properties = {}, skipped = 0, payload_len: size = whole.length } = row;
  const bytes = MESSAGE_BYTES + octets.length + 2 * (topic.length + client.length + (row.properties ? JSON.stringify(properties).length : 0));
  return { at: new Date(row.time).getTime(), topic, octets, size, qos, retain, client, node, properties, skipped, bytes };
}

/**
 * Whether two topic filters match a common topic. With a topic as `other`: whether the filter matches it.
 * @param {string} filter
 * @param {string} other
 */
export function overlaps(filter, other) {
  if (/^(\$[+#]|[+#]\$)$/.test(filter.charAt(0) + other.charAt(0))) return false;
  const [left, right] = [filter.split("/"), other.split("/")];
  for (let at = 0; at < Math.max(left.length, right.length); at += 1) {
    if (left[at] === "#" || right[at] === "#") return true;
    if (left[at] === undefined || right[at] === undefined) return false;
    if (left[at] !== right[at] && left[at] !== "+" && right[at] !== "+") return false;
  }
  return true;
}

/** Events per second, in constant memory: an event counts less as it ages. */
export class Rate {
  /** @param {number} since The start of the counting. */
  constructor(since) {
    this.since = since;
    this.at = since;
    this.sum = 0;
  }

  /**
   * @param {number} events
   * @param {number} now
   */
  add(events, now) {
    this.sum = this.sum * Math.exp((this.at - now) / RATE_MS) + events;
    this.at = now;
  }

  /** @param {number} now */
  perSecond(now) {
    const countedMs = RATE_MS * (1 - Math.exp(Math.min(this.since - now, -1_000) / RATE_MS));
    return this.sum * Math.exp((this.at - now) / RATE_MS) * 1_000 / countedMs;
  }
}

/** The latest messages. */
export class Log {
  /** @param {Message[]} messages The oldest first. */
  constructor(messages = []) {
    /** @type {Message[]} */
    this.messages = [];
    this.bytes = 0;
    this.add(messages);
  }

  /** @param {Message[]} messages */
  add(messages) {
    for (const message of messages) {
      this.messages.push(message);
      this.bytes += message.bytes;
    }
    let dropped = 0;
    while (this.bytes > MESSAGES_BYTES_MAX || this.messages.length - dropped > MESSAGES_MAX) this.bytes -= this.messages[dropped++].bytes;
    this.messages.splice(0, dropped);
  }

  /** The messages in the order of their times, because those of several nodes arrive in batches. */
  sorted() {
    return this.messages.sort((one, other) => one.at - other.at);
  }
}

/** @param {Topic} topic */
const bytesOf = ({ last, levels }) => last.bytes + LEVEL_BYTES * levels.length;

/**
 * The topics of the smallest branch that has more than half of all.
 * @param {Topic[]} all
 */
function crowded(all) {
  for (let [topics, depth] = [all, 0]; ; depth += 1) {
    /** @type {Map<string, Topic[]>} */
    const branches = new Map();
    for (const topic of topics.filter(({ levels }) => levels.length > depth)) {
      if (!branches.get(topic.levels[depth])?.push(topic)) branches.set(topic.levels[depth], [topic]);
    }
    const largest = [...branches.values()].find((branch) => branch.length > all.length / 2);
    if (!largest) return topics;
    topics = largest;
  }
}

/** The topics. At the limit, those that have been silent for longest are forgotten. */
export class Topics {
  constructor() {
    /** @type {Map<string, Topic>} In the order of their last use. */
    this.all = new Map();
    this.bytes = 0;
    this.since = Date.now();
    this.hasForgotten = false;
  }

  /**
   * @param {Message} message
   * @param {number} now
   */
  addLive(message, now) {
    const known = this.all.get(message.topic)?.last;
    const isOvertaken = known && known.node !== message.node && known.at > message.at && known.at - message.at < OVERTAKEN_MS;
    const topic = this.put(isOvertaken ? known : message);
    topic.count += 1 + message.skipped;
    topic.rate.add(1 + message.skipped, now);
    if (message.retain && !isOvertaken) [topic.isRetained, topic.retainHeardAt] = [message.size > 0, now];
  }

  /**
   * Adds a message from a stream, or a retained one. It replaces no newer value.
   * @param {Message} message
   */
  addStored(message) {
    const known = this.all.get(message.topic);
    return known && (known.count > 0 || known.last.at >= message.at) ? known : this.put(message);
  }

  /**
   * Takes over the retained messages. A live message since the request is newer than this list.
   * @param {Message[]} messages
   * @param {{ askedAt: number, isWhole: boolean }} list
   */
  setRetained(messages, { askedAt, isWhole }) {
    const set = (/** @type {Topic} */ topic, /** @type {boolean} */ isRetained) => {
      if (topic.retainHeardAt < askedAt - OVERTAKEN_MS) topic.isRetained = isRetained;
    };
    if (isWhole) this.all.forEach((topic) => set(topic, false));
    for (const message of messages) set(this.addStored(message), true);
  }

  /** @param {Message} last */
  put(last) {
    const known = this.all.get(last.topic);
    if (known) this.remove(known);
    const topic = known ?? { levels: last.topic.split("/"), last, count: 0, rate: new Rate(this.since), isRetained: false, retainHeardAt: 0 };
    topic.last = last;
    this.all.set(last.topic, topic);
    this.bytes += bytesOf(topic);
    if (this.all.size > TOPICS_MAX || this.bytes > TOPICS_BYTES_MAX) this.forgetSome();
    return topic;
  }

  /** Frees a tenth at once, first in the branch that has most topics. So a large fleet displaces no other topics. */
  forgetSome() {
    this.hasForgotten = true;
    for (const topic of [...crowded([...this.all.values()]), ...this.all.values()]) {
      if (this.all.size <= TOPICS_MAX * 0.9 && this.bytes <= TOPICS_BYTES_MAX * 0.9) return;
      if (this.all.has(topic.last.topic)) this.remove(topic);
    }
  }

  /** @param {Topic} topic */
  remove(topic) {
    this.all.delete(topic.last.topic);
    this.bytes -= bytesOf(topic);
  }
}
