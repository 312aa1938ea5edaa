// @ts-check
// Fills the stores of the view Topics for one topic filter: with live messages, retained ones, and those of a stream.

import { failure, notice } from "./dom.js";
import { ask, query } from "./api.js";
import { count, nodeNames, plural, short } from "./format.js";
import { live } from "./live.js";
import { listen } from "./stream.js";
import { pathOf } from "./stream_forms.js";
import { time } from "./time.js";
import { Log, messageOf, overlaps, Rate, Topics } from "./topic_store.js";

/** @typedef {import("./topic_store.js").Message} Message */

const RETAINED_MAX = 2_000;
/** No message tells of a retained one that expires or that an operator deletes. So a small list is read again. */
const [RETAINED_EVERY_MS, RETAINED_SMALL_BYTES] = [15_000, 1 << 20];
/** The notice about sampling stays this long after the last message that was left out. */
const SAMPLING_SHOWN_MS = 10_000;
/** The limits of one reading of the past. */
const [PAST_PAGE_MESSAGES, PAST_REQUESTS_MAX, PAST_BYTES_MAX] = [1_000, 50, 64 << 20];

export class Feed {
  /** @param {string} filter */
  constructor(filter) {
    this.filter = filter;
    this.topics = new Topics();
    /** The live messages of the whole filter. */
    this.log = new Log();
    /** @type {string | null} The chosen topic or branch. */
    this.chosen = null;
    /** The messages at and below `chosen`. A flood on other topics does not displace them. */
    this.shown = new Log();
    /** @type {(message: Message) => boolean} Whether `shown` has a live message already, from a stream. */
    this.isPast = () => false;
    this.rate = new Rate(Date.now());
    this.skipped = 0;
    this.skippedAt = 0;
    /** @type {Map<number, string | null>} For each node, why its messages are missing. */
    this.nodes = new Map();
    /** @type {Error | null} */
    this.trouble = null;
    /** @type {string | null} */
    this.retainedRemark = null;
    this.isClosed = false;
    this.timer = 0;
    this.stop = listen(`/messages${query({ topic: filter })}`, {
      events: (events) => this.take(events),
      state: (error) => {
        this.trouble = error;
        this.nodes.clear();
        if (!error) this.readRetained();
      },
    });
  }

  close() {
    this.isClosed = true;
    clearTimeout(this.timer);
    this.stop();
  }

  /** @param {any[]} events */
  take(events) {
    const now = Date.now();
    const messages = events.filter(({ event }) => event === "message").map(messageOf);
    let skipped = 0;
    for (const { event, node_id: node, error, count: unknown } of events) {
      if (event === "listening" || event === "unreachable") this.nodes.set(node, error ?? null);
      if (event === "skipped") skipped += unknown;
    }
    for (const message of messages) {
      this.topics.addLive(message, now);
      skipped += message.skipped;
    }
    if (skipped) [this.skipped, this.skippedAt] = [this.skipped + skipped, now];
    this.rate.add(messages.length + skipped, now);
    this.log.add(messages);
    this.shown.add(messages.filter((message) => this.isChosen(message) && !this.isPast(message)));
  }

  /** @param {Message} message */
  isChosen({ topic }) {
    return this.chosen === null || topic === this.chosen || topic.startsWith(`${this.chosen}/`);
  }

  /** The topic filter of the shown messages. */
  shownFilter() {
    return this.chosen === null ? this.filter : `${this.chosen}/#`;
  }

  /** @param {string | null} path */
  choose(path) {
    this.chosen = path;
    this.isPast = () => false;
    this.shown = new Log(this.log.messages.filter((message) => this.isChosen(message)));
  }

  async readRetained() {
    clearTimeout(this.timer);
    const askedAt = Date.now();
    try {
      const { body } = await ask(`/retains${query({ topic_filter: this.filter, limit: RETAINED_MAX })}`);
      /** @type {Message[]} */
      const messages = body.items.map((/** @type {any} */ { publish, client_id: clientid }) => messageOf({ ...publish, clientid, encoding: "base64", time: publish.create_time }));
      this.topics.setRetained(messages, { askedAt, isWhole: !body.has_more });
      this.retainedRemark = body.has_more ? `The tree has only the first ${count(messages.length)} retained messages. A narrower filter shows others.` : null;
      if (messages.reduce((sum, message) => sum + message.size + message.bytes, 0) > RETAINED_SMALL_BYTES) return;
    } catch (error) {
      this.retainedRemark = `The retained messages are unknown: ${error.message}`;
    }
    clearTimeout(this.timer);
    if (!this.isClosed) this.timer = setTimeout(() => this.readRetained(), RETAINED_EVERY_MS);
  }

  /**
   * Puts messages of a stream before the shown ones. Another choice cancels the reading.
   * @param {import("./stream_forms.js").Stream} stream
   * @param {string} start
   * @returns {Promise<string | null>} A sentence about the result; `null` if it was cancelled.
   */
  async readPast(stream, start) {
    this.choose(this.chosen);
    const [shown, past] = [this.shown, new Log()];
    let [from, isAtEnd, found, bytes] = [start, false, 0, 0];
    for (let asked = 0; asked < PAST_REQUESTS_MAX && bytes < PAST_BYTES_MAX && !isAtEnd; asked += 1) {
      const { body } = await ask(`${pathOf(stream.name)}/messages${query({ from, topic: this.shownFilter(), limit: PAST_PAGE_MESSAGES })}`);
      if (this.isClosed || this.shown !== shown) return null;
      /** @type {Message[]} */
      const read = body.items.map(messageOf);
      const messages = read.filter((message) => overlaps(this.filter, message.topic));
      messages.forEach((message) => this.topics.addStored(message));
      past.add(messages);
      [from, isAtEnd, found, bytes] = [body.next, body.at_end, found + messages.length, read.reduce((sum, message) => sum + message.size, bytes)];
    }
    const [kept, until] = [past.messages.length, past.messages.at(-1)?.at ?? 0];
    const since = past.messages[0]?.at ?? 0;
    this.isPast = ({ at, topic }) => at >= since && at <= until && stream.topics.some((filter) => overlaps(filter, topic));
    past.add(shown.messages.filter((message) => !this.isPast(message)));
    this.shown = past;
    const cut = kept < found ? ` The page keeps the last ${count(kept)}.` : "";
    const rest = isAtEnd ? "" : ` The reading stopped${until ? ` at ${time(until)}` : ""}, so later ones are missing: choose a shorter time.`;
    return `${plural(found, "message")} from the stream ${stream.name}.${cut}${rest}`;
  }

  /** @param {number} now */
  status(now) {
    const heard = [...this.nodes].filter(([, error]) => error === null).map(([id]) => id).sort((a, b) => a - b);
    if (!heard.length) return this.trouble || this.nodes.size ? "Not live." : "Connecting…";
    const rate = this.rate.perSecond(now);
    const left = this.skipped ? ` ${plural(this.skipped, "message")} left out.` : "";
    return `Live from ${nodeNames(heard)}: ${plural(this.topics.all.size, "topic")}, ${short(rate < 0.01 ? 0 : rate)} messages/s.${left}`;
  }

  /**
   * Everything that makes the view incomplete.
   * @param {number} now
   */
  notices(now) {
    const missing = live.nodes.filter(({ id }) => this.nodes.get(id));
    const causeOf = (/** @type {import("./live.js").LiveNode} */ node) => (node.error ? "no answer" : this.nodes.get(node.id));
    const idsOf = (/** @type {unknown} */ cause) => missing.filter((node) => causeOf(node) === cause).map(({ id }) => id);
    return [
      this.trouble && failure(this.trouble),
      [...new Set(missing.map(causeOf))].map((cause) => notice("warn", `The messages of ${nodeNames(idsOf(cause))} are missing: ${cause}.`)),
      now - this.skippedAt < SAMPLING_SHOWN_MS && notice("warn", "This is a sample: there are more messages than a page can show, so topics can be missing and rates too low. Subscribers are not affected. A narrower filter shows more."),
      this.topics.hasForgotten && notice("idle", "There are more topics than the page keeps. It has forgotten some of the largest branch."),
      this.retainedRemark && notice("idle", this.retainedRemark),
    ];
  }
}
