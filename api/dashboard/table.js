// @ts-check
// Tables. A long name takes at most two lines. On a narrow screen each row becomes two short lines.

import { button, h } from "./dom.js";
import { exact } from "./format.js";

/** @typedef {import("./dom.js").Child} Child */

/**
 * @template Row
 * @typedef {object} Column
 * @property {string} title
 * @property {(row: Row, index: number) => Child} cell
 * @property {"number" | "fixed"} [kind] `number`: to the right. `fixed`: one line. Otherwise text that can be long.
 * @property {boolean} [isProse] Sentences and rules, which are shown in full.
 * @property {string} [sort] The value of `_sort` that a click on the title asks for.
 * @property {"lead" | "side" | "bare" | "hidden"} [phone] On a phone `lead` and `side` are the first line. `bare` has no title there.
 * @property {"wide" | "widest"} [only] Left out when the window is narrower than that.
 */

/** @typedef {{ by: string, choose: (by: string) => void }} Order */
/** @typedef {{ at: number, text: string }} Remark A line between the rows: the answer to an action there. */

/**
 * @template Row
 * @param {object} content
 * @param {string} content.label
 * @param {(Column<Row> | null)[]} content.columns
 * @param {Row[]} content.rows
 * @param {(row: Row) => import("./dom.js").Attributes} [content.attributes] Of a row.
 * @param {Order} [content.order]
 * @param {Remark | null} [content.remark]
 */
export function table({ label, columns, rows, attributes = () => ({}), order, remark = null }) {
  const shown = columns.filter((column) => column !== null);
  // The roles are explicit, because a table loses its implicit ones when CSS changes its layout.
  const body = rows.map((row, index) => h("tr", { role: "row", ...attributes(row) }, shown.map((column) => cell(column, column.cell(row, index)))));
  widen(shown, body);
  if (remark) body.splice(Math.min(remark.at, body.length), 0, remarkRow(remark.text, shown.length));
  return h("div", { class: "sheet" }, h("table", { role: "table", "aria-label": label },
    h("thead", { role: "rowgroup" }, h("tr", { role: "row" }, shown.map((column) => head(column, order)))),
    h("tbody", { role: "rowgroup" }, body)));
}

/** A longer text can be cut, so it gets a tooltip. */
const NAME_MAX = 32;

/**
 * @template Row
 * @param {Column<Row>} column
 * @param {Child} content
 */
function cell(column, content) {
  const isName = typeof content === "string" && !column.kind && !column.isProse;
  const inner = h("span", {}, isName ? exact(content) : content);
  const text = inner.textContent ?? "";
  if (!column.kind && !column.isProse && text.length > NAME_MAX) inner.title = text;
  return h("td", { role: "cell", "data-label": column.title, class: classes(column), "data-empty": text === "–" }, inner);
}

/**
 * @template Row
 * @param {Column<Row>} column
 * @param {Order | undefined} order
 */
function head(column, order) {
  const { title, sort } = column;
  if (!sort || !order) return h("th", { scope: "col", role: "columnheader", class: classes(column) }, title);
  const isSorted = order.by === sort;
  const direction = sort.startsWith("-") ? "descending" : "ascending";
  const choose = button(title, () => order.choose(isSorted ? "" : sort), { class: "sort" });
  return h("th", { scope: "col", role: "columnheader", class: classes(column), "aria-sort": isSorted ? direction : "none" }, choose);
}

/**
 * @template Row
 * @param {Column<Row>} column
 */
function classes({ kind, isProse, phone, only }) {
  return [kind ?? "text", isProse && "prose", phone && `phone-${phone}`, only].filter(Boolean).join(" ");
}

/**
 * Reserves width for each column's longest text. Texts can break anywhere, so the browser would squeeze them first.
 * @template Row
 * @param {Column<Row>[]} columns
 * @param {HTMLTableRowElement[]} body
 */
function widen(columns, body) {
  columns.forEach((column, index) => {
    if (column.kind) return;
    const lengths = body.map((row) => row.children[index].textContent?.length ?? 0);
    const cell = /** @type {HTMLElement | undefined} */ (body[0]?.children[index]);
    cell?.style.setProperty("--room", String(Math.min(NAME_MAX, Math.max(6, ...lengths))));
    cell?.style.setProperty("--texts", String(columns.filter(({ kind }) => !kind).length));
  });
}

/**
 * @param {string} text
 * @param {number} columns
 */
function remarkRow(text, columns) {
  return h("tr", { role: "row", class: "remark" }, h("td", { role: "cell", colspan: columns, class: "said", tabindex: "-1" }, h("span", { role: "status" }, text)));
}
