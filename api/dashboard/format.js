// @ts-check
// Numbers, sizes and payloads as people read them.

const whole = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
const SIZES = ["B", "KiB", "MiB", "GiB", "TiB"];

/** @typedef {number | null | undefined} Measure `null` and `undefined`: unknown, shown as a dash. */

/**
 * A count with separators.
 * @param {Measure} value
 */
export function count(value) {
  return Number.isFinite(value) ? whole.format(value) : "–";
}

/**
 * A measure in three digits: 0.25, 12.3, 4.56 k.
 * @param {Measure} value
 */
export function short(value) {
  if (!Number.isFinite(value)) return "–";
  const size = Math.abs(value);
  if (size >= 1e9) return `${digits(value / 1e9)} G`;
  if (size >= 1e6) return `${digits(value / 1e6)} M`;
  if (size >= 1e4) return `${digits(value / 1e3)} k`;
  return digits(value);
}

/** @param {number} value */
function digits(value) {
  const size = Math.abs(value);
  if (Number.isInteger(value) || size >= 100) return whole.format(value);
  return value.toFixed(size >= 10 ? 1 : 2);
}

/** @param {Measure} value */
export function bytes(value) {
  if (!Number.isFinite(value)) return "–";
  let [rest, unit] = [value, 0];
  while (rest >= 1024 && unit < SIZES.length - 1) { rest /= 1024; unit += 1; }
  return `${digits(rest)} ${SIZES[unit]}`;
}

/** @param {Measure} value */
export function microseconds(value) {
  if (!Number.isFinite(value)) return "–";
  return value < 1000 ? `${whole.format(value)} µs` : milliseconds(value / 1000);
}

/** @param {Measure} value */
export function milliseconds(value) {
  if (!Number.isFinite(value)) return "–";
  return value < 1000 ? `${digits(value)} ms` : `${digits(value / 1000)} s`;
}

/**
 * The two largest units of a time: "5 d 23 h".
 * @param {number | undefined} seconds
 */
export function uptime(seconds) {
  if (seconds === undefined) return "–";
  const numbers = [seconds / 86_400, seconds / 3_600 % 24, seconds / 60 % 60, seconds % 60].map(Math.floor);
  return numbers.flatMap((number, at) => (number ? [`${number} ${"dhms"[at]}`] : [])).slice(0, 2).join(" ") || "0 s";
}

/**
 * A number with its noun: "1 node", "3 nodes".
 * @param {number} number
 * @param {string} noun
 */
export function plural(number, noun) {
  return `${count(number)} ${noun}${number === 1 ? "" : "s"}`;
}

/**
 * Names in a sentence: "1", "1 and 2", "1, 2 and 3".
 * @param {(string | number)[]} names
 */
export function listed(names) {
  return names.length < 2 ? names.join("") : `${names.slice(0, -1).join(", ")} and ${names.at(-1)}`;
}

/** @param {number[]} ids */
export const nodeNames = (ids) => `${ids.length === 1 ? "node" : "nodes"} ${listed(ids)}`;

/** @param {string} text */
const spelled = (text) => [...text].map((character) => `\\u{${character.codePointAt(0)?.toString(16)}}`).join("");

/** Blanks at an end or beside another one, other kinds of space, and the characters that are not drawn. */
const UNSEEN = /^ +| +$| {2,}|(?! )\p{Z}|[\p{Cc}\p{Cf}\p{Default_Ignorable_Code_Point}]/gu;
/** A joiner or a selector changes how the Arabic and Indic scripts and emoji are drawn, so there it is visible. */
const SHAPING = /(?:[\u0620-\u0dff]|\p{Extended_Pictographic}|\p{Emoji_Modifier}|\ufe0f)(?:\u200c|\u200d|\ufe0f)$/u;
/** A backslash that would pass for the start of an escape. */
const LIKE_AN_ESCAPE = /\\(?:[tnr\\]|u\{)/;

/**
 * A name in one line, written so that it looks like no other name.
 * @param {string} name
 */
export function exact(name) {
  const isPlain = escaped(name) === name && !LIKE_AN_ESCAPE.test(name);
  return isPlain ? name : escaped(name.replaceAll("\\", "\\\\"));
}

/** @param {string} name */
function escaped(name) {
  const unbroken = name.replace(/[\t\n\r]/g, (character) => JSON.stringify(character).slice(1, -1));
  const line = unbroken.replace(UNSEEN, (found, at) => (SHAPING.test(unbroken.slice(Math.max(0, at - 2), at + 1)) ? found : spelled(found)));
  // A letter with a combining accent looks like the composed one.
  return line === line.normalize() ? line : line.replace(/\p{M}/gu, spelled);
}

/** Characters of a name that are shown outside of its own page. */
const NAME_MAX = 80;

/**
 * A name in one line, and without its middle if it is long. The names of a fleet often differ only at their ends.
 * @param {string} name
 */
export function shortened(name) {
  const line = exact(name);
  const characters = [...line];
  return characters.length <= NAME_MAX ? line : `${characters.slice(0, NAME_MAX - 24).join("")}…${characters.slice(-16).join("")}`;
}

/** Control characters other than white space, and the invisible ones that reorder or hide text. */
const INVISIBLE = /[\u0000-\u0008\u000b\u000c\u000e-\u001f\u007f-\u009f\u061c\u200b\u200e\u200f\u2028-\u202e\u2060-\u2069\ufeff]/g;

/**
 * Writes such characters as `raftmq ctl` does, so that no name can pass for another or reverse the text behind it.
 * @param {string} text
 */
export const visible = (text) => text.replace(INVISIBLE, spelled);

/**
 * The octets of a base64 text.
 * @param {string} base64
 */
export function decode(base64) {
  return Uint8Array.from(atob(base64), (character) => character.charCodeAt(0));
}

/**
 * The octets as text, or `null` if they are not readable text. Ignores a trailing NUL, which C programs often send.
 * @param {Uint8Array} octets
 */
export function readable(octets) {
  try {
    const text = decoder.decode(octets).replace(/(?<=[^\0])\0$/, "");
    return /[\u0000-\u0008\u000b\u000c\u000e-\u001f\u007f]/.test(text) ? null : text;
  } catch {
    return null;
  }
}

/**
 * Lines of sixteen octets: position, hexadecimal, printable characters.
 * @param {Uint8Array} octets
 */
export function hex(octets) {
  const lines = [];
  for (let start = 0; start < octets.length; start += 16) {
    const part = [...octets.slice(start, start + 16)];
    const codes = part.map((octet) => octet.toString(16).padStart(2, "0")).join(" ");
    const signs = part.map((octet) => (octet >= 32 && octet < 127 ? String.fromCharCode(octet) : "·")).join("");
    lines.push(`${start.toString(16).padStart(4, "0")}  ${codes.padEnd(47)}  ${signs}`);
  }
  return lines.join("\n");
}
