// @ts-check
// Groups: sets of users that share roles.

import { h } from "./dom.js";
import { query } from "./api.js";
import { askToRemove, chips, openList, showDetails } from "./accounts.js";
import { edit, folded, linkRows, textFields } from "./editor.js";
import { valuesOf } from "./search.js";

/** @typedef {import("./accounts.js").Named & { roles: import("./accounts.js").Link[] }} Group */
/** @typedef {import("./accounts.js").Say} Say */

/** @param {Group} group */
const members = ({ name }) => h("a", { href: `#/users${query({ group: name })}` }, "Show the users");

/** @type {import("./table.js").Column<Group>[]} */
const COLUMNS = [
  { title: "Roles", cell: (group) => chips(group.roles) },
  { title: "Members", kind: "fixed", phone: "side", cell: members },
];

/**
 * @param {Element} view
 * @param {URLSearchParams} parameters
 */
export function open(view, parameters) {
  const sentence = "A member has the roles of its groups, after its own. To add a member, edit the user.";
  return openList(view, parameters, { noun: "group", sentence, columns: COLUMNS, add: (say) => edit("group", {}, { draw, say }), details });
}

/**
 * @param {Group} group
 * @param {Say} say
 */
function details(group, say) {
  showDetails("Group", group, {
    pairs: [["Roles", chips(group.roles, Infinity)], ["Members", members(group)]],
    actions: [
      ["edit", "Edit…", () => edit("group", group, { draw, say })],
      ["remove", "Remove…", () => askToRemove("group", group.name, "Its members stay, but lose its roles at once.", say)],
    ],
  });
}

/**
 * @param {Partial<Group>} group
 * @param {HTMLFormElement} form
 */
function draw(group, form) {
  const roles = linkRows("role", group.roles ?? []);
  const read = () => {
    const values = valuesOf(form);
    return { roles: roles.read(), text_name: values.text_name, text_description: values.text_description };
  };
  return { content: [roles.element, folded("More settings", textFields(group))], read };
}
