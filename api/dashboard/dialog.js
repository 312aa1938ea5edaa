// @ts-check
// Modal dialogs, for showing details and for confirming actions.

import { button, failure, h, notice, show } from "./dom.js";
import { ApiError } from "./api.js";
import { plural } from "./format.js";

/** @typedef {import("./dom.js").Child} Child */

/**
 * Opens a dialog. Escape and the first button close it and restore the focus.
 * @param {string} title
 * @param {Child} content
 * @param {{ actions?: Child[], dismiss?: "Close" | "Cancel" }} options
 */
export function dialog(title, content, options = {}) {
  const { actions = [], dismiss = "Close" } = options;
  const close = button(dismiss, () => box.close(), { class: "quiet" });
  const box = h("dialog", { "aria-label": title }, h("h2", {}, title), content, h("div", { class: "actions" }, close, ...actions));
  box.addEventListener("close", () => box.remove());
  document.body.append(box);
  box.showModal();
  return box;
}

/**
 * Asks for confirmation, then acts. After an error, the dialog stays open and shows it. If the action would lose unread
 * messages, the dialog shows their number and asks again. That consent ends when the form is edited.
 * @template Answer
 * @param {object} question
 * @param {string} question.title
 * @param {Child} question.content The consequences of the action, including any data loss.
 * @param {string} question.verb The text of the button that acts.
 * @param {(consent: { allow_loss?: true }) => Promise<Answer>} question.act Gets the query parameters of the consent.
 * @param {(answer: Answer) => void} question.done
 * @param {boolean} [question.isHarmless] Nothing is lost: the button is not red.
 * @param {HTMLFormElement} [question.form] Must be valid before the action runs. Enter in the form confirms, but allows no loss.
 */
export function confirm({ title, content, verb, act, done, isHarmless = false, form }) {
  const said = h("div", {});
  const kind = isHarmless ? "primary" : "danger";
  let allowsLoss = false;
  /** @param {boolean} isOffered */
  const offerLoss = (isOffered) => {
    allowsLoss = isOffered;
    yes.className = isOffered ? "danger" : kind;
    yes.textContent = isOffered ? `${verb} and lose them` : verb;
  };
  const run = async (/** @type {MouseEvent} */ event) => {
    // The second half of a double click is no consent.
    if (allowsLoss && event.detail > 1) return;
    if (form && !form.reportValidity()) return;
    yes.disabled = true;
    yes.textContent = "Working…";
    try {
      const answer = await act(allowsLoss ? { allow_loss: true } : {});
      box.close();
      done(answer);
    } catch (error) {
      const lost = error instanceof ApiError ? error.unreadLost : 0;
      show(said, lost ? notice("warn", `This change drops or skips up to ${plural(lost, "unread message")}. That cannot be undone.`) : failure(error));
      offerLoss(lost > 0);
      yes.disabled = false;
      said.scrollIntoView({ block: "nearest" });
    }
  };
  const yes = button(verb, run, { class: kind, "data-action": "confirm" });
  form?.addEventListener("input", () => {
    if (!allowsLoss) return;
    offerLoss(false);
    show(said);
  });
  form?.addEventListener("submit", (event) => { event.preventDefault(); if (!allowsLoss) yes.click(); });
  const text = typeof content === "string" ? h("p", {}, content) : content;
  const box = dialog(title, h("div", {}, text, said), { actions: [yes], dismiss: "Cancel" });
}
