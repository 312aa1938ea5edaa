// @ts-check
// Builds elements from data. Text becomes a text node or an attribute, never markup, so client identifiers, topics and
// payloads cannot inject HTML. Invisible characters become escapes.

import { exact, listed, visible } from "./format.js";

const SVG = "http://www.w3.org/2000/svg";

/** @typedef {"ok" | "warn" | "bad" | "idle"} Kind How good a state is. */
/** @typedef {Node | string | number | boolean | null | undefined} Leaf */
/** @typedef {Leaf | any[]} Child The content of an element; `null` and `false` are left out. */
/** @typedef {Record<string, any>} Attributes `on…` is a listener; `false`, `null` and `undefined` leave the attribute out. */

/**
 * An HTML element.
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Attributes} [attributes]
 * @param {...Child} children
 * @returns {HTMLElementTagNameMap[Tag]}
 */
export function h(tag, attributes = {}, ...children) {
  return fill(document.createElement(tag), attributes, children);
}

/**
 * An SVG element.
 * @param {string} tag
 * @param {Attributes} [attributes]
 * @param {...Child} children
 * @returns {Element}
 */
export function s(tag, attributes = {}, ...children) {
  return fill(document.createElementNS(SVG, tag), attributes, children);
}

/**
 * @template {Element} E
 * @param {E} element
 * @param {Attributes} attributes
 * @param {Child[]} children
 * @returns {E}
 */
function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (value === false || value === null || value === undefined) continue;
    if (name.startsWith("on")) element.addEventListener(name.slice(2), value);
    else element.setAttribute(name, value === true ? "" : value);
  }
  element.append(...present(children, writerOf(element)));
  return element;
}

/** @param {Element} element */
function writerOf(element) {
  // The content of a text area is a value that the user saves again.
  if (element instanceof HTMLTextAreaElement) return String;
  return element.matches("a, bdi, button, code:not(.preview), .name") ? exact : visible;
}

/**
 * @param {Child[]} children
 * @param {(text: string) => string} write
 * @returns {(Node | string)[]}
 */
function present(children, write = visible) {
  const leaves = /** @type {Leaf[]} */ (children.flat(Infinity));
  const shown = leaves.filter((leaf) => leaf !== null && leaf !== undefined && typeof leaf !== "boolean");
  return shown.map((leaf) => (leaf instanceof Node ? leaf : write(String(leaf))));
}

/**
 * Text whose names are escaped already. A link, a button, code or a cell would escape them again.
 * @param {string} text
 */
export const written = (text) => document.createTextNode(visible(text));

/**
 * Replaces the content of an element.
 * @param {Element} element
 * @param {...Child} children
 */
export function show(element, ...children) {
  element.replaceChildren(...present(children));
}

/**
 * Replaces the content of an element where it differs. Use it for frequent redraws: an unchanged element keeps the
 * focus and the selected text. Elements with different listeners must also differ in an attribute.
 * @param {Element} element
 * @param {...Child} children
 */
export function update(element, ...children) {
  const fresh = document.createElement("div");
  fresh.append(...present(children));
  patchAll(element, fresh);
}

/**
 * @param {Element} old
 * @param {Element} fresh
 */
function patchAll(old, fresh) {
  const [before, after] = [[...old.childNodes], [...fresh.childNodes]];
  if (before.length !== after.length) old.replaceChildren(...after);
  else before.forEach((node, index) => patch(node, after[index]));
}

/**
 * @param {ChildNode} old
 * @param {ChildNode} fresh
 */
function patch(old, fresh) {
  if (old.isEqualNode(fresh)) return;
  const isSameElement = old instanceof Element && fresh instanceof Element && old.cloneNode(false).isEqualNode(fresh.cloneNode(false));
  if (isSameElement) patchAll(old, fresh);
  else old.replaceWith(fresh);
}

/** @type {Record<Kind, string>} */
const MARKS = {
  ok: "M8 2.5a5.5 5.5 0 1 1 0 11 5.5 5.5 0 0 1 0-11z",
  warn: "M8 1.5 15 14H1z",
  bad: "M3 1.5 8 6.3 13 1.5 14.5 3 9.7 8l4.8 5-1.5 1.5L8 9.7 3 14.5 1.5 13l4.8-5L1.5 3z",
  idle: "M2 6.5h12v3H2z",
};

/**
 * A state as a shape, a colour and a word: no state differs by its colour alone.
 * @param {Kind} kind
 * @param {string} text
 */
export function badge(kind, text) {
  const mark = s("svg", { viewBox: "0 0 16 16", "aria-hidden": "true" }, s("path", { d: MARKS[kind] }));
  return h("span", { class: `badge ${kind}` }, mark, h("span", {}, text));
}

/**
 * The shape of a badge inside a drawing.
 * @param {Kind} kind
 * @param {number} x
 * @param {number} y
 */
export function mark(kind, x, y) {
  return s("path", { class: `mark ${kind}`, d: MARKS[kind], transform: `translate(${x} ${y})` });
}

/**
 * A message beside the content. Screen readers read a bad one at once.
 * @param {Kind} kind
 * @param {...Child} content
 */
export function notice(kind, ...content) {
  return h("p", { class: `notice ${kind}`, role: kind === "bad" ? "alert" : "status" }, ...content);
}

/** @type {[RegExp, string][]} The parts of API messages that are meant for `ctl` and for programs, and our words for them. */
const REWORDINGS = [
  [/ ?\[MQTT-[\d.-]+\]/g, ""],
  [/[;,:.]? *(?:see +)?(?:GET|POST|PUT|DELETE) \/api\/v1\S*[^.]*\.?$/, "."],
  [/DELETE the drain of one/, "stop draining one"],
  [/ 'raftmq ctl connector list' lists them\./, ""],
  [/The test can be left out \(--no-test[^)]*\)/, "To save without a test, clear “Test the connection first”"],
  [/give it with --password-stdin or --secret-file[^.;]*/, "fill in the field “password”"],
  [/ ?\([^()]*--(?:unset|keep-old|secret|allow-loss)[^()]*\)/g, ""],
];

/**
 * An error notice.
 * @param {Error & { isUnknown?: boolean }} error
 */
export function failure(error) {
  const text = REWORDINGS.reduce((message, [part, words]) => message.replace(part, words), error.message);
  if (error.isUnknown) return notice("bad", h("strong", {}, "The result is unknown. "), text, " It may have taken effect.");
  return notice("bad", h("strong", {}, "This did not work. "), text);
}

/**
 * Names the nodes that are missing in an answer.
 * @param {number[]} unreachable
 * @param {string} lost Describes the missing data.
 */
export function missing(unreachable, lost) {
  if (!unreachable.length) return null;
  const one = unreachable.length === 1;
  return notice("warn", `${one ? "Node" : "Nodes"} ${listed(unreachable)} ${one ? "does" : "do"} not answer. ${lost}`);
}

/**
 * The title of a view with a sentence and, to its right, actions.
 * @param {string} title
 * @param {Child} sentence
 * @param {...Child} actions
 */
export function heading(title, sentence, ...actions) {
  const right = actions.length ? h("div", { class: "heading-actions" }, ...actions) : null;
  return h("div", { class: "heading" }, h("div", {}, h("h1", {}, title), h("p", {}, sentence)), right);
}

/**
 * A button.
 * @param {string} title
 * @param {(event: MouseEvent) => void} act
 * @param {Attributes} [attributes]
 */
export function button(title, act, attributes = {}) {
  return h("button", { type: "button", onclick: act, ...attributes }, title);
}

/**
 * A list of names and values.
 * @param {([string, Child] | null)[]} pairs
 */
export function facts(pairs) {
  const given = pairs.filter((pair) => pair !== null);
  return h("dl", { class: "facts" }, given.map(([name, value]) => h("div", {}, h("dt", {}, name), h("dd", {}, value))));
}

/**
 * A button that is hidden while the token may only read.
 * @type {typeof button}
 */
export const adminButton = (title, act, attributes = {}) => button(title, act, { ...attributes, "data-needs-full-token": "true" });
