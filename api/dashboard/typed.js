// @ts-check
// Fields for names. A browser drops the line breaks of a value, so a field shows them as escapes, and gives back the
// name as it came while nobody edits it.

import { h, notice } from "./dom.js";
import { exact, listed } from "./format.js";

/** @typedef {HTMLInputElement | HTMLTextAreaElement} TextField */

/** @type {WeakMap<TextField, Map<string, string>>} The names that a field began with, by the text that it shows for each. */
const given = new WeakMap();

/**
 * Puts names into a field, one on each line.
 * @template {TextField} Field
 * @param {Field} field
 * @param {string[]} names
 */
export function holding(field, names) {
  const shown = names.map((name) => (/[\r\n]/.test(name) ? exact(name) : name));
  given.set(field, new Map(shown.map((text, at) => [text, names[at]])));
  field.defaultValue = shown.join("\n");
  return field;
}

/** @param {TextField} field */
export const textOf = (field) => given.get(field)?.get(field.value) ?? field.value;

/**
 * A field for topic filters.
 * @param {string} name
 * @param {string[]} lines
 * @param {import("./dom.js").Attributes} attributes
 */
export const linesField = (name, lines, attributes) => holding(h("textarea", { name, spellcheck: "false", "data-exact": true, ...attributes }), lines);

/**
 * The lines of a field, without the blank ones that were typed.
 * @param {TextField} field
 */
export function linesOf(field) {
  const known = given.get(field) ?? new Map();
  return field.value.split("\n").filter((line) => line.trim() || known.get(line)).map((line) => known.get(line) ?? line);
}

/**
 * Asks about the typed names that have a blank or an invisible character, or is `null`. It concerns fields with `data-exact`.
 * @param {HTMLFormElement} form
 */
export function doubtAboutBlanks(form) {
  const fields = /** @type {TextField[]} */ ([...form.querySelectorAll("[data-exact]:enabled")]);
  const typed = fields.flatMap((field) => {
    const texts = field instanceof HTMLTextAreaElement ? linesOf(field) : [textOf(field)];
    const known = new Set(given.get(field)?.values());
    return texts.filter((text) => !known.has(text));
  });
  const odd = typed.filter((text) => exact(text) !== text);
  if (!odd.length) return null;
  const escapes = odd.some((text) => text.includes("\\")) && " A typed backslash is a backslash, and no escape. To name a client with such a character, use its own page.";
  return notice("warn", h("strong", {}, "Is the blank or special character meant? "), `${listed(odd.map((text) => `“${exact(text)}”`))} matches only a name that has it, too.`, escapes);
}
