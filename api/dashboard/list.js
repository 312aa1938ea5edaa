// @ts-check
// A paginated list. It shows when it was loaded, and reloads when a node fails or returns.

import { button, failure, h, missing, show } from "./dom.js";
import { ask, query } from "./api.js";
import { isSame } from "./changes.js";
import { count, plural } from "./format.js";
import { follow } from "./live.js";
import { silentNodes } from "./nodes.js";
import { timeOfDay, zone } from "./time.js";

const PAGE_ROWS = 50;

/** @typedef {import("./dom.js").Child} Child */
/** @typedef {Record<string, any>} Values The parameters of a search. */
/** @typedef {{ rows: any[], next: any, total: number | null, unreachable: number[], gap?: number }} Page `next`: where the next page begins, or `null`. */
/** @typedef {(values: Values, place: any) => Promise<Page>} Read */

/**
 * Reads a list that has cursors.
 * @param {string} path
 * @returns {Read}
 */
export function byCursor(path) {
  return async (values, place) => {
    const { body, next, total, unreachable } = await ask(path + query({ _limit: PAGE_ROWS, ...values, _cursor: place, _total: true }));
    return { rows: body, next, total, unreachable };
  };
}

/**
 * Reads a list that has offsets. The node decides how many items a page has.
 * @param {string} path
 * @returns {Read}
 */
export function byOffset(path) {
  return async (values, place) => {
    const offset = place ?? 0;
    const { body, total, unreachable } = await ask(path + query({ ...values, offset, limit: PAGE_ROWS, _total: true }));
    return { rows: body.items, next: body.has_more ? offset + body.items.length : null, total, unreachable };
  };
}

export class List {
  /**
   * @param {object} list
   * @param {string} list.label
   * @param {Read} list.read
   * @param {(page: Page, remark: import("./table.js").Remark | null) => Child} list.draw
   * @param {(isFiltered: boolean, page: Page) => Child} list.empty The content of an empty list.
   * @param {string} [list.lost] Describes the data that is missing while a node does not answer.
   */
  constructor({ label, read, draw, empty, lost = "Some rows can be missing." }) {
    this.element = h("section", { "aria-label": label });
    this.label = label;
    this.read = read;
    this.draw = draw;
    this.empty = empty;
    this.lost = lost;
    /** @type {Values} */
    this.values = {};
    /** @type {any[]} Where each page up to this one begins. */
    this.places = [null];
    this.asked = 0;
    /** @type {import("./table.js").Remark | null} */
    this.remark = null;
    /** @type {string | null} */
    this.silent = null;
  }

  /** Reloads when a node fails or returns, including this page's node. Returns a function that unsubscribes. */
  follow() {
    let wasLost = false;
    return follow((live) => {
      const silent = live.isLost || !live.answeredAt ? this.silent : `${silentNodes(live)};${live.service?.available}`;
      const isBack = wasLost && !live.isLost;
      if (isBack || (this.silent !== null && silent !== this.silent)) this.reload();
      [this.silent, wasLost] = [silent, live.isLost];
    });
  }

  /**
   * Reads the first page with these parameters.
   * @param {Values} values
   */
  search(values) {
    this.values = values;
    // After Back, the list is on the page on which it was left.
    const left = this.asked === 0 ? history.state?.[this.label] : null;
    this.places = left && isSame(left.values, values) ? left.places : [null];
    this.remark = null;
    return this.reload();
  }

  /**
   * Shows the result of an action at its row, and reloads the page of rows.
   * @param {number} at Index of the row.
   * @param {string} text
   */
  async say(at, text) {
    this.remark = { at, text };
    await this.reload();
    const said = /** @type {HTMLElement | null} */ (this.element.querySelector(".said"));
    said?.focus({ preventScroll: true });
  }

  /** How the columns of the table sort the list. */
  order() {
    const choose = (/** @type {string} */ by) => { this.search({ ...this.values, _sort: by }); };
    return { by: this.values._sort ?? "", choose };
  }

  /** Discards the response if a newer request has started meanwhile. */
  async reload() {
    const turn = ++this.asked;
    this.element.setAttribute("aria-busy", "true");
    const content = await this.content();
    if (turn !== this.asked) return;
    this.element.removeAttribute("aria-busy");
    show(this.element, ...content);
  }

  /** @returns {Promise<Child[]>} */
  async content() {
    try {
      const page = await this.read(this.values, this.places.at(-1));
      if (!page.rows.length && page.next === null && this.places.length > 1) {
        // The last row of this page is gone.
        this.places.pop();
        return await this.content();
      }
      return [missing(page.unreachable, this.lost), this.rows(page), this.pager(page), this.foot(page)];
    } catch (error) {
      return [failure(error), h("p", { class: "foot" }, button("Try again", () => this.reload()))];
    }
  }

  /** @param {Page} page */
  rows(page) {
    if (page.rows.length) return this.draw(page, this.remark);
    const isFiltered = Object.entries(this.values).some(([name, value]) => value && name !== "_sort");
    return [this.remark && h("p", { class: "said notice idle", tabindex: "-1" }, this.remark.text), h("div", { class: "panel empty" }, this.empty(isFiltered, page))];
  }

  /** @param {Page} page */
  pager({ next }) {
    const number = this.places.length;
    if (number === 1 && next === null) return null;
    const move = (/** @type {() => void} */ change) => () => {
      change();
      history.replaceState({ ...history.state, [this.label]: { values: this.values, places: this.places } }, "");
      this.remark = null;
      this.reload();
    };
    return h("div", { class: "pager" },
      button("Previous", move(() => this.places.pop()), { disabled: number === 1 }),
      h("span", {}, `Page ${number}`),
      button("Next", move(() => this.places.push(next)), { disabled: next === null }));
  }

  /** @param {Page} page */
  foot({ rows, next, total }) {
    const isWhole = this.places.length === 1 && next === null;
    const all = total ?? (isWhole ? rows.length : null);
    const size = all === null ? `${plural(rows.length, "row")} here` : isWhole ? plural(all, "row") : `${count(rows.length)} of ${plural(all, "row")}`;
    return h("p", { class: "foot" }, h("span", {}, `${size}, as of ${timeOfDay(Date.now())} (${zone()})`), button("Refresh", () => this.reload(), { "data-action": "refresh" }));
  }
}
