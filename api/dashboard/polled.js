// @ts-check
// A section that asks for its own data at intervals.

import { h, notice, update } from "./dom.js";
import { ask } from "./api.js";
import { timeOfDay } from "./time.js";

const REFRESH_MS = 5_000;

/**
 * Keeps `place` fresh while it is on the page. After a failure, the last content stays, and is marked as old.
 * @param {Element} place
 * @param {string} path
 * @param {(answer: import("./api.js").Answer) => import("./dom.js").Child} draw
 */
export async function keepFresh(place, path, draw) {
  /** @type {import("./api.js").Answer | null} */
  let last = null;
  let lastAt = 0;
  while (place.isConnected) {
    try {
      last = await ask(path);
      lastAt = Date.now();
      update(place, draw(last));
    } catch (error) {
      const state = last ? `as of ${timeOfDay(lastAt)}` : "unknown";
      update(place, notice("idle", `${place.getAttribute("aria-label")}: ${state}. `, error.message), last && h("div", { class: "old" }, draw(last)));
    }
    await new Promise((resolve) => setTimeout(resolve, REFRESH_MS));
  }
}
