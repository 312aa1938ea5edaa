// @ts-check
// The policy of logins: whether every client needs one, the clients that this would refuse, and the defaults of access.

import { adminButton, badge, facts, failure, h, heading, missing, notice, show, update } from "./dom.js";
import { ask, query } from "./api.js";
import { named } from "./accounts.js";
import { confirm, dialog } from "./dialog.js";
import { nameField } from "./editor.js";
import { count, plural } from "./format.js";
import { List } from "./list.js";
import { openForm } from "./saving.js";
import { field, select, valuesOf } from "./search.js";
import { table } from "./table.js";

/** @typedef {import("./accounts.js").Say} Say */
/** @typedef {{ require_login: boolean, require_login_by_setting?: boolean, require_login_by_users?: boolean, anonymous_group: string | null, defaults: Record<string, string>, counts: Record<string, number> }} Policy */
/** @typedef {{ clientid: string, username: string | null, ip_address: string, listener: string, node_id: number }} Client */

/** Clients that the forecast names. */
const CLIENTS_MAX = 200;
const REFRESH_MS = 5_000;
const UNCOUNTED = "The forecast lacks the clients there.";

/** @type {[string, string][]} */
const ACTIONS = [["publish", "Publish"], ["subscribe", "Subscribe"], ["receive", "Receive"], ["unsubscribe", "Unsubscribe"]];

/** @type {import("./table.js").Column<Client>[]} */
const COLUMNS = [
  { title: "Client", phone: "lead", cell: (row) => named(row.clientid) },
  { title: "User", cell: (row) => (row.username ? named(row.username) : "–") },
  { title: "Address", kind: "fixed", cell: (row) => row.ip_address },
  { title: "Listener", phone: "hidden", cell: (row) => row.listener },
  { title: "Node", kind: "number", cell: (row) => String(row.node_id) },
];

/** @param {object} body */
const change = (body) => ask("/accounts", { method: "PATCH", body });

/** @returns {Promise<import("./list.js").Page>} */
async function forecast() {
  const { body } = await ask(`/accounts/forecast${query({ _limit: CLIENTS_MAX })}`);
  const unreachable = body.missing_nodes.map((/** @type {{ node_id: number }} */ node) => node.node_id);
  return { rows: body.clients, next: null, total: body.count, unreachable };
}

/** @param {Element} view */
export function open(view) {
  const place = h("div", { "aria-busy": "true" });
  const [said, state, rules] = [h("div", {}), h("div", {}), h("div", {})];
  const list = new List({
    label: "Forecast",
    read: forecast,
    draw: ({ rows, total }) => [
      notice("warn", `${plural(total, "connected client")} would be refused.`, total > rows.length && ` These are ${count(rows.length)} of them.`),
      table({ label: "Forecast", columns: COLUMNS, rows, attributes: (row) => ({ "data-client": row.clientid }) }),
    ],
    empty: () => h("p", {}, "No connected client would be refused."),
    lost: UNCOUNTED,
  });
  const outlook = h("div", { hidden: true }, h("h2", {}, "If authentication were required now"), list.element);
  let turns = 0;
  const load = async () => {
    const turn = ++turns;
    const answer = await ask("/accounts").catch((error) => { update(state, failure(error)); });
    if (turn !== turns || !view.isConnected) return;
    place.removeAttribute("aria-busy");
    setTimeout(() => turn === turns && load(), REFRESH_MS);
    rules.classList.toggle("old", !answer);
    if (!answer) return;
    const policy = /** @type {Policy} */ (answer.body);
    const isOpen = !policy.require_login && !policy.require_login_by_setting;
    update(state, requirement(policy, say));
    update(rules, defaults(policy, say));
    if (isOpen && outlook.hidden) list.search({});
    outlook.hidden = !isOpen;
  };
  const say = (/** @type {string} */ text) => {
    show(said, h("p", { class: "said notice idle", role: "status" }, text));
    load();
  };
  show(place, said, state, outlook, rules);
  show(view, heading("Authentication", "These settings hold for every node and listener that authenticates clients."), place);
  load();
}

/**
 * @param {Policy} policy
 * @param {Say} say
 */
function requirement({ require_login: isRequired, require_login_by_setting: isSet, require_login_by_users: hasUsers, counts }, say) {
  const [state, effect] = isRequired || isSet
    ? [badge("ok", "Authentication is required"), "A client needs a user of the cluster, an authentication plugin or a certificate."]
    : hasUsers
    ? [badge("ok", "New connections need a login"), "The cluster has users. Only allow_anonymous and the anonymous group admit other clients."]
    : [badge("warn", "Authentication is not required"), "The cluster's users need their passwords. Each node's own settings decide about all other clients."];
  const act = isRequired
    ? adminButton("Stop requiring…", () => askToOpen(say), { class: "danger", "data-action": "unrequire" })
    : adminButton("Require authentication…", () => askToRequire(say), { class: "primary", "data-action": "require" });
  const size = `${plural(counts.users, "user")}, ${plural(counts.groups, "group")}, ${plural(counts.roles, "role")}`;
  return h("div", { class: "panel setting" }, h("div", {}, state, h("p", {}, effect), h("p", { class: "muted" }, size)), isSet ? h("code", {}, "mqtt.require_login") : act);
}

/** @param {Say} say */
async function askToRequire(say) {
  const title = "Require authentication?";
  let found;
  try {
    found = await forecast();
  } catch (error) {
    dialog(title, failure(error));
    return;
  }
  const loss = found.total
    ? notice("warn", `${plural(found.total, "unauthenticated client")} will be disconnected at once.`)
    : h("p", {}, "No connected client is affected.");
  confirm({
    title,
    content: [missing(found.unreachable, UNCOUNTED), loss, h("p", {}, "The forecast does not know the clients that are offline now.")],
    verb: "Require authentication",
    act: () => change({ require_login: true }),
    done: () => say("Every node now requires authentication."),
    isHarmless: !found.total && !found.unreachable.length,
  });
}

/** @param {Say} say */
function askToOpen(say) {
  confirm({
    title: "Stop requiring authentication?",
    content: notice("warn", "A listener with allow_anonymous = true will admit clients without a login, also under the names of removed users."),
    verb: "Stop requiring authentication",
    act: () => change({ require_login: false }),
    done: () => say("Authentication is no longer required."),
  });
}

/**
 * @param {Policy} policy
 * @param {Say} say
 */
function defaults(policy, say) {
  /** @type {[string, import("./dom.js").Child][]} */
  const pairs = ACTIONS.map(([id, title]) => [title, policy.defaults[id] === "allow" ? badge("ok", "Allow") : badge("bad", "Deny")]);
  pairs.push(["Anonymous group", policy.anonymous_group ? named(policy.anonymous_group) : "None"]);
  const meaning = "For the cluster's users, and for clients without a user name if there is an anonymous group. After “Allow”, rmqtt-acl can still deny.";
  const editing = adminButton("Edit…", () => editDefaults(say), { "data-action": "edit" });
  return [h("h2", {}, "If no rule of a role matches"), h("div", { class: "panel setting" }, h("div", {}, h("p", { class: "muted" }, meaning), facts(pairs)), editing)];
}

/**
 * @param {import("./changes.js").Fields} policy
 * @param {HTMLFormElement} form
 */
function drawDefaults(policy, form) {
  const choices = ACTIONS.map(([id, title]) => field(title, select(id, policy.defaults[id], [["allow", "Allow"], ["deny", "Deny"]])));
  const content = [
    h("div", { class: "columns pairs" }, choices),
    field("Anonymous group, whose roles apply to clients without a user name", nameField("group", "group", policy.anonymous_group).element),
    notice("warn", "A change applies to connected clients at once."),
  ];
  const read = () => {
    const { group, ...chosen } = valuesOf(form);
    return { defaults: chosen, anonymous_group: group };
  };
  return { content, read };
}

/** @param {Say} say */
async function editDefaults(say) {
  const title = "If no rule of a role matches";
  try {
    openForm({
      title,
      verb: "Save",
      object: (await ask("/accounts")).body,
      path: "/accounts",
      draw: drawDefaults,
      send: ({ edits }) => change(edits),
      done: (answer) => say(answer ? "The defaults were saved." : "Nothing was changed."),
    });
  } catch (error) {
    dialog(title, failure(error));
  }
}
