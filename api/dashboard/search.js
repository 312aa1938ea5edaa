// @ts-check
// The form above a list. Its values are in the URL, so a link or a reload finds the same rows.

import { button, h } from "./dom.js";
import { query } from "./api.js";
import { holding, textOf } from "./typed.js";

/**
 * A labelled control.
 * @param {string} label
 * @param {HTMLElement} control
 * @param {import("./dom.js").Attributes} [attributes]
 */
export function field(label, control, attributes = {}) {
  return h("label", { class: "field", ...attributes }, h("span", {}, label), control);
}

/**
 * A text field without autocompletion or spell checking.
 * @param {string} name
 * @param {string | null} value
 * @param {import("./dom.js").Attributes} [attributes]
 */
export function input(name, value, attributes = {}) {
  return holding(h("input", { type: "search", name, autocomplete: "off", autocapitalize: "off", spellcheck: "false", ...attributes }), [value ?? ""]);
}

/**
 * A name that was chosen from a list, in the place of its field.
 * @param {string} label
 * @param {string} name
 */
export const fixed = (label, name) => h("p", { class: "field" }, h("span", {}, label), h("strong", {}, h("bdi", {}, name)));

/**
 * A drop-down list.
 * @param {string} name
 * @param {string | null} value
 * @param {[string, string][]} options Value and title.
 */
export function select(name, value, options) {
  return h("select", { name }, options.map(([option, title]) => h("option", { value: option, selected: option === (value ?? "") }, title)));
}

/**
 * The values of a form, by the names of its fields.
 * @param {HTMLFormElement} form
 * @returns {Record<string, string>}
 */
export function valuesOf(form) {
  const values = Object.fromEntries([...new FormData(form)].map(([name, value]) => [name, String(value)]));
  for (const control of form.querySelectorAll("input")) {
    if (control.name in values) values[control.name] = textOf(control);
  }
  return values;
}

/**
 * Writes the values into the URL without leaving the view.
 * @param {string} view
 * @param {Record<string, string>} values
 */
export function keepInAddress(view, values) {
  history.replaceState(null, "", `#/${view}${query(values)}`);
}

/**
 * A form that searches when it is submitted.
 * @param {object} search
 * @param {string} search.view
 * @param {HTMLElement[]} search.fields
 * @param {(values: Record<string, string>) => void} search.run
 * @param {string} [search.verb]
 */
export function searchForm({ view, fields, run, verb = "Search" }) {
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault();
    keepInAddress(view, valuesOf(form));
    run(valuesOf(form));
  };
  const form = h("form", { class: "filters", role: "search", onsubmit: submit }, fields, h("button", { type: "submit", class: "primary" }, verb));
  return form;
}

/**
 * The text of a list whose filter matches no row.
 * @param {string} text
 * @param {() => HTMLFormElement} form
 */
export function nothingMatches(text, form) {
  const clear = () => {
    for (const control of form().elements) {
      if (control instanceof HTMLInputElement || control instanceof HTMLSelectElement) control.value = "";
    }
    form().requestSubmit();
  };
  return [h("p", {}, text), button("Clear the filter", clear)];
}
