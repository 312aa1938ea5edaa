// @ts-check
// The fields of forms, and the form that adds or changes a user, a group or a role.

import { button, h } from "./dom.js";
import { ask, query } from "./api.js";
import { LINK_PRIORITY, pathOf } from "./accounts.js";
import { exact } from "./format.js";
import { openForm, resultOf } from "./saving.js";
import { field, input } from "./search.js";
import { textOf } from "./typed.js";

/** @typedef {import("./dom.js").Child} Child */
/** @typedef {import("./accounts.js").Link} Link */
/** @typedef {Record<string, any>} Fields */

/**
 * @template Item
 * @typedef {{ element: HTMLElement, read: () => Item[] }} Rows
 */

/** Names that a field suggests. */
const SUGGESTIONS_MAX = 50;

/**
 * A text field of a form.
 * @type {typeof input}
 */
export const text = (name, value, attributes = {}) => input(name, value, { type: "text", ...attributes });

/**
 * A field for a name or a topic. A dialog asks whether a blank in it is meant.
 * @type {typeof input}
 */
export const exactText = (name, value, attributes = {}) => text(name, value, { "data-exact": true, ...attributes });

/**
 * A field for a whole number.
 * @param {string} name
 * @param {number | null | undefined} value
 * @param {import("./dom.js").Attributes} [attributes]
 */
export const number = (name, value, attributes = {}) => input(name, String(value ?? ""), { type: "number", step: 1, ...attributes });

/**
 * A checkbox, whose value is missing from the form's values while it is off.
 * @param {string} name
 * @param {boolean | undefined} isOn
 * @param {string} label
 */
export const checkbox = (name, isOn, label) => h("label", { class: "check" }, h("input", { type: "checkbox", name, checked: isOn }), label);

/**
 * A part of a form that is closed at first. It opens if one of its fields is invalid.
 * @param {string} title
 * @param {...Child} content
 */
export function folded(title, ...content) {
  const details = h("details", { class: "folded" }, h("summary", {}, title), h("div", { class: "stack" }, ...content));
  details.addEventListener("invalid", () => { details.open = true; }, true);
  return details;
}

/** @param {Partial<import("./accounts.js").Named>} object */
export const textFields = (object) => [
  field("Display name", text("text_name", object.text_name ?? "")),
  field("Description", h("textarea", { name: "text_description", rows: 2 }, object.text_description)),
];

/**
 * Rows of fields that the user can add and remove.
 * @template Item
 * @param {object} rows
 * @param {string} rows.noun
 * @param {Item[]} rows.items
 * @param {Item} rows.blank
 * @param {(item: Item) => { cells: HTMLElement[], read: () => Item }} rows.draw
 * @returns {Rows<Item>}
 */
export function rowsOf({ noun, items, blank, draw }) {
  /** @type {Set<() => Item>} */
  const readers = new Set();
  const place = h("div", { class: "rows" });
  const append = (/** @type {Item} */ item) => {
    const { cells, read } = draw(item);
    const remove = () => { readers.delete(read); row.remove(); adding.focus(); };
    const row = h("div", { class: "entry" }, cells, button("×", remove, { class: "quiet", "data-action": "drop", "aria-label": `Remove this ${noun}` }));
    readers.add(read);
    place.append(row);
    return row;
  };
  const adding = button(`Add a ${noun}`, () => append(blank).querySelector("input")?.focus(), { "data-action": `add-${noun}` });
  items.forEach(append);
  const element = h("fieldset", { class: `${noun}s` }, h("legend", {}, `${noun}s`), place, adding);
  return { element, read: () => [...readers].map((read) => read()) };
}

/**
 * A field for the name of a role or group, which suggests the names that begin with its text.
 * @param {"role" | "group"} noun
 * @param {string} name
 * @param {string | null} value
 */
export function nameField(noun, name, value) {
  const suggestions = h("datalist", { id: `names-${Math.random()}` });
  const control = exactText(name, value, { list: suggestions.id });
  const suggest = async () => {
    const prefix = control.value;
    // The field works without suggestions, and saving reports a failure.
    const answer = await ask(`/accounts/${noun}s${query({ prefix, _limit: SUGGESTIONS_MAX })}`).catch(() => null);
    if (!answer || control.value !== prefix) return;
    suggestions.replaceChildren(...answer.body.map((/** @type {Link} */ row) => h("option", { value: row.name })));
  };
  for (const event of ["focus", "input"]) control.addEventListener(event, suggest);
  return { control, element: h("span", { class: "suggesting" }, control, suggestions) };
}

/**
 * The roles or groups of an object.
 * @param {"role" | "group"} noun
 * @param {Link[]} items
 * @returns {Rows<Link>}
 */
export function linkRows(noun, items) {
  const draw = (/** @type {Link} */ link) => {
    const [name, priority] = [nameField(noun, noun, link.name), number("priority", link.priority, { required: true })];
    name.control.required = true;
    const read = () => ({ name: textOf(name.control), priority: Number(priority.value) });
    return { cells: [field("Name", name.element), field("Priority", priority)], read };
  };
  return rowsOf({ noun, items, blank: { name: "", priority: LINK_PRIORITY }, draw });
}

/**
 * Opens the form that adds an object, or changes this one.
 * @param {import("./accounts.js").Noun} noun
 * @param {Fields} object A new one has no name.
 * @param {object} editor
 * @param {(object: any, form: HTMLFormElement) => import("./saving.js").Drawn} editor.draw
 * @param {import("./accounts.js").Say} editor.say
 * @param {(save: import("./saving.js").Save) => Fields} [editor.bodyOf]
 * @param {(answer: any) => void} [editor.added]
 */
export function edit(noun, object, { draw, say, bodyOf = (save) => save.edits, added }) {
  const isNew = object.name === undefined;
  const naming = exactText("name", "", { required: true });
  const path = isNew ? null : pathOf(noun, object.name);
  openForm({
    title: isNew ? `Add a ${noun}` : `Edit the ${noun} ${exact(object.name)}`,
    verb: isNew ? `Add the ${noun}` : "Save",
    object,
    path,
    draw: (values, form) => {
      const { content, read } = draw(values, form);
      return { content: [isNew && field("Name", naming), content], read };
    },
    send: (save) => (path
      ? ask(path, { method: "PATCH", body: bodyOf(save), headers: save.headers })
      : ask(`/accounts/${noun}s`, { method: "POST", body: { name: naming.value, ...bodyOf(save) } })),
    done: (answer) => {
      say(answer ? resultOf(noun, exact(answer.body.name), isNew ? "added" : "changed", answer.body) : "Nothing was changed.");
      if (isNew) added?.(answer?.body);
    },
  });
}
