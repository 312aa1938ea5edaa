// @ts-check
// The messages of all nodes: a tree of topics, and for the chosen one its last value, a chart and its messages.

import { button, failure, h, heading, notice, show, update } from "./dom.js";
import { ask, query } from "./api.js";
import { exact, plural } from "./format.js";
import { PayloadBox } from "./payload.js";
import { field, input, keepInAddress, searchForm, valuesOf } from "./search.js";
import { FieldChart } from "./topic_chart.js";
import { Feed } from "./topic_feed.js";
import { about, MessageList } from "./topic_messages.js";
import { overlaps } from "./topic_store.js";
import { Tree } from "./topic_tree.js";

/** The redraw interval, regardless of the message rate. */
const DRAWN_MS = 500;
/** Starts in a stream, and their titles. */
const PASTS = [["-15m", "15 min"], ["-1h", "1 hour"], ["-24h", "1 day"], ["earliest", "All"]];
const SENTENCE = "The messages that are published on any node. Publishers never wait for this page.";

/**
 * @param {Element} view
 * @param {URLSearchParams} parameters
 */
export function open(view, parameters) {
  if (document.body.classList.contains("read-only")) {
    return show(view, heading("Topics", SENTENCE), notice("idle", "Reading messages needs a full token."));
  }
  const page = new TopicsPage(view, parameters);
  return () => page.close();
}

class TopicsPage {
  /**
   * @param {Element} view
   * @param {URLSearchParams} parameters
   */
  constructor(view, parameters) {
    const filter = parameters.get("filter") || "#";
    this.feed = new Feed(filter);
    this.feed.choose(parameters.get("topic"));
    /** @type {import("./stream_forms.js").Stream[] | null} `null`: not known. */
    this.streams = null;
    /** @type {{ stream: string, from: string } | null} The past that is shown. */
    this.past = null;
    this.isPaused = false;
    /** A redraw between the two halves of a click would swallow it. */
    this.isPressed = false;
    this.tree = new Tree((path) => this.choose(path === this.feed.chosen ? null : path));
    this.chart = new FieldChart(parameters.get("field"), () => this.changed());
    this.payload = new PayloadBox();
    this.list = new MessageList();
    this.status = h("p", { class: "foot watching" });
    this.notices = h("div", {});
    this.title = h("div", { class: "chosen" });
    this.facts = h("div", {});
    this.pasts = h("div", { class: "pasts" });
    this.pastSaid = h("div", { class: "caption", role: "status" });
    this.last = h("div", { class: "last-value" }, this.facts, this.payload.element);
    this.detail = h("section", { class: "panel detail", "aria-label": "Messages" }, this.title, this.last, this.chart.element, this.pasts, this.pastSaid, this.list.element);
    this.pause = button("Pause", () => this.setPaused(!this.isPaused), { "data-action": "pause" });
    const fields = [field("Topic filter", input("filter", filter, { placeholder: "house/# or $SYS/#" }), { class: "field long" })];
    const form = searchForm({ view: "topics", fields, run: () => this.watch(valuesOf(form).filter || "#"), verb: "Watch" });
    const panes = h("div", { class: "panes" }, this.tree.element, this.detail);
    for (const name of ["pointerdown", "pointerup", "pointercancel", "pointerleave"]) panes.addEventListener(name, () => { this.isPressed = name === "pointerdown"; });
    show(view, heading("Topics", SENTENCE, this.pause, button("Clear", () => this.watch(this.feed.filter))), form, this.notices, this.status, panes);
    this.timer = setInterval(() => this.tick(), DRAWN_MS);
    this.draw();
    this.learnStreams(parameters);
  }

  close() {
    clearInterval(this.timer);
    this.feed.close();
    this.chart.chart.close();
  }

  /** @param {URLSearchParams} parameters */
  async learnStreams(parameters) {
    // Without an answer the page offers no past. The status bar reports the cause.
    this.streams = await ask("/streams").then(({ body }) => body.items, () => null);
    const stream = this.streams?.find(({ name }) => name === parameters.get("stream"));
    if (stream && !this.feed.isClosed) this.readPast(stream, parameters.get("from") ?? "earliest");
  }

  /** @param {string} filter */
  watch(filter) {
    this.feed.close();
    this.feed = new Feed(filter);
    this.tree.toggled.clear();
    this.setPaused(false);
    this.choose(null);
  }

  /** @param {string | null} path */
  choose(path) {
    this.feed.choose(path);
    this.past = null;
    show(this.pastSaid);
    this.list.clear();
    this.changed();
    // On a narrow screen, the details are below the tree.
    if (path !== null && this.detail.offsetTop > this.tree.element.offsetTop) this.detail.scrollIntoView();
  }

  /**
   * @param {import("./stream_forms.js").Stream} stream
   * @param {string} from
   */
  async readPast(stream, from) {
    const past = { stream: stream.name, from };
    this.past = past;
    show(this.pastSaid, "Reading the stream…");
    this.changed();
    const said = await this.feed.readPast(stream, from).catch(failure);
    if (this.past !== past || this.feed.isClosed) return;
    show(this.pastSaid, said);
    this.list.clear();
    this.changed();
  }

  /** @param {boolean} isPaused */
  setPaused(isPaused) {
    this.isPaused = isPaused;
    this.pause.textContent = isPaused ? "Continue" : "Pause";
    this.tick();
  }

  /** Puts a choice of the user into the URL, and shows it at once. */
  changed() {
    keepInAddress("topics", { filter: this.feed.filter, topic: this.feed.chosen ?? "", field: this.chart.name ?? "", ...this.past });
    this.draw();
  }

  tick() {
    if (document.hidden) return;
    const now = Date.now();
    update(this.status, this.isPaused && h("strong", {}, "Paused."), this.feed.status(now));
    if (this.isPressed) return;
    update(this.notices, this.feed.notices(now));
    if (!this.isPaused) this.draw();
  }

  draw() {
    const { chosen, filter, topics, shown } = this.feed;
    this.tree.take(topics, Date.now());
    this.tree.draw(chosen);
    const topic = chosen === null ? undefined : topics.all.get(chosen);
    const messages = shown.sorted();
    const name = chosen === null ? filter : topic ? chosen : `${chosen}/#`;
    update(this.title, h("h2", {}, exact(name)), h("div", { class: "row-actions" },
      topic && h("a", { href: `#/publish${query({ topic: chosen })}` }, "Publish"),
      topic && h("a", { href: `#/routes${query({ topic: chosen })}` }, "Who gets it?"),
      chosen !== null && button("All topics", () => this.choose(null))));
    this.last.hidden = !topic;
    if (topic) {
      const state = `${topic.count ? `${plural(topic.count, "message")} while watching` : "From before the watch"}. ${topic.isRetained ? "A message is retained." : "No message is retained."}`;
      update(this.facts, about(topic.last), h("p", { class: "caption" }, state));
      this.payload.set(topic.last.octets, topic.last.size);
    }
    this.chart.draw(messages.filter((message) => message.topic === chosen));
    update(this.pasts, this.pastChoices());
    this.list.draw(messages);
  }

  /** One row of buttons for each stream that can have the shown topics. */
  pastChoices() {
    const streams = this.streams?.filter(({ topics }) => topics.some((filter) => overlaps(filter, this.feed.shownFilter())));
    if (!streams) return null;
    if (!streams.length) return h("p", { class: "foot" }, h("span", {}, "No ", h("a", { href: "#/streams" }, "stream"), " keeps the past of these topics."));
    return streams.map((stream) => h("p", { class: "foot", "data-stream": stream.name }, h("span", {}, "Past from ", h("a", { href: `#/streams${query({ name: stream.name })}` }, stream.name)),
      PASTS.map(([from, title]) => button(title, () => this.readPast(stream, from), {
        "data-from": from, "aria-pressed": String(this.past?.stream === stream.name && this.past.from === from),
      }))));
  }
}
