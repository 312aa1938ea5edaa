// @ts-check
// The dialog of a form that adds or changes an object. A save never undoes the change of another operator: it names the
// version that it is based on, and at a conflict the form shows both changes.

import { h, notice, show } from "./dom.js";
import { ask } from "./api.js";
import { changes, differences, merged, revived } from "./changes.js";
import { confirm, Objection } from "./dialog.js";

/** @typedef {import("./api.js").Answer} Answer */
/** @typedef {import("./changes.js").Fields} Fields */
/** @typedef {{ content: import("./dom.js").Child, read: () => Fields }} Drawn The fields of a form. `read` gives what `draw` takes. */
/** @typedef {{ edits: Fields, before: Fields, after: Fields }} State */
/** @typedef {State & { headers: Record<string, string>, consent: { allow_loss?: true } }} Save */

/** The differences that a conflict names. */
const LINES_MAX = 12;
/** A version also changes by things that no form shows, such as a password. A save then tries again. */
const TRIES_MAX = 3;

/**
 * Opens the dialog, and returns a function that reads its form.
 * @param {object} editor
 * @param {string} editor.title
 * @param {string} editor.verb
 * @param {Fields} editor.object
 * @param {string | null} editor.path Where to read the object again. `null`: it is new.
 * @param {(body: any) => Fields} [editor.objectOf] Takes it from that answer.
 * @param {(object: Fields, form: HTMLFormElement) => Drawn} editor.draw
 * @param {import("./dom.js").Child} [editor.further] Fields below those of the object.
 * @param {(save: Save) => Promise<Answer>} editor.send
 * @param {(answer: Answer | null) => void} editor.done `null`: nothing was edited.
 */
export function openForm({ title, verb, object, path, objectOf = (body) => body, draw, further, send, done }) {
  const form = h("form", { class: "stack" });
  /** @type {(place: HTMLFormElement, values: Fields) => Drawn["read"]} */
  const fill = (place, values) => {
    const drawn = draw(values, place);
    show(place, drawn.content, place === form && further);
    return drawn.read;
  };
  let read = fill(form, object);
  let before = read();
  /** Returns the version of the object, if it still is as the form began. */
  const reconcile = async (/** @type {string} */ from) => {
    const { body, version } = await ask(`${from}${from.includes("?") ? "&" : "?"}_consistency=leader`);
    const theirs = fill(h("form"), objectOf(body))();
    const lines = differences(before, theirs);
    if (!lines.length) return version;
    const clashes = revived(before, read(), theirs);
    read = fill(form, { ...objectOf(body), ...merged(before, read(), theirs) });
    before = theirs;
    throw new Objection(conflict(lines, clashes), clashes.length ? "Save, and bring that back" : undefined);
  };
  const stateOf = () => ({ edits: changes(before, read()), before, after: read() });
  const act = async (/** @type {Save["consent"]} */ consent) => {
    const state = stateOf();
    if (path === null) return send({ ...state, headers: {}, consent });
    if (!Object.keys(state.edits).length) return null;
    for (let tries = 1; ; tries += 1) {
      const version = await reconcile(path);
      try {
        return await send({ ...state, headers: version ? { "If-Match": version } : {}, consent });
      } catch (error) {
        if (error.status !== 412 || tries === TRIES_MAX) throw error;
      }
    }
  };
  confirm({ title, content: form, verb, form, act, done, isHarmless: true });
  return stateOf;
}

/**
 * @param {string[]} lines
 * @param {string[]} clashes
 */
function conflict(lines, clashes) {
  const clash = (/** @type {string} */ item) => h("strong", { class: "cause" }, `You have edited “${item}”, which that change has removed or replaced. Delete its row, or it comes back.`);
  const more = lines.length > LINES_MAX && `And ${lines.length - LINES_MAX} more. `;
  return notice("warn", h("strong", {}, "Not saved: another change has come first."), clashes.map(clash), lines.slice(0, LINES_MAX).map((line) => h("span", { class: "cause" }, line)),
    h("span", { class: "cause" }, more, "The form now has that change and your input. Check it, and save again."));
}

/**
 * The result of a save, with the API's warnings.
 * @param {string} noun
 * @param {string} name As it is shown.
 * @param {"added" | "changed"} verb
 * @param {{ warnings?: string[], remarks?: string[] }} body
 */
export function resultOf(noun, name, verb, { warnings = [], remarks = [] }) {
  const sentence = (/** @type {string} */ text) => text.replace(/\.?$/, ".");
  return [`The ${noun} ${name} was ${verb}.`, ...remarks, ...warnings.map((warning) => `Warning: ${sentence(warning)}`)].join(" ");
}
