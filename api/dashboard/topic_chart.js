// @ts-check
// A chart of one number in the messages of a topic: the payload itself, or a field of its JSON.

import { h, show } from "./dom.js";
import { Chart } from "./chart.js";
import { readable } from "./format.js";
import { field } from "./search.js";

/** The limits of the search for numbers in one payload. */
const [FIELDS_MAX, DEPTH_MAX] = [64, 6];
const SHORTEST_MS = 60_000;
/** The name of a payload that is a number itself. */
const WHOLE = "(payload)";
/** Fields that make a dull chart, so another one is chosen first. */
const DULL = /(^|[._])(id|seq|sequence|ts|time|timestamp)$/i;
const DECIMAL = /^\s*[+-]?(\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?\s*$/i;
const PRECISE = new Intl.NumberFormat("en", { maximumSignificantDigits: 15 });

/** @typedef {import("./topic_store.js").Message} Message */

/** @param {number | null | undefined} value */
function precise(value) {
  if (!Number.isFinite(value)) return "–";
  return Math.abs(value) >= 1e15 || (value !== 0 && Math.abs(value) < 1e-6) ? Number(value.toPrecision(15)).toExponential() : PRECISE.format(value);
}

/**
 * The numbers of a payload, by their paths, such as `power.phases.0`. True and false count as 1 and 0.
 * @param {Message} message
 */
function numbersOf({ octets }) {
  /** @type {Map<string, number>} */
  const numbers = new Map();
  /** @type {(value: any, path: string[]) => void} */
  const search = (value, path) => {
    if (typeof value === "object") {
      for (const [key, part] of Object.entries(path.length < DEPTH_MAX ? value ?? {} : {})) if (numbers.size < FIELDS_MAX) search(part, [...path, key]);
    } else if ((typeof value !== "string" || DECIMAL.test(value)) && Number.isFinite(Number(value))) {
      numbers.set(path.join(".") || WHOLE, Number(value));
    }
  };
  const text = readable(octets) ?? "";
  try {
    search(JSON.parse(text), []);
  } catch {
    // JSON lacks forms such as +1.5 and 007.
    search(text, []);
  }
  return numbers;
}

export class FieldChart {
  /**
   * @param {string | null} name The field to begin with.
   * @param {() => void} changed
   */
  constructor(name, changed) {
    this.name = name;
    /** @type {WeakMap<Message, number | null>} The value of the drawn field, so that each payload is parsed once. */
    this.values = new WeakMap();
    this.drawnName = name;
    this.choice = h("select", { name: "field", onchange: () => { this.name = this.choice.value; changed(); } });
    this.chart = new Chart({ key: "value", title: "Value", unit: "", format: precise, isFitted: true });
    this.chart.element.querySelector("figcaption span")?.replaceWith(field("Chart of", this.choice));
    this.element = this.chart.element;
  }

  /** @param {Message[]} messages Of one topic, the oldest first. */
  draw(messages) {
    const found = new Set(messages.slice(-10).flatMap((message) => [...numbersOf(message).keys()]));
    const wanted = this.name ?? this.drawnName;
    // A field stays while the chart has a value of it.
    if (wanted !== null && !found.has(wanted) && messages.some((message) => numbersOf(message).has(wanted))) found.add(wanted);
    const names = [...found];
    this.element.hidden = !names.length;
    if (!names.length) return;
    const name = wanted !== null && found.has(wanted) ? wanted : names.find((one) => !DULL.test(one)) ?? names[0];
    if (name !== this.drawnName) [this.values, this.drawnName] = [new WeakMap(), name];
    if ([...this.choice.options].map((option) => option.value).join("\n") !== names.join("\n")) show(this.choice, names.map((one) => h("option", { value: one }, one.slice(0, 80))));
    if (this.choice.value !== name) this.choice.value = name;
    const samples = messages.flatMap((message) => {
      if (!this.values.has(message)) this.values.set(message, numbersOf(message).get(name) ?? null);
      const value = this.values.get(message) ?? null;
      return value === null ? [] : [{ at: message.at, nodes: {}, sum: { value } }];
    });
    // The clock of a node can be ahead of the browser's.
    const endMs = Math.max(Date.now(), samples.at(-1)?.at ?? 0);
    const spanMs = Math.max(SHORTEST_MS, endMs - (samples[0]?.at ?? endMs));
    this.chart.update({ samples, lines: ["sum"], nodes: 0, spanMs, endMs, gapMs: Number.MAX_SAFE_INTEGER }, samples.at(-1)?.sum ?? {});
  }
}
