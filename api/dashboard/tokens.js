// @ts-check
// The named tokens of the HTTP API.

import { adminButton, h, heading, notice, show } from "./dom.js";
import { createToken, token } from "./api.js";
import { askToRemove, named, showSecret } from "./accounts.js";
import { confirm } from "./dialog.js";
import { exactText } from "./editor.js";
import { exact } from "./format.js";
import { byCursor, List } from "./list.js";
import { field, select, valuesOf } from "./search.js";
import { table } from "./table.js";
import { time } from "./time.js";

/** @typedef {{ name: string, scope: string, created_at: string }} Token */

/** @type {[string, string][]} */
const SCOPES = [["full", "Full"], ["read_only", "Read only"], ["accounts", "Accounts only"]];

const REMOVAL = "Every node refuses it at once. If this page uses it, the page asks for another one.";

/** @param {Element} view */
export function open(view) {
  /** @type {import("./table.js").Column<Token>[]} */
  const columns = [
    { title: "Token", phone: "lead", cell: (row) => h("strong", {}, named(row.name)) },
    { title: "Scope", kind: "fixed", cell: (row) => SCOPES.find(([id]) => id === row.scope)?.[1] ?? row.scope },
    { title: "Created", kind: "fixed", cell: (row) => time(row.created_at) },
    {
      title: "Action",
      kind: "fixed",
      phone: "side",
      cell: (row, at) => adminButton("Remove…", () => askToRemove("token", row.name, REMOVAL, (said) => list.say(at, said)),
        { "data-action": "remove", "aria-label": `Remove the token ${row.name}` }),
    },
  ];
  const list = new List({
    label: "Tokens",
    read: byCursor("/accounts/tokens"),
    draw: ({ rows }, remark) => table({ label: "Tokens", columns, rows, remark, attributes: (row) => ({ "data-token": row.name }) }),
    empty: () => h("p", {}, "This cluster has no named tokens."),
  });
  const add = adminButton("Add token…", () => askToAdd((said) => list.say(0, said)), { class: "primary", "data-action": "add" });
  show(view, heading("API tokens", "Access to the HTTP API and to this page. The tokens of the configuration file are not listed.", add), list.element);
  list.search({});
  return list.follow();
}

/** @param {import("./accounts.js").Say} say */
function askToAdd(say) {
  const form = h("form", { class: "stack" },
    field("Name, for the audit log", exactText("name", "", { required: true, placeholder: "provisioning" })),
    field("Scope", select("scope", "full", SCOPES)));
  const closing = token.get() === null && notice("warn", "The API allows anonymous access now. ",
    "With the first token, every request needs one, also those of Prometheus and ",
    h("code", {}, "raftmq ctl"), ". This tab stays logged in.");
  confirm({
    title: "Add a token",
    content: [form, closing],
    verb: "Add the token",
    form,
    act: () => createToken(valuesOf(form)),
    done: (created) => {
      say(`The token ${exact(created.name)} was added.`);
      showSecret(`The token ${exact(created.name)}`, created.token, token.get() === created.token && h("p", {}, "This tab now uses it, until you close the tab."));
    },
    isHarmless: true,
  });
}
