// @ts-check
// The actions on one connector: test and dry run, rewind, removal, and its dead letters.

import { button, failure, h, notice, show } from "./dom.js";
import { ask, query, segment } from "./api.js";
import { confirm, dialog, unlessMore } from "./dialog.js";
import { text } from "./editor.js";
import { decode, listed, plural } from "./format.js";
import { List } from "./list.js";
import { preview, showPayload } from "./payload.js";
import { field } from "./search.js";
import { table } from "./table.js";
import { time, withZone } from "./time.js";

/** @typedef {{ value?: string, file?: string, variable?: string }} Source The place of a secret. */
/**
 * @typedef {{ direction: string, url: string, topics: string[], stream: string | null, max_bytes: number | null, when_full: string,
 *   batch_messages: number | null, timeout_seconds: number | null, settings: Record<string, string>, secrets: Record<string, Source>,
 *   mapping: unknown }} Definition
 */
/**
 * @typedef {{ name: string, state: string, state_since: string | null, node: number | null, lag: number, lag_seconds: number,
 *   lag_bytes: number, max_bytes: number, is_full: boolean, sent: number, skipped: number, last_sent_at: string | null, missed: number,
 *   dead_letters: number, dead_letters_to_resend: number, dead_letters_total: number, next_dead_letter: number, last_error: string | null,
 *   last_error_at: string | null, defined_by: string | null, definition: Definition }} Connector
 */
/** @typedef {{ number: number, failed_at: string, reason: string, topic: string, payload: string, encoding: string }} Letter */
/** @typedef {{ connected: boolean, remarks: string[], output: unknown[] | null, dead_letter: string | null }} Outcome */
/** @typedef {import("./accounts.js").Say} Say */

const PAGE_ROWS = 50;

/** @param {string} name */
export const pathOf = (name) => `/connectors/${segment(name)}`;

/**
 * Parses JSON so that `JSON.stringify` writes each number as it came. A browser without `JSON.rawJSON` rounds them.
 * @param {string} json
 * @returns {Outcome}
 */
function withAllDigits(json) {
  const { parse, rawJSON } = /** @type {any} */ (JSON);
  /** @type {(key: string, value: unknown, context: { source: string }) => unknown} */
  const keep = (_key, value, context) => (typeof value === "number" && rawJSON ? rawJSON(context.source) : value);
  return parse(json, keep);
}

/** @param {Outcome} outcome */
function drawOutcome({ connected, remarks, output, dead_letter: reason }) {
  return [
    notice("idle", connected ? "The definition and the connection are good. " : "The definition is good. ", remarks.join(" ")),
    reason !== null && notice("warn", `This message would become a dead letter: ${reason}`),
    output && h("p", {}, output.length ? "For this message, the target would get:" : "The target would get nothing for this message."),
    output?.length ? h("pre", { class: "payload", tabindex: "0" }, output.map((item) => JSON.stringify(item, null, 2)).join("\n")) : null,
  ];
}

/**
 * The fields of a sample message, the buttons that test, and their result. Only an outbound connector takes a sample.
 * @param {() => object} request Names the connector, or has its definition.
 */
export function trial(request) {
  const topic = text("sample_topic", "", { placeholder: "sensors/7/air" });
  const payload = h("textarea", { name: "sample_payload", rows: 2, placeholder: '{"celsius": 21.5}', spellcheck: "false" });
  const result = h("div", { class: "result", "aria-live": "polite" });
  let turns = 0;
  const run = async (/** @type {object} */ more) => {
    const turn = ++turns;
    show(result, notice("idle", "Testing…"));
    const asking = async () => drawOutcome(withAllDigits((await ask("/connector-test", { method: "POST", body: { ...request(), ...more } })).text));
    const content = await asking().catch(failure);
    if (turn !== turns) return;
    show(result, content);
    result.scrollIntoView({ block: "nearest" });
  };
  const dryRun = button("Dry run", () => run({ connect: false, message: { topic: topic.value, payload: payload.value } }), { "data-action": "dry-run" });
  const buttons = h("div", { class: "row-actions" }, button("Test the connection", () => run({}), { "data-action": "connect" }), dryRun);
  const fields = h("div", { class: "stack" }, field("Topic of a sample message", topic), field("Its payload", payload));
  const setOutbound = (/** @type {boolean} */ isOutbound) => { fields.hidden = dryRun.hidden = !isOutbound; };
  return { element: h("div", { class: "stack" }, fields, buttons, result), setOutbound };
}

/** @param {Connector} connector */
export function openTest({ name, definition }) {
  const { element, setOutbound } = trial(() => ({ name }));
  setOutbound(definition.direction === "out");
  dialog(`Test the connector ${name}`, element);
}

/**
 * @param {Connector} connector
 * @param {Say} say
 */
export function askToRewind({ name }, say) {
  const place = text("to", "", { required: true, placeholder: "-2h, 2026-12-24 18:00:00, earliest" });
  const form = h("form", { class: "stack" }, field("The next message to send: a time, a time ago, or a number", place));
  confirm({
    title: `Rewind the connector ${name}?`,
    content: [form, notice("warn", "The target gets all messages from there on, also those that it has already. Earlier unsent ones are skipped.")],
    verb: "Rewind",
    form,
    act: () => ask(`${pathOf(name)}/rewind`, { method: "POST", body: { to: withZone(place.value) } }),
    done: ({ body }) => say(`The connector was rewound. ${body.remarks.join(" ")}`),
  });
}

/**
 * @param {Connector} connector
 * @param {() => void} done
 */
export function askToRemove({ name, lag, dead_letters: letters, definition }, done) {
  const hasOwnStream = definition.direction === "out" && !definition.stream;
  const unsent = hasOwnStream ? lag : 0;
  const recount = async () => {
    const { body } = await ask(pathOf(name));
    return (hasOwnStream ? body.lag : 0) + body.dead_letters;
  };
  const losses = [unsent ? plural(unsent, "unsent message") : "", letters ? plural(letters, "dead letter") : ""].filter(Boolean);
  confirm({
    title: `Remove the connector ${name}?`,
    content: [losses.length > 0 && notice("warn", `All nodes delete ${listed(losses)}. This cannot be undone.`), h("p", {}, "The target keeps its data.")],
    verb: "Remove the connector",
    check: unlessMore(unsent + letters, "message", recount),
    act: () => ask(pathOf(name), { method: "DELETE" }),
    done,
  });
}

/** @param {Letter} letter */
const octetsOf = ({ payload, encoding }) => (encoding === "base64" ? decode(payload) : new TextEncoder().encode(payload));

/** @type {import("./table.js").Column<Letter>[]} */
const COLUMNS = [
  { title: "Number", kind: "number", phone: "side", cell: (row) => String(row.number) },
  { title: "Refused", kind: "fixed", phone: "bare", cell: (row) => time(row.failed_at) },
  { title: "Topic", phone: "lead", cell: (row) => button(row.topic || "(no topic)", () => showPayload(row.topic, octetsOf(row)), { class: "link" }) },
  { title: "Payload", phone: "bare", cell: (row) => preview(octetsOf(row)) },
  { title: "Reason", phone: "bare", isProse: true, cell: (row) => row.reason },
];

/**
 * The list of dead letters with its buttons. `notice` takes the connector's newest figures.
 * @param {string} name
 * @param {Say} say
 */
export function deadLetterSection(name, say) {
  const path = `${pathOf(name)}/dead-letters`;
  let [waiting, end, seen] = [0, 0, ""];
  /** @type {(verb: string, content: import("./dom.js").Child, act: () => Promise<import("./api.js").Answer>, done: string, isHarmless: boolean) => void} */
  const askFor = (verb, content, act, done, isHarmless) => confirm({
    title: `${verb} ${plural(waiting, "dead letter")}?`, content, verb, act, isHarmless, done: ({ body }) => say(`${done} ${plural(body.count, "dead letter")}.`),
  });
  const resend = () => askFor("Resend", "This includes those that have come since. One that fails again becomes a new dead letter.", () => ask(`${path}/resend`, { method: "POST" }), "The connector resends", true);
  const discard = () => {
    const shown = path + query({ before: end });
    askFor("Discard", notice("warn", "This cannot be undone. Later dead letters stay."), () => ask(shown, { method: "DELETE" }), "All nodes have deleted", false);
  };
  const list = new List({
    label: "Dead letters",
    read: async (_, from) => {
      const { body } = await ask(path + query({ from, limit: PAGE_ROWS }));
      return { rows: body.items, next: body.at_end ? null : body.next, total: null, unreachable: [] };
    },
    draw: ({ rows }) => [
      h("div", { class: "legend" }, button("Resend all…", resend, { "data-action": "resend" }), button("Discard all…", discard, { class: "danger", "data-action": "discard" })),
      table({ label: "Dead letters", columns: COLUMNS, rows, attributes: (row) => ({ "data-letter": String(row.number) }) }),
    ],
    empty: () => h("p", {}, "This connector has no dead letters."),
  });
  const noticeFigures = (/** @type {Connector} */ connector) => {
    // New letters come behind a full first page, so they need not disturb its reader.
    const page = `${connector.dead_letters_total - connector.dead_letters}+${Math.min(connector.dead_letters, PAGE_ROWS + 1)}`;
    if (page !== seen) list.search({});
    [waiting, end, seen] = [connector.dead_letters, connector.next_dead_letter, page];
  };
  return { element: list.element, notice: noticeFigures };
}
