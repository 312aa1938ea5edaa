// @ts-check
// Payloads: JSON laid out, other text as it is, and all else as octets.

import { button, h, notice, show } from "./dom.js";
import { dialog } from "./dialog.js";
import { bytes, exact, hex, readable } from "./format.js";

/** Characters of a text that are shown, and octets in hexadecimal. */
const [TEXT_MAX, HEX_MAX] = [262_144, 16_384];
/** Characters in a row of a list, and the octets that decide whether they are text. */
const [PREVIEW_MAX, PREVIEW_OCTETS] = [80, 512];
/** Deeper levels of JSON get no further indentation. */
const INDENTS_MAX = 20;

/**
 * The text of the first octets, without a character that the cut has split.
 * @param {Uint8Array} octets
 * @param {number} most
 * @param {number} size The bytes of the whole payload.
 */
function startOf(octets, most, size) {
  const end = Math.min(most, octets.length);
  const cuts = size > end ? [0, 1, 2, 3] : [0];
  return cuts.reduce((/** @type {string | null} */ text, cut) => text ?? readable(octets.subarray(0, end - cut)), null);
}

/**
 * The start of a payload, for a row.
 * @param {Uint8Array} octets
 */
export function preview(octets) {
  const text = startOf(octets, PREVIEW_OCTETS, octets.length)?.replace(/\s*[\r\n]\s*/g, " ") ?? null;
  const shown = text === null
    ? [...octets.slice(0, 24)].map((octet) => octet.toString(16).padStart(2, "0")).join(" ") + (octets.length > 24 ? " …" : "")
    : text.length > PREVIEW_MAX ? `${text.slice(0, PREVIEW_MAX)}…` : text || "(empty)";
  return h("code", { class: "preview" }, shown);
}

/**
 * Indents a JSON object or array; `null` for any other text. Writing the parsed value would round large numbers.
 * @param {string} text
 */
function laidOut(text) {
  try {
    if (!(JSON.parse(text) instanceof Object)) return null;
  } catch {
    return null;
  }
  let depth = 0;
  const line = (/** @type {number} */ step) => `\n${"  ".repeat(Math.min(depth += step, INDENTS_MAX))}`;
  return text.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|[{[]\s*[}\]]|[{}[\],:]|\s+/g, (token) => {
    if (token === "{" || token === "[") return token + line(1);
    if (token === "}" || token === "]") return line(-1) + token;
    if (token === "," || token === ":") return token === "," ? `,${line(0)}` : ": ";
    return token.startsWith("\"") ? token : token.replace(/\s/g, "");
  });
}

/** A payload, with buttons for its forms. The chosen form stays when the payload changes. */
export class PayloadBox {
  constructor() {
    /** @type {Uint8Array | null} */
    this.octets = null;
    this.size = 0;
    this.wish = "JSON";
    this.choices = ["JSON", "Text", "Hex"].map((form) => button(form, () => { this.wish = form; this.draw(); }, { "data-form": form }));
    this.cut = h("div", {});
    this.box = h("pre", { class: "payload", tabindex: "0" });
    this.element = h("div", {}, h("div", { class: "legend", role: "group", "aria-label": "Show as" }, this.choices), this.cut, this.box);
  }

  /**
   * @param {Uint8Array} octets
   * @param {number} size The bytes of the whole payload, of which `octets` can be the start.
   */
  set(octets, size) {
    if (octets === this.octets) return;
    [this.octets, this.size] = [octets, size];
    this.draw();
  }

  draw() {
    const { octets, size } = this;
    if (!octets) return;
    const text = startOf(octets, TEXT_MAX, size);
    /** @type {Record<string, string | null>} */
    const texts = { JSON: text && laidOut(text) || null, Text: text };
    const form = [this.wish, "JSON", "Text"].find((one) => one === "Hex" || texts[one] !== null) ?? "Hex";
    for (const choice of this.choices) {
      choice.disabled = texts[choice.dataset.form ?? ""] === null;
      choice.setAttribute("aria-pressed", String(choice.dataset.form === form));
    }
    const shown = Math.min(octets.length, form === "Hex" ? HEX_MAX : TEXT_MAX);
    show(this.cut, shown < size && notice("idle", `The first ${bytes(shown)} of ${bytes(size)}.`));
    show(this.box, (form === "Hex" ? hex(octets.subarray(0, shown)) : texts[form]) || "(empty)");
    this.box.classList.toggle("hex", form === "Hex");
  }
}

/**
 * Shows a payload in a dialog.
 * @param {string} title
 * @param {Uint8Array} octets
 * @param {(close: () => void) => HTMLElement[]} [actions]
 */
export function showPayload(title, octets, actions = () => []) {
  const box = new PayloadBox();
  box.set(octets, octets.length);
  const window = dialog(exact(title), box.element, { actions: actions(() => window.close()) });
}
