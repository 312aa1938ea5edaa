// @ts-check
// The users of the cluster: their logins, roles and groups.

import { badge, h, notice } from "./dom.js";
import { ask } from "./api.js";
import { askToRemove, chips, named, openList, pathOf, showDetails, showSecret } from "./accounts.js";
import { confirm } from "./dialog.js";
import { checkbox, edit, exactText, folded, linkRows, text, textFields } from "./editor.js";
import { count, exact } from "./format.js";
import { lacksQuorum } from "./live.js";
import { field, valuesOf } from "./search.js";
import { time } from "./time.js";

/** @typedef {import("./accounts.js").Link} Link */
/** @typedef {import("./accounts.js").Say} Say */

/**
 * @typedef {object} Account
 * @property {string | null} client_id
 * @property {boolean} disabled
 * @property {boolean} by_certificate
 * @property {boolean} superuser
 * @property {boolean} has_password
 * @property {{ valid_until: string }} [old_password]
 * @property {Link[]} roles
 * @property {Link[]} groups
 * @property {number} connections
 */

/** @typedef {import("./accounts.js").Named & Account} User */

/** @type {import("./table.js").Column<User>[]} */
const COLUMNS = [
  { title: "State", kind: "fixed", phone: "side", cell: state },
  { title: "Roles", cell: (user) => chips(user.roles) },
  { title: "Groups", phone: "hidden", cell: (user) => chips(user.groups) },
  { title: "Authentication", kind: "fixed", phone: "hidden", only: "wide", cell: login },
  { title: "Connections", kind: "number", cell: (user) => (lacksQuorum() ? "Unknown" : count(user.connections)) },
];

/**
 * @param {Element} view
 * @param {URLSearchParams} parameters
 */
export function open(view, parameters) {
  return openList(view, parameters, {
    noun: "user",
    sentence: "The credentials of MQTT clients. A change holds on every node at once.",
    filters: [["role", "Role is"], ["group", "Group is"]],
    columns: COLUMNS,
    add: (say) => edit("user", {}, { draw, say, added: showPassword }),
    details,
  });
}

/** @param {User} user */
function state({ disabled, superuser }) {
  if (disabled) return badge("idle", "Disabled");
  return superuser ? badge("warn", "Superuser") : badge("ok", "Enabled");
}

/** @param {User} user */
function login({ has_password: hasPassword, by_certificate: byCertificate, old_password: old }) {
  if (byCertificate) return hasPassword ? `Certificate or ${old ? "two passwords" : "password"}` : "Certificate";
  if (old) return "Two passwords";
  return hasPassword ? "Password" : "None";
}

/**
 * @param {User} user
 * @param {Say} say
 */
function details(user, say) {
  showDetails("User", user, {
    pairs: [
      ["State", state(user)],
      ["Authentication", login(user)],
      user.old_password ? ["Second password", badge("warn", `The former one is valid until ${time(user.old_password.valid_until)}`)] : null,
      ["Client identifier", user.client_id ? named(user.client_id) : "Any"],
      ["Roles", chips(user.roles, Infinity)],
      ["Groups", chips(user.groups, Infinity)],
      ["Connections", lacksQuorum() ? "Unknown" : count(user.connections)],
    ],
    actions: [
      ["edit", "Edit…", () => edit("user", user, { draw, say })],
      ["password", "New password…", () => askForPassword(user, say)],
      ["switch", user.disabled ? "Enable…" : "Disable…", () => askToSwitch(user, say)],
      ["remove", "Remove…", () => askToRemove("user", user.name, "Its clients are disconnected, and its sessions end with their queued messages.", say)],
    ],
  });
}

const passwordField = () => field("Password", text("password", "", { type: "password", autocomplete: "new-password", placeholder: "Empty: generate one" }));

/** @param {{ name: string, password?: string }} answer */
function showPassword({ name, password }) {
  if (password) showSecret(`The password of ${exact(name)}`, password);
}

/**
 * @param {Partial<User>} user
 * @param {HTMLFormElement} form
 */
function draw(user, form) {
  const isNew = user.name === undefined;
  const [roles, groups] = [linkRows("role", user.roles ?? []), linkRows("group", user.groups ?? [])];
  const content = [
    isNew && passwordField(),
    roles.element,
    groups.element,
    folded("More settings",
      field("The only client identifier", exactText("client_id", user.client_id ?? "", { placeholder: "Any" })),
      checkbox("by_certificate", user.by_certificate, "A client certificate that names the user needs no password"),
      checkbox("superuser", user.superuser, "Superuser: access rules do not apply"),
      !isNew && h("p", { class: "caption" }, "A change of these three disconnects the user's clients."),
      textFields(user)),
  ];
  const read = () => {
    const values = valuesOf(form);
    return {
      password: values.password || undefined,
      client_id: values.client_id,
      by_certificate: "by_certificate" in values,
      superuser: "superuser" in values,
      roles: roles.read(),
      groups: groups.read(),
      text_name: values.text_name,
      text_description: values.text_description,
    };
  };
  return { content, read };
}

/**
 * @param {User} user
 * @param {Say} say
 */
function askForPassword({ name }, say) {
  const form = h("form", { class: "stack" }, passwordField());
  const act = () => {
    const { password } = valuesOf(form);
    return ask(pathOf("user", name), { method: "PATCH", body: password ? { password } : { generate_password: true } });
  };
  confirm({
    title: `A new password for ${exact(name)}`,
    content: [form, notice("warn", "The old password ends at once, and the user's clients are disconnected.")],
    verb: "Set the password",
    form,
    act,
    done: ({ body }) => { say(`The user ${exact(name)} has a new password.`); showPassword(body); },
  });
}

/**
 * @param {User} user
 * @param {Say} say
 */
function askToSwitch({ name, disabled }, say) {
  const verb = disabled ? "Enable" : "Disable";
  confirm({
    title: `${verb} this user?`,
    content: h("p", {}, h("strong", {}, named(name)), disabled ? " can log in again at once." : " is disconnected and cannot log in. Its sessions stay until they expire."),
    verb: `${verb} the user`,
    act: () => ask(pathOf("user", name), { method: "PATCH", body: { disabled: !disabled } }),
    done: () => say(`The user ${exact(name)} was ${verb.toLowerCase()}d.`),
    isHarmless: disabled,
  });
}
