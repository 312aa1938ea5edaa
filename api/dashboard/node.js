// @ts-check
// The page of one node. All of it comes through the API of any node, so it works behind a load balancer.

import { badge, facts, h, heading, notice, show, update, written } from "./dom.js";
import { bytes, count, uptime } from "./format.js";
import { followLatencies } from "./latencies.js";
import { follow } from "./live.js";
import { linkTable, machineTable } from "./machines.js";
import { followSteps } from "./next_steps.js";
import { addressOf, roleOf, stateOf } from "./nodes.js";
import { keepFresh } from "./polled.js";
import { table } from "./table.js";
import { time } from "./time.js";
import { followNodeHistory } from "./timeline.js";

/** @typedef {import("./live.js").Live} Live */
/** @typedef {import("./live.js").LiveNode} LiveNode */
/** @typedef {import("./table.js").Column<any>[]} Columns */
/** @typedef {[string, import("./dom.js").Child] | null} Fact */

/** @type {Columns} */
const MEMORY = [
  { title: "Part", phone: "lead", cell: (row) => row.part },
  { title: "Used", kind: "number", cell: (row) => bytes(row.used_bytes) },
  { title: "Limit", kind: "number", cell: (row) => bytes(row.limit_bytes) },
  { title: "Times limited", kind: "number", cell: (row) => count(row.limited) },
];

/** @type {Columns} */
const CERTIFICATES = [
  { title: "Used by", phone: "lead", cell: (row) => row.owner },
  { title: "Subject", cell: (row) => row.subject },
  { title: "File", cell: (row) => h("code", {}, row.file) },
  { title: "Valid until", kind: "fixed", cell: (row) => (row.not_after_ms < Date.now() ? badge("bad", time(row.not_after_ms)) : time(row.not_after_ms)) },
];

/** @type {Columns} */
const LISTENERS = [
  { title: "Name", phone: "lead", cell: (row) => row.name },
  { title: "Transport", kind: "fixed", phone: "side", cell: (row) => row.transport },
  { title: "Address", cell: (row) => h("code", {}, row.address) },
];

/** @type {Columns} */
const SETTINGS = [
  { title: "Setting", phone: "lead", cell: (row) => h("code", {}, row.key) },
  { title: "Value", phone: "bare", isProse: true, cell: (row) => h("code", {}, written(row.value)) },
  { title: "Set by", cell: (row) => row.origin ?? "–" },
];

/**
 * @param {Element} view
 * @param {URLSearchParams} parameters
 */
export function open(view, parameters) {
  const id = Number(parameters.get("id"));
  if (!Number.isSafeInteger(id) || id < 1) {
    show(view, heading("Node", h("a", { href: "#/nodes" }, "All nodes")), notice("warn", "The cluster has no such node."));
    return null;
  }
  const [state, past, latency, memory, certificates, settings] = ["State", "History", "Latency", "Memory", "Certificates", "Listeners and settings"].map((label) => h("section", { "aria-label": label }));
  const [steps, machine] = ["Next steps", "Machine and links"].map((label) => h("section", { "aria-label": label }));
  const said = h("div", { class: "said", "aria-live": "polite" });
  const defaults = h("div", {});
  const folded = h("details", { class: "folded", hidden: true }, h("summary", {}, "Settings with their default values"), defaults);
  show(view, heading(`Node ${id}`, h("a", { href: "#/nodes" }, "All nodes")), state, steps, said, past, h("div", { class: "halves" }, latency, memory), machine, certificates, settings, folded);
  followNodeHistory(past, id);
  followLatencies(latency, id);
  keepFresh(settings, `/nodes/${id}/settings`, ({ body }) => {
    const all = /** @type {{ origin: string | null }[]} */ (body.settings);
    folded.hidden = false;
    update(defaults, table({ label: "Defaults", columns: SETTINGS.slice(0, -1), rows: all.filter((row) => !row.origin) }));
    return [titled("Listeners", LISTENERS, body.listeners), titled("Settings at the start", SETTINGS, all.filter((row) => row.origin))];
  });
  const say = (/** @type {string} */ text) => show(said, notice("idle", text));
  const leaveSteps = followSteps(id, say, (list) => show(steps, list && [h("h2", {}, "Next steps"), h("div", { class: "panel" }, list)]));
  const leave = follow((live) => {
    if (!live.nodes.length) return;
    const node = live.nodes.find((one) => one.id === id);
    update(state, node ? summary(node, live) : notice("warn", "The cluster has no such node."));
    update(machine, node && [machineTable([node]), linkTable([node], live)]);
    update(memory, titled("Memory budget", MEMORY, node?.member?.memory?.parts));
    update(certificates, titled("Certificates", CERTIFICATES, node?.member?.certificates));
  });
  return () => { leave(); leaveSteps(); };
}

/**
 * @param {string} label
 * @param {Columns} columns
 * @param {object[]} rows
 */
const titled = (label, columns, rows = []) => rows.length > 0 && [h("h2", {}, label), table({ label, columns, rows })];

/**
 * @param {LiveNode} node
 * @param {Live} live
 */
function summary(node, live) {
  const { kind, word } = stateOf(node, live);
  const reason = node.error ?? node.member?.reason;
  const list = facts([
    ["State", badge(kind, word)],
    ["Since", time(node.since)],
    reason ? ["Reason", reason] : null,
    ["Address", addressOf(node)],
    ...(node.member && node.machine ? figures(node, live) : []),
  ]);
  list.classList.add("paired");
  return h("div", { class: "panel" }, list);
}

/**
 * @param {LiveNode} node
 * @param {Live} live
 * @returns {Fact[]}
 */
function figures(node, live) {
  const { member, machine } = node;
  return [
    ["Role", roleOf(node, live) || "–"],
    ["Safe to stop", member.can_be_spared ? "Yes" : "No"],
    ["Connections", count(machine.connections)],
    ["Version", member.version],
    ["Uptime", uptime(machine.uptime_seconds)],
    ["Memory", `${bytes(machine.node_memory_used)} of ${bytes(machine.node_memory_budget)}`],
    ["Disk", `${bytes(member.disk.free)} free of ${bytes(member.disk.total)}; the Raft log has ${bytes(member.disk.log)}`],
  ];
}
