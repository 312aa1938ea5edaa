// @ts-check
// The audit trail: the changes of users, groups, roles and tokens, with their authors.

import { h, heading, show, written } from "./dom.js";
import { named } from "./accounts.js";
import { byCursor, List } from "./list.js";
import { table } from "./table.js";
import { time } from "./time.js";

/** @type {import("./table.js").Column<{ number: number, at_ms: number, by: string, from: string, action: string }>[]} */
const COLUMNS = [
  { title: "No.", kind: "number", phone: "hidden", only: "wide", cell: (row) => String(row.number) },
  { title: "Time", kind: "fixed", phone: "bare", cell: (row) => time(row.at_ms) },
  { title: "Change", phone: "lead", isProse: true, cell: (row) => h("bdi", { class: "account" }, written(row.action)) },
  { title: "By", cell: (row) => named(row.by || "–") },
  { title: "From", kind: "fixed", cell: (row) => row.from || "–" },
];

/** @param {Element} view */
export function open(view) {
  const list = new List({
    label: "Audit trail",
    read: byCursor("/accounts/audit"),
    draw: ({ rows }) => table({ label: "Audit trail", columns: COLUMNS, rows, attributes: (row) => ({ "data-audit": row.number }) }),
    empty: () => h("p", {}, "Nobody has changed an account yet."),
  });
  show(view, heading("Audit trail", "The latest changes of users, groups, roles and tokens, newest first."), list.element);
  list.search({});
  return list.follow();
}
