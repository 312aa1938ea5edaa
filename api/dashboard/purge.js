// @ts-check
// Deletes the retained or delayed messages that match a topic filter, after it has counted them.

import { adminButton, failure, h, notice } from "./dom.js";
import { ask, query } from "./api.js";
import { confirm, dialog, unlessMore } from "./dialog.js";
import { bytes, plural } from "./format.js";

/** @typedef {{ count: number, payload_bytes: number, has_more: boolean }} Deleted */

/**
 * The button that deletes the messages of the filter that the list shows.
 * @param {string} path The path of the list.
 * @param {string} noun The name of one message.
 * @param {import("./list.js").List} list
 * @param {(text: string) => void} done
 */
export function purgeButton(path, noun, list, done) {
  const act = () => askToPurge(path, noun, list.values.topic_filter || "#", done);
  return adminButton("Delete matching…", act, { class: "danger", "data-action": "purge" });
}

/**
 * @param {string} path
 * @param {string} noun
 * @param {string} filter
 * @param {(text: string) => void} done
 */
async function askToPurge(path, noun, filter, done) {
  const title = `Delete ${noun}s`;
  /** @type {(isDryRun: boolean) => Promise<Deleted>} */
  const request = async (isDryRun) => (await ask(`${path}/matching${query({ topic_filter: filter, dry_run: isDryRun })}`, { method: "DELETE" })).body;
  let found;
  try {
    found = await request(true);
  } catch (error) {
    dialog(title, failure(error));
    return;
  }
  const matches = h("p", {}, "The filter ", h("code", {}, filter), ` matches ${plural(found.count, noun)}`, found.count ? ` with ${bytes(found.payload_bytes)} of payload.` : ".");
  if (!found.count) {
    dialog(title, matches);
    return;
  }
  const act = async () => {
    for (let deleted = 0; ;) {
      const { count, has_more: hasMore } = await request(false);
      deleted += count;
      if (!hasMore) return deleted;
    }
  };
  confirm({
    title,
    content: [matches, notice("warn", "This cannot be undone. Subscribers are not told.")],
    verb: `Delete ${plural(found.count, "message")}`,
    check: unlessMore(found.count, noun, async () => (await request(true)).count),
    act,
    done: (deleted) => done(`Deleted ${plural(deleted, noun)}.`),
  });
}
