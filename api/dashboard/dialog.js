// @ts-check
// Modal dialogs, for showing details and for confirming actions. Only this file handles their waiting, their errors, the
// keyboard, double clicks, and a change of the page.

import { button, failure, h, notice, show } from "./dom.js";
import { ApiError } from "./api.js";
import { plural } from "./format.js";
import { doubtAboutBlanks } from "./typed.js";

/** @typedef {import("./dom.js").Child} Child */
/** @typedef {{ content: Child, verb?: string }} Doubt A reason to ask again, and the text of the button that goes on. */

/** Thrown by an action that has changed nothing, because the operator must see something first. */
export class Objection extends Error {
  /**
   * @param {Child} content
   * @param {string} [verb] If going on needs a consent: the text of its button.
   */
  constructor(content, verb) {
    super("The operator has to decide.");
    this.content = content;
    this.verb = verb;
  }
}

/** The open dialogs. The login is none of them. @type {Set<HTMLDialogElement>} */
const opened = new Set();
/** Whether the page has changed since the last click. A dialog that has waited for an answer then belongs to another page. */
let hasLeft = false;

addEventListener("click", () => { hasLeft = false; }, true);
addEventListener("hashchange", () => {
  hasLeft = true;
  for (const box of opened) if (!isHeld(box)) box.close();
});

/** @param {HTMLDialogElement} box */
const isHeld = (box) => box.getAttribute("closedby") === "none";

/**
 * Neither Escape nor a change of the page closes a held dialog.
 * @param {HTMLDialogElement} box
 * @param {boolean} holds
 */
const hold = (box, holds) => box.setAttribute("closedby", holds ? "none" : "closerequest");

/**
 * Opens a dialog, unless one with this title is open. Escape and the first button close it and restore the focus.
 * @param {string} title
 * @param {Child} content
 * @param {object} [options]
 * @param {Child[]} [options.actions]
 * @param {"Close" | "Cancel"} [options.dismiss]
 * @param {Child} [options.said] Stays in sight, above the buttons.
 * @param {boolean} [options.isOnlyChance] The content cannot be shown again, so only the button closes the dialog.
 */
export function dialog(title, content, options = {}) {
  const { actions = [], dismiss = "Close", said, isOnlyChance = false } = options;
  const close = button(dismiss, () => { hold(box, false); box.close(); }, { class: "quiet", "data-action": "dismiss" });
  const foot = h("div", { class: "dialog-foot" }, said, h("div", { class: "actions" }, close, ...actions));
  const box = h("dialog", { "aria-label": title }, h("h2", {}, title), content, foot);
  const isRepeat = [...opened].some((other) => other.open && other.ariaLabel === title);
  if (!isOnlyChance && (isRepeat || hasLeft)) return box;
  hold(box, isOnlyChance);
  ignoreRepeats(box);
  box.addEventListener("cancel", (event) => { if (isHeld(box)) event.preventDefault(); });
  box.addEventListener("close", () => {
    // A browser without `closedby` closes at the second Escape.
    if (isHeld(box)) {
      box.showModal();
      return;
    }
    opened.delete(box);
    box.remove();
  });
  opened.add(box);
  document.body.append(box);
  box.showModal();
  return box;
}

/**
 * The rest of a double click, or of a key that is held down, was meant for something that the dialog has replaced.
 * @param {HTMLDialogElement} box
 */
function ignoreRepeats(box) {
  box.addEventListener("click", (event) => {
    const isOfFoot = event.target instanceof Element && event.target.closest(".dialog-foot");
    if (event.detail > 1 && isOfFoot) event.stopPropagation();
  }, true);
  box.addEventListener("keydown", (event) => {
    if (event.key !== "Enter" || !event.repeat || event.target instanceof HTMLTextAreaElement) return;
    event.preventDefault();
    event.stopPropagation();
  }, true);
}

/**
 * @template Answer
 * @typedef {object} Question
 * @property {string} title
 * @property {Child} content The consequences of the action, including any data loss.
 * @property {string} verb The text of the button that acts.
 * @property {(consent: { allow_loss?: true }) => Promise<Answer>} act Gets the query parameters of the consent.
 * @property {(answer: Answer) => void} done
 * @property {() => Promise<Doubt | null>} [check] Finds out whether the action would do more than the content says.
 * @property {boolean} [isHarmless] Nothing is lost: the button is not red.
 * @property {HTMLFormElement} [form] Must be valid before the action runs.
 */

/**
 * Asks for confirmation, then acts. After an error, the dialog stays open and shows it. After a doubt, or if the action
 * would lose unread messages, it asks again. Only the button gives that consent, and an edit of the form ends it.
 * @template Answer
 * @param {Question<Answer>} question
 */
export function confirm({ title, content, verb, act, done, check, isHarmless = false, form }) {
  const said = h("div", { tabindex: "-1" });
  /** @type {"nothing" | "doubts" | "loss"} The consent that the button gives. Each includes the one before. */
  let consent = "nothing";
  /** @type {(next: typeof consent, label: string, message?: Child) => void} */
  const offer = (next, label, message) => {
    consent = next;
    yes.className = isHarmless && next !== "loss" ? "primary" : "danger";
    show(yes, label);
    show(said, message);
  };
  /** @param {boolean} isWorking */
  const wait = (isWorking) => {
    hold(box, isWorking);
    yes.disabled = isWorking;
    cancel.hidden = isWorking;
    if (form) form.inert = isWorking;
    if (isWorking) show(yes, "Working…");
  };
  const doubt = async () => {
    const blanks = form && doubtAboutBlanks(form);
    const found = await check?.();
    if (!blanks && !found) return false;
    offer("doubts", found?.verb ?? `${verb} anyway`, [blanks, found?.content]);
    return true;
  };
  const attempt = async () => {
    if (consent === "nothing" && await doubt()) return;
    const answer = await act(consent === "loss" ? { allow_loss: true } : {});
    hold(box, false);
    box.close();
    done(answer);
  };
  /** @param {Error} error */
  const explain = (error) => {
    if (error instanceof ApiError && error.unreadLost) {
      offer("loss", `${verb} and lose them`, notice("warn", `This change drops or skips up to ${plural(error.unreadLost, "unread message")}. That cannot be undone.`));
    } else if (error instanceof Objection) {
      offer(error.verb ? "doubts" : "nothing", error.verb ?? verb, error.content);
    } else {
      offer("nothing", verb, failure(error));
    }
  };
  const run = async () => {
    if (form && !form.reportValidity()) return;
    const page = location.hash;
    wait(true);
    await attempt().catch(explain);
    wait(false);
    // Above another page, only the error is left to read.
    yes.hidden = location.hash !== page;
    if (box.open) said.focus();
  };
  const yes = button(verb, run, { "data-action": "confirm" });
  const enter = (/** @type {Event} */ event) => {
    event.preventDefault();
    if (consent === "nothing") yes.click();
  };
  const withdraw = () => { if (consent !== "nothing") offer("nothing", verb); };
  form?.addEventListener("input", withdraw);
  form?.addEventListener("click", ({ target }) => { if (target instanceof Element && target.matches("[data-action=drop]")) withdraw(); });
  form?.addEventListener("submit", enter);
  offer("nothing", verb);
  const box = dialog(title, typeof content === "string" ? h("p", {}, content) : content, { actions: [yes], dismiss: "Cancel", said });
  const cancel = /** @type {HTMLElement} */ (box.querySelector("[data-action=dismiss]"));
  box.addEventListener("keydown", (event) => {
    if (event.key === "Enter" && !event.isComposing && event.target instanceof HTMLInputElement) enter(event);
  });
  if (!box.querySelector("input, textarea, select")) yes.focus();
}

/**
 * The check of a deletion whose dialog shows a number.
 * @param {number} shown
 * @param {string} noun
 * @param {() => Promise<number>} recount
 * @returns {() => Promise<Doubt | null>}
 */
export const unlessMore = (shown, noun, recount) => async () => {
  const present = await recount();
  if (present <= shown) return null;
  return { content: notice("warn", `Nothing was deleted, because there are ${plural(present, noun)} now.`), verb: "Delete all, also those that still come" };
};

/**
 * The doubt about a deletion whose object is no longer as the dialog has shown it.
 * @param {string} change Completes "because".
 * @returns {Doubt}
 */
export const changedMeanwhile = (change) => ({ content: notice("warn", `Nothing was deleted, because ${change} meanwhile.`) });
