// @ts-check
// Times. The page shows all of them in the browser's time zone, and names that zone.

/** @param {number} number */
const two = (number) => String(number).padStart(2, "0");

/** The name of the zone, such as `Europe/Berlin`. */
export function zone() {
  return Intl.DateTimeFormat().resolvedOptions().timeZone || "the browser's time zone";
}

/** @param {Date} at */
const day = (at) => `${at.getFullYear()}-${two(at.getMonth() + 1)}-${two(at.getDate())}`;

/** @param {Date} at */
const clock = (at) => `${two(at.getHours())}:${two(at.getMinutes())}:${two(at.getSeconds())}`;

/**
 * `2026-12-23 14:03:12`.
 * @param {number | string | null | undefined} moment Unix milliseconds, or RFC 3339.
 */
export function time(moment) {
  const at = new Date(moment || NaN);
  return Number.isNaN(at.getTime()) ? "–" : `${day(at)} ${clock(at)}`;
}

/**
 * A time as the page shows it, in RFC 3339. Any other text stays.
 * @param {string} typed
 */
export function withZone(typed) {
  const text = typed.trim();
  const at = new Date(text.replace(" ", "T"));
  return /^\d{4}-\d\d-\d\d[ T]\d\d:\d\d(:\d\d)?$/.test(text) && !Number.isNaN(at.getTime()) ? at.toISOString() : text;
}

/**
 * `14:03:12`, for moments of today.
 * @param {number} moment Unix milliseconds.
 */
export function timeOfDay(moment) {
  return clock(new Date(moment));
}

/**
 * A span: `3 s`, `12 min`, `5 h`, `2 days`.
 * @param {number} milliseconds
 */
export function span(milliseconds) {
  const seconds = Math.max(0, Math.round(milliseconds / 1_000));
  if (seconds < 120) return `${seconds} s`;
  if (seconds < 7_200) return `${Math.round(seconds / 60)} min`;
  if (seconds < 172_800) return `${Math.round(seconds / 3_600)} h`;
  return `${Math.round(seconds / 86_400)} days`;
}
