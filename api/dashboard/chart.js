// @ts-check
// A line chart: one line for the sum and one for each node. A tooltip shows the values under the pointer, or under a
// cursor that the arrow keys move.

import { h, s, show } from "./dom.js";
import { short } from "./format.js";
import { time, timeOfDay } from "./time.js";

/** @typedef {import("./samples.js").Sample} Sample */

/**
 * @typedef {object} Drawn
 * @property {Sample[]} samples The oldest first.
 * @property {string[]} lines `sum`, or the number of a node.
 * @property {number} nodes The size of the cluster. The background marks samples with fewer nodes. 0: the values are not of nodes.
 * @property {number} spanMs The time from the left edge to the right.
 * @property {number} [endMs] The time at the right edge; now, if it is left out.
 * @property {number} gapMs Between samples that are further apart there is no line.
 */

const EDGE = { left: 48, right: 8, top: 10, bottom: 22 };
/** The width of a character on an axis, in pixels. */
const DIGIT_WIDTH = 7;
const DAY_MS = 86_400_000;

/** @param {string} line */
export const lineTitle = (line) => (line === "sum" ? "Sum" : `Node ${line}`);

/**
 * The class that gives a line its colour and its dashes.
 * @param {string} line
 */
export const lineClass = (line) => (line === "sum" ? "sum" : `n${(Number(line) - 1) % 5 + 1}`);

/**
 * A piece of a line, drawn exactly as in the charts.
 * @param {string} line
 */
export function swatch(line) {
  return s("svg", { class: "swatch", viewBox: "0 0 28 8", "aria-hidden": "true" }, s("line", { class: `line ${lineClass(line)}`, x1: 1, x2: 27, y1: 4, y2: 4 }));
}

/** @typedef {{ bottom: number, top: number, left: number, start: number, x: (at: number) => number, y: (value: number) => number }} Scale */

export class Chart {
  /**
   * @param {import("./samples.js").Series} series
   * @param {number} [height] Of the plot, in pixels.
   */
  constructor(series, height = 168) {
    this.series = series;
    this.height = height;
    this.format = series.format ?? short;
    /** @type {Drawn} */
    this.drawn = { samples: [], lines: [], nodes: 0, spanMs: 60_000, gapMs: 0 };
    /** @type {number | null} The time of the sample under the cursor: it stays there when the drawing moves on. */
    this.cursor = null;
    this.now = h("output", { class: "now" });
    this.plot = h("div", { class: "plot", tabindex: "0", role: "slider", "aria-label": `${series.title} over time` });
    this.tip = h("div", { class: "tip", hidden: true });
    this.tint = h("p", { class: "caption tint", hidden: true }, "A node is missing in the sum, or all are.");
    this.element = h("figure", { class: "chart", "data-series": series.key },
      h("figcaption", {}, h("span", {}, series.title), this.now), h("div", { class: "frame" }, this.plot, this.tip), this.tint);
    this.plot.addEventListener("pointermove", (event) => this.point(event));
    this.plot.addEventListener("pointerdown", (event) => this.point(event));
    this.plot.addEventListener("pointerleave", () => this.moveTo(null));
    this.plot.addEventListener("blur", () => this.moveTo(null));
    this.plot.addEventListener("keydown", (event) => this.key(event));
    this.observer = new ResizeObserver(() => this.draw());
    this.observer.observe(this.plot);
  }

  /**
   * @param {Drawn} drawn
   * @param {import("./samples.js").Values} now The current values, regardless of the time range.
   */
  update(drawn, now) {
    this.drawn = { ...drawn, samples: [...drawn.samples] };
    this.now.textContent = `${this.format(now[this.series.key])}${this.series.unit}`;
    this.tint.hidden = !drawn.samples.some((sample, index) => this.lacksNode(sample) || this.followsGap(index));
    this.draw();
  }

  close() {
    this.observer.disconnect();
  }

  draw() {
    const width = Math.max(this.plot.clientWidth, 160);
    const scale = this.scale(width);
    // The sum is on top. A dashed line over an equal one would mix their colours.
    show(this.plot, s("svg", { width, height: this.height, viewBox: `0 0 ${width} ${this.height}`, "aria-hidden": "true" },
      this.lacking(scale), this.grid(scale, width), [...this.drawn.lines].reverse().map((line) => this.path(line, scale)), this.crosshair(scale)));
    this.describe(scale, width);
  }

  /**
   * @param {Sample} sample
   * @param {string} line
   */
  valueOf(sample, line) {
    return (line === "sum" ? sample.sum : sample.nodes[Number(line)])?.[this.series.key] ?? null;
  }

  /**
   * @param {number} width
   * @returns {Scale}
   */
  scale(width) {
    const { samples, lines, spanMs, endMs = Date.now() } = this.drawn;
    const values = samples.flatMap((sample) => lines.map((line) => this.valueOf(sample, line) ?? 0));
    const [bottom, top] = this.series.isFitted && values.length ? around(Math.min(...values), Math.max(...values)) : [0, roundUp(Math.max(0, ...values))];
    const left = Math.max(EDGE.left, ...[bottom, (bottom + top) / 2, top].map((value) => 8 + DIGIT_WIDTH * this.format(value).length));
    const start = endMs - spanMs;
    const [spanX, spanY] = [width - left - EDGE.right, this.height - EDGE.top - EDGE.bottom];
    return {
      bottom,
      top,
      left,
      start,
      x: (at) => left + Math.min(1, Math.max(0, (at - start) / spanMs)) * spanX,
      y: (value) => EDGE.top + (1 - (value - bottom) / (top - bottom)) * spanY,
    };
  }

  /**
   * Whether the sum of a sample leaves out a node. The first sample of a rate has no sum.
   * @param {Sample} sample
   */
  lacksNode(sample) {
    return this.valueOf(sample, "sum") !== null && Object.keys(sample.nodes).length < this.drawn.nodes;
  }

  /**
   * Whether no node has values for the time before a sample.
   * @param {number} index
   */
  followsGap(index) {
    const { samples, gapMs } = this.drawn;
    return index > 0 && samples[index].at - samples[index - 1].at > gapMs;
  }

  /**
   * Marks the times at which not all nodes are in the sum.
   * @param {Scale} scale
   */
  lacking({ x }) {
    const { samples } = this.drawn;
    const bands = samples.map((sample, index) => {
      if (!this.lacksNode(sample) && !this.followsGap(index)) return null;
      const from = samples[index - 1]?.at ?? sample.at;
      return s("rect", { class: "lacking", x: x(from), width: Math.max(1, x(sample.at) - x(from)), y: EDGE.top, height: this.height - EDGE.top - EDGE.bottom });
    });
    return s("g", { "shape-rendering": "crispEdges" }, bands);
  }

  /**
   * @param {Scale} scale
   * @param {number} width
   */
  grid({ bottom, top, left, start, x, y }, width) {
    const right = width - EDGE.right;
    const level = (/** @type {number} */ value) => [
      s("line", { class: "grid", x1: left, x2: right, y1: y(value), y2: y(value) }),
      s("text", { x: left - 6, y: y(value) + 4, "text-anchor": "end" }, this.format(value)),
    ];
    const parts = Math.max(1, Math.floor((right - left) / (DIGIT_WIDTH * 1.7 * this.moment(start).length)));
    const moments = Array.from({ length: parts }, (_, part) => start + this.drawn.spanMs * part / parts);
    return s("g", { class: "axis" }, [bottom, (bottom + top) / 2, top].map(level),
      moments.map((at, index) => s("text", { x: x(at), y: this.height - 5, "text-anchor": index ? "middle" : "start" }, this.moment(at))),
      s("text", { x: right, y: this.height - 5, "text-anchor": "end" }, "now"));
  }

  /**
   * A line, with gaps where there is no value.
   * @param {string} line
   * @param {Scale} scale
   */
  path(line, { start, x, y }) {
    let before = -Infinity;
    const steps = this.drawn.samples.filter((sample) => sample.at >= start).map((sample) => {
      const value = this.valueOf(sample, line);
      if (value === null) { before = -Infinity; return ""; }
      const isNew = sample.at - before > this.drawn.gapMs;
      before = sample.at;
      // A zero-length line makes an isolated value visible.
      return `${isNew ? "M" : "L"}${x(sample.at).toFixed(1)} ${y(value).toFixed(1)}${isNew ? "l0 0" : ""}`;
    });
    return s("path", { class: `line ${lineClass(line)}`, d: steps.join("") });
  }

  /** @param {Scale} scale */
  crosshair({ x }) {
    const sample = this.sample();
    if (!sample) return null;
    return s("line", { class: "cursor", x1: x(sample.at), x2: x(sample.at), y1: EDGE.top, y2: this.height - EDGE.bottom });
  }

  // --- the cursor -------------------------------------------------------------------------------------

  sample() {
    return this.drawn.samples.find((sample) => sample.at === this.cursor);
  }

  /** @param {Sample | null | undefined} sample */
  moveTo(sample) {
    this.cursor = sample?.at ?? null;
    this.draw();
  }

  /** @param {PointerEvent} event */
  point(event) {
    const box = this.plot.getBoundingClientRect();
    const { x } = this.scale(box.width);
    const distance = (/** @type {Sample} */ sample) => Math.abs(x(sample.at) - (event.clientX - box.left));
    /** @type {Sample | null} */
    const none = null;
    this.moveTo(this.drawn.samples.reduce((best, sample) => (best && distance(best) <= distance(sample) ? best : sample), none));
  }

  /** @param {KeyboardEvent} event */
  key(event) {
    /** @type {Record<string, number>} */
    const steps = { ArrowLeft: -1, ArrowRight: 1, Home: -Infinity, End: Infinity };
    const { samples } = this.drawn;
    if (event.key === "Escape") this.moveTo(null);
    if (!(event.key in steps) || !samples.length) return;
    event.preventDefault();
    const last = samples.length - 1;
    const current = this.sample();
    const index = current ? samples.indexOf(current) + steps[event.key] : last;
    this.moveTo(samples[Math.min(Math.max(index, 0), last)]);
  }

  /**
   * Shows the values at the cursor, in the tooltip and to screen readers.
   * @param {Scale} scale
   * @param {number} width
   */
  describe({ x }, width) {
    const { samples, lines, nodes } = this.drawn;
    const sample = this.sample();
    this.tip.hidden = !sample;
    const shown = sample ?? samples.at(-1);
    this.plot.setAttribute("aria-valuemin", "0");
    this.plot.setAttribute("aria-valuemax", String(Math.max(samples.length - 1, 0)));
    this.plot.setAttribute("aria-valuenow", String(shown ? samples.indexOf(shown) : 0));
    this.plot.setAttribute("aria-valuetext", shown ? this.words(shown) : "no values yet");
    if (!sample) return;
    const told = Object.keys(sample.nodes).length;
    show(this.tip, h("div", { class: "when" }, this.moment(sample.at)),
      lines.map((line) => h("div", { class: "row" }, swatch(line), h("span", {}, this.titleOf(line)), h("b", {}, this.text(sample, line)))),
      told < nodes ? h("div", { class: "when" }, `${told} of ${nodes} nodes`) : null);
    const isRight = x(sample.at) > width / 2;
    this.tip.style.left = isRight ? "auto" : `${x(sample.at) + 10}px`;
    this.tip.style.right = isRight ? `${width - x(sample.at) + 10}px` : "auto";
  }

  /**
   * @param {Sample} sample
   * @param {string} line
   */
  text(sample, line) {
    const value = this.valueOf(sample, line);
    return value === null ? "no value" : `${this.format(value)}${this.series.unit}`;
  }

  /** @param {string} line */
  titleOf(line) {
    return this.drawn.nodes ? lineTitle(line) : this.series.title;
  }

  /** @param {number} at */
  moment(at) {
    return this.drawn.spanMs < DAY_MS ? timeOfDay(at) : time(at).slice(0, -3);
  }

  /** @param {Sample} sample */
  words(sample) {
    return `${this.moment(sample.at)}: ${this.drawn.lines.map((line) => `${this.titleOf(line)} ${this.text(sample, line)}`).join(", ")}`;
  }
}

/**
 * The next of 1, 2, 5, 10, 20, ... that is not below `value`.
 * @param {number} value
 */
function roundUp(value) {
  if (value <= 0) return 1;
  const power = 10 ** Math.floor(Math.log10(value));
  return [1, 2, 5, 10].map((step) => step * power).find((step) => step >= value) ?? value;
}

/**
 * Round bounds of an axis that holds these values.
 * @param {number} least
 * @param {number} most
 */
function around(least, most) {
  const step = roundUp((most - least || Math.abs(most)) / 4);
  const [bottom, top] = [Math.floor(least / step) * step, Math.ceil(most / step) * step];
  return bottom < top ? [bottom, top] : [bottom - step, top + step];
}
