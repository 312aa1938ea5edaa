// @ts-check
// The differences between two states of a form, and the union of two operators' changes.

import { exact } from "./format.js";

/** @typedef {Record<string, any>} Fields */

/** The fields whose parts a PATCH changes singly. */
const NESTED = new Set(["limits", "defaults", "settings", "secrets"]);

/** @type {(a: unknown, b: unknown) => boolean} */
export const isSame = (a, b) => JSON.stringify(a) === JSON.stringify(b);

/** @type {(...all: Fields[]) => string[]} */
const namesOf = (...all) => Object.keys(Object.assign({}, ...all));

/** @type {(item: any) => string} The identity of a topic filter, a link or a rule. */
const keyOf = (item) => (typeof item === "string" ? item : item.name ?? `${item.action} ${item.topic}`);

/**
 * The body of a PATCH that makes `after` of `before`. A list goes whole, because its order counts.
 * @param {Fields} before
 * @param {Fields} after
 * @returns {Fields}
 */
export function changes(before, after) {
  const edited = namesOf(before, after).filter((name) => !isSame(before[name], after[name]));
  return Object.fromEntries(edited.map((name) => [name, NESTED.has(name) ? changes(before[name], after[name]) : after[name] ?? null]));
}

/**
 * Both changes of `before`. Where both have changed one value, mine stays.
 * @param {Fields} before
 * @param {Fields} mine
 * @param {Fields} theirs
 * @returns {Fields}
 */
export function merged(before, mine, theirs) {
  const valueOf = (/** @type {string} */ name) => {
    if (isSame(mine[name], before[name])) return theirs[name];
    if (Array.isArray(mine[name]) && name !== "mapping") return mergedList(before[name], mine[name], theirs[name]);
    return NESTED.has(name) ? merged(before[name], mine[name], theirs[name]) : mine[name];
  };
  return Object.fromEntries(namesOf(mine, theirs).map((name) => [name, valueOf(name)]).filter(([, value]) => value !== undefined));
}

/**
 * My list with their edits and removals. Each of their new items follows the one that it follows in their list.
 * @param {any[]} before
 * @param {any[]} mine
 * @param {any[]} theirs
 */
function mergedList(before, mine, theirs) {
  const [old, other] = [before, theirs].map((items) => new Map(items.map((item) => [keyOf(item), item])));
  const all = mine.flatMap((item) => {
    const [was, is] = [old.get(keyOf(item)), other.get(keyOf(item))];
    if (isSame(item, was)) return is === undefined ? [] : [is];
    return was && is ? [merged(was, item, is)] : [item];
  });
  let at = 0;
  for (const item of theirs) {
    const found = all.findIndex((one) => keyOf(one) === keyOf(item));
    if (found >= 0) at = found + 1;
    else if (!old.has(keyOf(item))) all.splice(at++, 0, item);
  }
  return all;
}

/** @param {any} value */
function inWords(value) {
  if (value === undefined || value === null || value === "") return "none";
  if (typeof value === "boolean") return value ? "yes" : "no";
  if (typeof value !== "object") return exact(String(value));
  if (value.action && value.topic) return `${value.allow ? "Allow" : "Deny"} ${value.action} ${exact(value.topic)} (priority ${value.priority})`;
  return value.name ? `${exact(value.name)} (priority ${value.priority})` : JSON.stringify(value);
}

/**
 * One line for each difference.
 * @param {Fields} before
 * @param {Fields} after
 * @returns {string[]}
 */
export function differences(before, after) {
  return namesOf(before, after).filter((name) => !isSame(before[name], after[name])).flatMap((name) => {
    const [label, old, present] = [name.replaceAll("_", " "), before[name], after[name]];
    if (NESTED.has(name)) return differences(old, present);
    if (!Array.isArray(present) || name === "mapping") return [`${label}: was ${inWords(old)}, is ${inWords(present)}`];
    /** @type {(items: any[], others: any[], verb: string) => string[]} */
    const only = (items, others, verb) => {
      const known = new Set(others.map((item) => JSON.stringify(item)));
      return items.filter((item) => !known.has(JSON.stringify(item))).map((item) => `${label}: ${verb} ${inWords(item)}`);
    };
    const lines = [...only(old, present, "no longer"), ...only(present, old, "now")];
    return lines.length ? lines : [`${label}: another order`];
  });
}

/**
 * One line for each item that I have edited and they have removed. A merge keeps it.
 * @param {Fields} before
 * @param {Fields} mine
 * @param {Fields} theirs
 */
export function revived(before, mine, theirs) {
  return Object.keys(mine).filter((name) => Array.isArray(mine[name]) && name !== "mapping").flatMap((name) => {
    const old = new Map(before[name].map((/** @type {any} */ item) => [keyOf(item), item]));
    const kept = new Set(theirs[name].map(keyOf));
    const isRevived = (/** @type {any} */ item) => old.has(keyOf(item)) && !kept.has(keyOf(item)) && !isSame(item, old.get(keyOf(item)));
    return mine[name].filter(isRevived).map(inWords);
  });
}
