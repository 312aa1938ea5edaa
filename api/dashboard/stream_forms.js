// @ts-check
// The dialogs that add, change, empty and delete a stream.

import { h, notice, show } from "./dom.js";
import { ask, query, segment } from "./api.js";
import { isSame } from "./changes.js";
import { changedMeanwhile, confirm, unlessMore } from "./dialog.js";
import { number, text } from "./editor.js";
import { bytes, plural } from "./format.js";
import { openForm, resultOf } from "./saving.js";
import { field, select, valuesOf } from "./search.js";
import { linesField, linesOf } from "./typed.js";

/** @typedef {{ topics: string[], max_age_seconds: number, max_bytes: number, when_full: string }} Definition */
/**
 * @typedef {Definition & { name: string, first_sequence: number, last_sequence: number, messages: number, bytes: number,
 *   oldest_at: string | null, newest_at: string | null, lost_unread: number, readers: number, lag_max: number,
 *   copying: { node_id: number, done_bytes: number, total_bytes: number }[], warnings: string[] }} Stream
 */
/** @typedef {import("./accounts.js").Say} Say */
/** @typedef {[number, string][]} Units Factor and title, the largest first. */

/** @type {[string, string][]} */
export const WHEN_FULL = [["drop_oldest", "Drop the oldest messages"], ["refuse", "Refuse new messages"]];
/** @type {Units} */
const AGES = [[86_400, "days"], [3_600, "hours"], [60, "minutes"], [1, "seconds"]];
/** @type {Units} */
const SIZES = [[2 ** 40, "TiB"], [2 ** 30, "GiB"], [1e9, "GB"], [2 ** 20, "MiB"], [1e6, "MB"], [2 ** 10, "KiB"], [1, "bytes"]];
/** @type {Definition} The defaults of the API. */
const BLANK = { topics: [], max_age_seconds: 7 * 86_400, max_bytes: 2 ** 30, when_full: "drop_oldest" };

/** @param {string} name */
export const pathOf = (name) => `/streams/${segment(name)}`;

/**
 * A number and its unit, which is at first the largest that divides the value.
 * @param {string} label
 * @param {string} name
 * @param {number} value
 * @param {Units} units
 */
function measure(label, name, value, units) {
  const [factor] = units.find(([one]) => value % one === 0) ?? [1];
  const unit = select(`${name}_unit`, String(factor), units.map(([one, title]) => [String(one), title]));
  return h("div", { class: "columns pairs" }, field(label, number(name, value / factor, { required: true, min: 0, step: "any" })), field("Unit", unit));
}

/**
 * @param {HTMLFormElement} form
 * @param {HTMLTextAreaElement} topics
 * @returns {Definition}
 */
function read(form, topics) {
  const values = valuesOf(form);
  // Rounding down could turn a short age into 0, which is no limit.
  const measured = (/** @type {string} */ name) => Math.ceil(Number(values[name]) * Number(values[`${name}_unit`]));
  return { topics: linesOf(topics), max_age_seconds: measured("age"), max_bytes: measured("size"), when_full: values.when_full };
}

/**
 * @param {Stream} stream
 * @param {Definition} wish
 */
function dropsMessages(stream, wish) {
  const seconds = stream.oldest_at ? (Date.now() - Date.parse(stream.oldest_at)) / 1_000 : 0;
  return wish.max_bytes < Math.min(stream.bytes, stream.max_bytes) || (wish.max_age_seconds !== stream.max_age_seconds && wish.max_age_seconds > 0 && wish.max_age_seconds < seconds);
}

/**
 * Opens the form that adds a stream, or changes this one. A change sends only the edited fields.
 * @param {Stream | null} stream
 * @param {Say} say
 */
export function editStream(stream, say) {
  const naming = text("name", "", { required: true, maxlength: 64, placeholder: "telemetry" });
  /** @type {(shown: import("./changes.js").Fields, form: HTMLFormElement) => import("./saving.js").Drawn} */
  const draw = (shown, form) => {
    const topics = linesField("topics", shown.topics, { rows: 3, required: true, placeholder: "sensors/#" });
    const loss = h("div", {});
    form.oninput = () => show(loss, stream && dropsMessages(stream, read(form, topics)) && notice("warn", "These limits drop the oldest messages. This cannot be undone."));
    const content = [
      !stream && field("Name", naming),
      field("Topic filters, one on each line", topics),
      measure("Maximum age (0: none)", "age", shown.max_age_seconds, AGES),
      measure("Maximum size", "size", shown.max_bytes, SIZES),
      field("When it is full", select("when_full", shown.when_full, WHEN_FULL)),
      loss,
    ];
    return { content, read: () => read(form, topics) };
  };
  openForm({
    title: stream ? `Change the stream ${stream.name}` : "Add a stream",
    verb: stream ? "Save" : "Add the stream",
    object: stream ?? BLANK,
    path: stream && pathOf(stream.name),
    draw,
    send: ({ edits, after, headers, consent }) => (stream
      ? ask(pathOf(stream.name) + query(consent), { method: "PUT", body: edits, headers })
      : ask("/streams", { method: "POST", body: { name: naming.value.trim(), ...after } })),
    done: (answer) => say(answer ? resultOf("stream", answer.body.name, stream ? "changed" : "added", answer.body) : "Nothing was changed."),
  });
}

/** @param {Stream} stream */
const unlessGrown = (stream) => async () => {
  const { body: present } = await ask(pathOf(stream.name));
  if (present.readers > stream.readers) return changedMeanwhile("the stream has got further readers");
  if (!isSame(present.topics, stream.topics)) return changedMeanwhile("the stream has got other topics");
  return unlessMore(stream.messages, "message", async () => present.messages)();
};

/** @param {Stream} stream */
const lossOf = (stream) => notice("warn", `All nodes delete ${plural(stream.messages, "message")} (${bytes(stream.bytes)}). This cannot be undone.`);

/**
 * @param {Stream} stream
 * @param {Say} say
 */
export function askToEmpty(stream, say) {
  confirm({
    title: `Empty the stream ${stream.name}?`,
    content: [lossOf(stream), h("p", {}, "The stream and its readers stay. Sequence numbers go on.")],
    verb: "Empty the stream",
    check: unlessGrown(stream),
    act: () => ask(`${pathOf(stream.name)}/messages`, { method: "DELETE" }),
    done: () => say(`The stream ${stream.name} was emptied.`),
  });
}

/**
 * @param {Stream} stream
 * @param {() => void} done
 */
export function askToDelete(stream, done) {
  confirm({
    title: `Delete the stream ${stream.name}?`,
    content: [lossOf(stream), stream.readers > 0 && h("p", {}, `It has ${plural(stream.readers, "reader")}. Readers lose their positions.`)],
    verb: "Delete the stream",
    check: unlessGrown(stream),
    act: () => ask(pathOf(stream.name), { method: "DELETE" }),
    done,
  });
}
