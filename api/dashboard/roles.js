// @ts-check
// Roles: access rules and limits for users and groups.

import { badge, h } from "./dom.js";
import { query } from "./api.js";
import { askToRemove, named, openList, showDetails } from "./accounts.js";
import { checkbox, edit, exactText, folded, number, rowsOf, text, textFields } from "./editor.js";
import { bytes, count, exact, plural } from "./format.js";
import { field, select, valuesOf } from "./search.js";
import { table } from "./table.js";
import { textOf } from "./typed.js";

/** @typedef {{ action: string, topic: string, allow: boolean, priority: number }} Rule */
/** @typedef {Record<"connections" | "messages_per_second" | "queue_bytes" | "retained_bytes" | "subscriptions" | "offline_sessions" | "delayed_messages" | "stream_groups", number | null> & { topic_prefix: string | null, client_id_prefix?: string | null, adds_no_groups: boolean | null, publishes_over_http?: boolean | null }} Limits */
/** @typedef {import("./accounts.js").Named & { rules: Rule[], limits: Limits, allow_wildcards: boolean, narrow_subscriptions?: boolean }} Role */
/** @typedef {import("./accounts.js").Say} Say */

/** @type {[string, string][]} */
const ACTIONS = [
  ["publish", "Publish"],
  ["subscribe", "Subscribe"],
  ["receive", "Receive"],
  ["unsubscribe", "Unsubscribe"],
  ["subscribe_literal", "Subscribe, literal"],
  ["unsubscribe_literal", "Unsubscribe, literal"],
];

/** @type {Rule} */
const BLANK_RULE = { action: "publish", topic: "", allow: true, priority: 0 };

/** Each is 1,024 times the one before. */
const UNITS = ["B", "KiB", "MiB", "GiB"];
const SIZE = ` *([0-9]{1,15}) *(${UNITS.join("|")})? *`;

/** @type {import("./table.js").Column<Role>[]} */
const COLUMNS = [
  { title: "Rules", kind: "number", cell: (role) => count(role.rules.length) },
  { title: "Limits", isProse: true, cell: limitsOf },
];

/** @type {import("./table.js").Column<Rule>[]} */
const RULE_COLUMNS = [
  { title: "Effect", kind: "fixed", phone: "side", cell: (rule) => (rule.allow ? badge("ok", "Allow") : badge("bad", "Deny")) },
  { title: "Action", kind: "fixed", phone: "bare", cell: (rule) => ACTIONS.find(([id]) => id === rule.action)?.[1] ?? rule.action },
  { title: "Topic filter", phone: "lead", isProse: true, cell: (rule) => h("code", {}, named(rule.topic)) },
  { title: "Priority", kind: "number", cell: (rule) => String(rule.priority) },
];

/**
 * @param {Element} view
 * @param {URLSearchParams} parameters
 */
export function open(view, parameters) {
  const sentence = "Access rules and limits. The first matching rule of a user's roles decides, and a change needs no reconnect.";
  return openList(view, parameters, { noun: "role", sentence, columns: COLUMNS, add: (say) => editRole({ rules: [BLANK_RULE] }, say), details });
}

/** @param {Role} role */
function limitsOf({ limits }) {
  const parts = [
    limits.connections && plural(limits.connections, "connection"),
    limits.messages_per_second && `${plural(limits.messages_per_second, "message")}/s`,
    limits.queue_bytes && `${bytes(limits.queue_bytes)} queued`,
    limits.retained_bytes && `${bytes(limits.retained_bytes)} retained`,
    limits.topic_prefix && `prefix ${exact(limits.topic_prefix)}`,
    limits.client_id_prefix && `client IDs ${exact(limits.client_id_prefix)}…`,
    limits.subscriptions && `${plural(limits.subscriptions, "subscription")} a session`,
    limits.offline_sessions && plural(limits.offline_sessions, "offline session"),
    limits.delayed_messages && plural(limits.delayed_messages, "delayed message"),
    limits.adds_no_groups ? "adds no groups" : limits.stream_groups && plural(limits.stream_groups, "group"),
    limits.publishes_over_http && "publishes over HTTP",
  ];
  return parts.filter(Boolean).join(", ") || "None";
}

/**
 * @param {Role} role
 * @param {Say} say
 */
function details(role, say) {
  const rules = role.rules.length ? table({ label: "Rules", columns: RULE_COLUMNS, rows: role.rules }) : h("p", { class: "caption" }, "This role has no rules.");
  showDetails("Role", role, {
    pairs: [
      ["Limits for each user", limitsOf(role)],
      role.allow_wildcards ? null : ["Wildcards", "Denied in subscriptions"],
      role.narrow_subscriptions === false ? ["Grants to receive", "Narrow no subscription"] : null,
      ["Users", h("a", { href: `#/users${query({ role: role.name })}` }, "Show those that have it directly")],
    ],
    more: h("div", { class: "view" }, rules),
    actions: [
      ["edit", "Edit…", () => editRole(role, say)],
      ["remove", "Remove…", () => askToRemove("role", role.name, "All users and groups lose its rules and limits at once, also the rules that deny.", say)],
    ],
  });
}

/** @param {Rule} rule */
function ruleRow(rule) {
  const effect = select("effect", String(rule.allow), [["true", "Allow"], ["false", "Deny"]]);
  const action = select("action", rule.action, ACTIONS);
  const [topic, priority] = [exactText("topic", rule.topic, { required: true, placeholder: "dev/%u/#" }), number("priority", rule.priority, { required: true })];
  return {
    cells: [field("Effect", effect), field("Action", action), field("Topic filter", topic), field("Priority", priority)],
    read: () => ({ action: action.value, topic: textOf(topic), allow: effect.value === "true", priority: Number(priority.value) }),
  };
}

/**
 * A field for a size, which it shows in the largest unit that is exact.
 * @param {string} name
 * @param {number | null | undefined} size
 */
function sizeField(name, size) {
  let [rest, unit] = [size ?? 0, 0];
  while (rest && rest % 1024 === 0 && unit < UNITS.length - 1) [rest, unit] = [rest / 1024, unit + 1];
  return text(name, rest ? `${rest} ${UNITS[unit]}` : "", { pattern: SIZE, placeholder: "No limit", title: "A whole number with B, KiB, MiB or GiB" });
}

/** @param {string} written */
function sizeOf(written) {
  const [, digits = "0", unit = "B"] = written.match(SIZE) ?? [];
  return Number(digits) * 1024 ** UNITS.indexOf(unit);
}

/** @param {Limits | undefined} limits */
function limitFields(limits) {
  const unlimited = { min: 0, max: 2 ** 32 - 1, placeholder: "No limit" };
  return [
    h("div", { class: "columns pairs" },
      field("Connections", number("connections", limits?.connections || null, unlimited)),
      field("Messages a second", number("messages_per_second", limits?.messages_per_second || null, unlimited)),
      field("Queued, as in 64 MiB", sizeField("queue_bytes", limits?.queue_bytes)),
      field("Retained, as in 1 MiB", sizeField("retained_bytes", limits?.retained_bytes)),
      field("Subscriptions a session", number("subscriptions", limits?.subscriptions || null, unlimited)),
      field("Offline sessions", number("offline_sessions", limits?.offline_sessions || null, unlimited)),
      field("Delayed messages", number("delayed_messages", limits?.delayed_messages || null, unlimited)),
      field("Groups of streams", number("stream_groups", limits?.stream_groups || null, unlimited))),
    checkbox("adds_no_groups", limits?.adds_no_groups ?? false, "Users only join the groups that a stream has"),
    field("Topic prefix, as in tenants/%u/. A change disconnects the role's clients.", exactText("topic_prefix", limits?.topic_prefix ?? "", { placeholder: "None" })),
    field("Required prefix of client IDs, as in %u-", exactText("client_id_prefix", limits?.client_id_prefix ?? "", { placeholder: "None" })),
  ];
}

/**
 * @param {Partial<Role>} role
 * @param {HTMLFormElement} form
 */
function draw(role, form) {
  const rules = rowsOf({ noun: "rule", items: role.rules ?? [], blank: BLANK_RULE, draw: ruleRow });
  const content = [
    rules.element,
    h("p", { class: "caption" }, "The levels %u and %c stand for user name and client identifier, except in literal rules. A higher priority comes first, and then the upper rule. ",
      "A new Deny for Subscribe also denies Receive."),
    folded("Limits for each user", limitFields(role.limits)),
    checkbox("publishes_over_http", role.limits?.publishes_over_http ?? false, "Users may also publish over HTTP, with their login"),
    folded("More settings", checkbox("allow_wildcards", role.allow_wildcards ?? true, "Subscriptions may have wildcards"),
      checkbox("narrow_subscriptions", role.narrow_subscriptions ?? true, "A grant to receive narrows the grants to subscribe that it overlaps"), textFields(role)),
  ];
  const read = () => {
    const values = valuesOf(form);
    const limits = {
      connections: Number(values.connections),
      messages_per_second: Number(values.messages_per_second),
      queue_bytes: sizeOf(values.queue_bytes),
      retained_bytes: sizeOf(values.retained_bytes),
      topic_prefix: values.topic_prefix,
      publishes_over_http: "publishes_over_http" in values,
      client_id_prefix: values.client_id_prefix,
      subscriptions: Number(values.subscriptions),
      offline_sessions: Number(values.offline_sessions),
      delayed_messages: Number(values.delayed_messages),
      stream_groups: Number(values.stream_groups),
      adds_no_groups: "adds_no_groups" in values,
    };
    return {
      rules: rules.read(),
      limits,
      narrow_subscriptions: "narrow_subscriptions" in values,
      allow_wildcards: "allow_wildcards" in values,
      text_name: values.text_name,
      text_description: values.text_description,
    };
  };
  return { content, read };
}

/**
 * Adds a denial to receive behind each new denial to subscribe. A wider subscription would otherwise get those messages.
 * @param {Rule[]} rules
 * @param {Rule[]} before
 */
function withDenialsToReceive(rules, before) {
  /** @type {(all: Rule[], action: string) => Set<string>} */
  const denied = (all, action) => new Set(all.filter((rule) => rule.action === action && !rule.allow).map((rule) => rule.topic));
  const lacking = denied(rules, "subscribe").difference(denied(before, "subscribe")).difference(denied(rules, "receive"));
  return rules.flatMap((rule) => {
    if (!lacking.has(rule.topic)) return [rule];
    if (rule.action === "subscribe") return [rule, { ...rule, action: "receive" }];
    return rule.action === "receive" ? [] : [rule];
  });
}

/**
 * @param {Partial<Role>} role
 * @param {Say} say
 */
function editRole(role, say) {
  /** @param {import("./saving.js").Save} save */
  const bodyOf = ({ edits, before }) => (edits.rules ? { ...edits, rules: withDenialsToReceive(edits.rules, before.rules) } : edits);
  edit("role", role, { draw, say, bodyOf });
}
