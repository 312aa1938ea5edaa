// @ts-check
// The parts that the views of users, groups and roles share: paths, names, lists and the dialog of one object.

import { adminButton, button, facts, failure, h, heading, notice, show } from "./dom.js";
import { ask, query } from "./api.js";
import { confirm, dialog } from "./dialog.js";
import { exact } from "./format.js";
import { byCursor, List } from "./list.js";
import { field, input, nothingMatches, searchForm, valuesOf } from "./search.js";
import { table } from "./table.js";

/** @typedef {import("./dom.js").Child} Child */
/** @typedef {"user" | "group" | "role" | "token"} Noun */
/** @typedef {{ name: string, priority: number }} Link */
/** @typedef {{ name: string, text_name: string, text_description: string }} Named */
/** @typedef {(text: string) => void} Say Reports the result of an action, and reloads the list. */

/** The priority of a link that was given none. */
export const LINK_PRIORITY = -1;
/** Links that a cell of a list names. */
const LINKS_SHOWN = 3;

/**
 * The path of one object. The name is in the query, because a browser resolves `.` and `..` in a path.
 * @param {Noun} noun
 * @param {string} name
 */
export const pathOf = (noun, name) => `/accounts/${noun}s/-${query({ _name: name })}`;

/**
 * A name with its spaces, whose writing direction cannot change the text around it.
 * @param {string} name
 */
export const named = (name) => h("bdi", { class: "account" }, name);

/**
 * Roles or groups, in the order of the API.
 * @param {Link[]} links
 * @param {number} most
 */
export function chips(links, most = LINKS_SHOWN) {
  if (!links.length) return "–";
  const chip = (/** @type {Link} */ { name, priority }) => h("span", { class: "chip" }, named(name),
    priority !== LINK_PRIORITY && h("span", { class: "muted" }, ` priority ${priority}`));
  return h("span", { class: "chips" }, links.slice(0, most).map(chip), links.length > most && `and ${links.length - most} more`);
}

/**
 * Draws a view that lists one kind of object, with a search by name.
 * @template {Named} Row
 * @param {Element} view
 * @param {URLSearchParams} parameters
 * @param {object} kind
 * @param {Noun} kind.noun
 * @param {string} kind.sentence
 * @param {[string, string][]} [kind.filters] Parameter and label of further search fields.
 * @param {import("./table.js").Column<Row>[]} kind.columns Those after the name.
 * @param {(say: Say) => void} kind.add
 * @param {(row: Row, say: Say) => void} kind.details
 */
export function openList(view, parameters, { noun, sentence, filters = [], columns, add, details }) {
  const title = noun.charAt(0).toUpperCase() + noun.slice(1);
  const fields = [["prefix", "Name begins with"], ...filters].map(([name, label]) => field(label, input(name, parameters.get(name))));
  const form = searchForm({ view: `${noun}s`, fields, run: (values) => list.search(values) });
  /** @type {(row: Row, at: number) => Promise<void>} The row can be old, so the dialog reads the object again. */
  const openRow = async (row, at) => {
    try {
      details((await ask(pathOf(noun, row.name))).body, (text) => list.say(at, text));
    } catch (error) {
      dialog(`${title} ${exact(row.name)}`, failure(error));
    }
  };
  /** @type {import("./table.js").Column<Row>} */
  const lead = {
    title,
    phone: "lead",
    cell: (row, at) => [button(row.name, () => openRow(row, at), { class: "link account" }), row.text_name && h("span", { class: "about" }, row.text_name)],
  };
  const list = new List({
    label: `${title}s`,
    read: byCursor(`/accounts/${noun}s`),
    draw: ({ rows }, remark) => table({ label: `${title}s`, columns: [lead, ...columns], rows, remark, attributes: (row) => ({ [`data-${noun}`]: row.name }) }),
    empty: (isFiltered) => (isFiltered ? nothingMatches(`No ${noun} matches this filter.`, () => form) : h("p", {}, `This cluster has no ${noun}s.`)),
  });
  const adding = adminButton(`Add ${noun}…`, () => add((text) => list.say(0, text)), { class: "primary", "data-action": "add" });
  show(view, heading(`${title}s`, sentence, adding), form, list.element);
  list.search(valuesOf(form));
  return list.follow();
}

/**
 * The dialog of one object. Each action and each link closes it.
 * @param {string} title
 * @param {Named} object
 * @param {object} content
 * @param {([string, Child] | null)[]} content.pairs
 * @param {Child} [content.more]
 * @param {[string, string, () => void][]} content.actions Identifier, title and effect.
 */
export function showDetails(title, object, { pairs, more, actions }) {
  const texts = facts([
    object.text_name ? ["Display name", object.text_name] : null,
    object.text_description ? ["Description", h("span", { class: "preview" }, object.text_description)] : null,
    ...pairs,
  ]);
  const buttons = actions.map(([id, text, act]) => adminButton(text, () => { box.close(); act(); }, { "data-action": id, class: id === "remove" && "danger" }));
  const box = dialog(`${title} ${exact(object.name)}`, [texts, more], { actions: buttons });
  for (const link of box.querySelectorAll("a")) link.addEventListener("click", () => box.close());
}

/**
 * @param {Noun} noun
 * @param {string} name
 * @param {string} effect
 * @param {Say} say
 */
export function askToRemove(noun, name, effect, say) {
  confirm({
    title: `Remove this ${noun}?`,
    content: [h("p", {}, h("strong", {}, named(name))), notice("warn", `${effect} This cannot be undone.`)],
    verb: `Remove the ${noun}`,
    act: () => ask(pathOf(noun, name), { method: "DELETE" }),
    done: () => say(`The ${noun} ${exact(name)} was removed.`),
  });
}

/**
 * Shows a generated password or token. The page forgets it when the dialog closes.
 * @param {string} title
 * @param {string} secret
 * @param {Child} [more]
 */
export function showSecret(title, secret, more) {
  const text = h("code", { class: "secret" }, secret);
  const copy = async () => {
    getSelection()?.selectAllChildren(text);
    try {
      // A page without TLS has only the older interface.
      if (navigator.clipboard) await navigator.clipboard.writeText(secret);
      else if (!document.execCommand("copy")) throw new Error("The browser does not copy.");
      copying.textContent = "Copied";
    } catch {
      copying.textContent = "Copy the selected text by hand";
    }
  };
  const copying = button("Copy", copy, { class: "primary", "data-action": "copy" });
  dialog(title, [h("p", {}, text), notice("warn", "Copy it now. The cluster keeps only a hash, and cannot show it again."), more], { actions: [copying], isOnlyChance: true });
  // Otherwise a second Enter would close the dialog, and lose the secret.
  copying.focus();
}
