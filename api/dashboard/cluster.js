// @ts-check
// The first view: current totals, and the state of each node.

import { adminButton, badge, h, heading, notice, show, update } from "./dom.js";
import { query } from "./api.js";
import { Chart } from "./chart.js";
import { askToDrain, askToUndrain, progressOf } from "./drain.js";
import { followFlows, stallNotice } from "./flows.js";
import { bytes, count, microseconds, milliseconds, short, uptime } from "./format.js";
import { followLatencies } from "./latencies.js";
import { follow, KEPT_MS, lacksQuorum } from "./live.js";
import { lastLossAt, LOSSES_PAGE, lossNotice } from "./losses.js";
import { askToJoin, askToRemove } from "./members.js";
import { map } from "./map.js";
import { addressOf, nodeLink, roleOf, stateOf } from "./nodes.js";
import { newest, SERIES } from "./samples.js";
import { table } from "./table.js";
import { span, time } from "./time.js";
import { followIncidents } from "./timeline.js";

/** @typedef {import("./live.js").Live} Live */
/** @typedef {import("./live.js").LiveNode} LiveNode */
/** @typedef {import("./table.js").Column<LiveNode>} NodeColumn */

const NARROW = matchMedia("(max-width: 699px)");
/** The series that have a chart here. */
const CHARTED = ["in", "out", "dropped"];
/** The shortest time that the charts show, and the longest that a line bridges. */
const [SHORTEST_MS, GAP_MS] = [60_000, 15_000];

/** @param {Element} view */
export function open(view) {
  const tiles = h("dl", { class: "tiles", "aria-label": "Sums" });
  const lost = h("div", {});
  const said = h("div", { class: "said", "aria-live": "polite" });
  const say = (/** @type {string} */ text) => show(said, notice("idle", text));
  const [past, flows, nodes, latency, machines, links] = ["History", "Flows", "Nodes", "Latency", "Machines", "Links"].map((label) => h("section", { "aria-label": label }));
  const drawing = h("section", { class: "panel", "aria-label": "Map" });
  const charts = SERIES.filter(({ key }) => CHARTED.includes(key)).map((series) => new Chart(series));
  const join = adminButton("Add a node…", () => askToJoin(say), { "data-action": "join" });
  show(view, heading("Cluster", "All nodes, asked every two seconds.", join), lost, past, tiles, h("div", { class: "charts" }, charts.map((chart) => chart.element)),
    nodes, said, flows, latency, drawing, machines, links);
  followIncidents(past);
  followLatencies(latency);
  /** @type {Live | null} */
  let latest = null;
  const draw = (/** @type {Live} */ live) => {
    latest = live;
    if (!live.nodes.length) return;
    update(tiles, sums(live));
    update(lost, stallNotice(live), lossNotice(live.nodes));
    for (const chart of charts) drawChart(chart, live);
    update(nodes, h("h2", {}, "Nodes"), nodeTable(live, say));
    drawing.hidden = live.nodes.length < 2;
    update(drawing, drawing.hidden ? null : [map(live, NARROW.matches), legend(live)]);
    update(machines, h("h2", {}, "Machines and logs"), machineTable(live));
    update(links, linkTable(live));
  };
  const redraw = () => { if (latest) draw(latest); };
  NARROW.addEventListener("change", redraw);
  const [leave, leaveFlows] = [follow(draw), followFlows(flows)];
  return () => { leave(); leaveFlows(); charts.forEach((chart) => chart.close()); NARROW.removeEventListener("change", redraw); };
}

/**
 * @param {Chart} chart
 * @param {Live} live
 */
function drawChart(chart, live) {
  const { samples, nodes, isLost } = live;
  const spanMs = Math.min(KEPT_MS, Math.max(SHORTEST_MS, Date.now() - (samples[0]?.at ?? 0)));
  chart.element.classList.toggle("lost", chart.series.key === "dropped" && lastLossAt(live) !== undefined);
  chart.update({ samples, lines: ["sum"], nodes: nodes.length, spanMs, gapMs: GAP_MS }, isLost ? {} : newest(samples));
}

/**
 * Red while messages are lost against everybody's will, and tinted for some minutes afterwards.
 * @param {Live} live
 * @param {import("./samples.js").Values} now
 */
function lossTile(live, now) {
  const at = lastLossAt(live);
  const title = h("dt", {}, h("a", { href: LOSSES_PAGE }, "Messages lost"));
  if (at === undefined || now.dropped) return h("div", { class: now.dropped ? "losing" : null }, title, h("dd", {}, short(now.dropped), h("small", {}, "/s")));
  return h("div", { class: "lost" }, title, h("dd", {}, span(Date.now() - at), h("small", {}, " ago")));
}

/** @param {Live} live */
function legend({ isLost, leader, term }) {
  const led = isLost ? "It is unknown which node leads." : leader ? `Node ${leader} leads in term ${term}.` : "No node leads.";
  return h("p", { class: "caption" }, led, " A line is the link between two nodes, with the slower round trip.");
}

/** @param {Live} live */
function sums(live) {
  const { nodes, samples, isLost } = live;
  const now = isLost ? {} : newest(samples);
  // The queues of clean sessions on unreachable nodes are unknown.
  const atLeast = nodes.some((node) => node.error) ? "≥ " : "";
  const total = (/** @type {string} */ key) => live.totals?.[key] ?? null;
  const tile = (/** @type {string} */ title, /** @type {string} */ value, /** @type {string} */ unit = "", /** @type {string} */ href = "") => h("div", { class: !unit && lacksQuorum() && "old" },
    h("dt", {}, href ? h("a", { href }, title) : title), h("dd", {}, value, unit && h("small", {}, unit)));
  // Every node has the replicated queues of all sessions.
  const queued = atLeast && live.queued !== null ? Math.max(live.queued, total("message_queues.count") ?? 0) : total("message_queues.count");
  return [
    tile("Messages in", short(now.in), "/s", "#/rates"),
    tile("Messages out", short(now.out), "/s", "#/rates"),
    lossTile(live, now),
    tile("Queued", atLeast + count(queued), "", `#/clients${query({ _sort: "-mqueue_len" })}`),
    tile("Connections", count(total("connections.count")), "", `#/clients${query({ connected: true })}`),
    tile("Sessions", count(total("sessions.count")), "", "#/clients"),
    tile("Subscriptions", count(total("subscriptions.count")), "", "#/subscriptions"),
    tile("Retained", count(total("retained.count")), "", "#/retained"),
  ];
}

/**
 * @param {Live} live
 * @param {(text: string) => void} say
 */
function nodeTable(live, say) {
  const { nodes } = live;
  /** @type {NodeColumn[]} */
  const columns = [
    { title: "Node", kind: "fixed", phone: "lead", cell: (node) => nodeLink(node.id) },
    { title: "State", kind: "fixed", phone: "side", cell: (node) => badge(stateOf(node, live).kind, stateOf(node, live).word) },
    { title: "Since", kind: "fixed", cell: (node) => time(node.since) },
    { title: "Role", kind: "fixed", cell: (node) => roleOf(node, live) || "–" },
    { title: "Connections", kind: "number", cell: whenKnown("machine", (row) => count(row.connections)) },
    { title: "Memory", kind: "fixed", cell: whenKnown("machine", (row) => (row.node_memory_budget ? `${bytes(row.node_memory_used)} of ${bytes(row.node_memory_budget)}` : "–")) },
    { title: "Address", phone: "hidden", only: "widest", cell: addressOf },
    { title: "Uptime", kind: "fixed", only: "widest", cell: whenKnown("machine", (row) => uptime(row.uptime_seconds)) },
    { title: "Version", kind: "fixed", phone: "hidden", only: "wide", cell: whenKnown("machine", (row) => row.version.replace(/^raftmq\//, "")) },
    { title: "Actions", kind: "fixed", phone: "bare", cell: (node) => actionsOf(node, live, say) },
  ];
  const attributes = (/** @type {LiveNode} */ node) => ({ "data-node": node.id, "data-state": stateOf(node, live).id });
  return table({ label: "Nodes", columns: nodes.length > 1 ? columns : columns.slice(0, -1), rows: nodes, attributes });
}

/**
 * A serving node can be drained, and a dead one removed. A draining one shows its progress.
 * @param {LiveNode} node
 * @param {Live} live
 * @param {(text: string) => void} say
 */
function actionsOf(node, live, say) {
  // Without a majority, no change can be committed.
  if (live.isLost || !live.service || lacksQuorum()) return "–";
  if (node.error) return adminButton("Remove…", () => askToRemove(node.id, say), { "data-action": "remove" });
  if (!node.member?.drain) return adminButton("Drain…", () => askToDrain(node.id, say), { "data-action": "drain" });
  return h("div", { class: "row-actions" }, h("span", {}, progressOf(node.member.drain)), adminButton("Stop draining…", () => askToUndrain(node.id, say), { "data-action": "undrain" }));
}

/** @param {Live} live */
function machineTable({ nodes }) {
  /** @type {NodeColumn[]} */
  const columns = [
    { title: "Node", kind: "fixed", phone: "lead", cell: (node) => h("strong", {}, `Node ${node.id}`) },
    { title: "Load (1, 5, 15 min)", kind: "fixed", phone: "side", cell: whenKnown("machine", (row) => [row.load1, row.load5, row.load15].map((load) => load.toFixed(2)).join("  ")) },
    { title: "Machine memory", kind: "fixed", cell: whenKnown("machine", (row) => `${bytes(row.memory_used)} of ${bytes(row.memory_total)}`) },
    { title: "Disk free", kind: "fixed", cell: whenKnown("machine", (row) => `${bytes(row.disk_free)} of ${bytes(row.disk_total)}`) },
    { title: "Queues", kind: "fixed", phone: "hidden", only: "widest", cell: whenKnown("member", (row) => `${bytes(row.queues?.bytes)} of ${bytes(row.queues?.max_bytes)}`) },
    { title: "Raft log", kind: "number", phone: "hidden", only: "wide", cell: whenKnown("member", (row) => bytes(row.disk?.log)) },
    { title: "Applied", kind: "number", phone: "hidden", cell: whenKnown("member", (row) => count(row.applied_index)) },
    { title: "Behind", kind: "number", phone: "hidden", cell: whenKnown("member", (row) => count(row.lag)) },
    { title: "Disk flush", kind: "number", phone: "hidden", only: "wide", cell: whenKnown("member", (row) => (row.flush?.count ? microseconds(row.flush.average_us) : "–")) },
    { title: "Last contact", kind: "fixed", phone: "hidden", only: "wide", cell: whenKnown("member", (row) => (Number.isFinite(row.last_contact_ms) ? `${milliseconds(row.last_contact_ms)} ago` : "–")) },
  ];
  return table({ label: "Machines and logs", columns, rows: nodes.filter((node) => node.machine && !node.error) });
}

/**
 * A cell of a node that answers; otherwise a dash.
 * @param {"machine" | "member"} part
 * @param {(row: any) => string} read
 * @returns {(node: LiveNode) => string}
 */
function whenKnown(part, read) {
  return (node) => (node[part] && !node.error ? read(node[part]) : "–");
}

/**
 * The links, as the sending nodes see them. A link that is down has no round trip, only an old one.
 * @param {Live} live
 */
function linkTable({ isLost, nodes }) {
  const links = nodes.flatMap((node) => (node.error ? [] : node.member?.links ?? []).map((/** @type {any} */ link) => ({ from: node.id, ...link })));
  if (!links.length) return null;
  /** @type {import("./table.js").Column<any>[]} */
  const columns = [
    { title: "Link", kind: "fixed", phone: "lead", cell: (link) => h("strong", {}, `${link.from} → ${link.peer}`) },
    { title: "State", kind: "fixed", phone: "side", cell: (link) => (isLost ? badge("idle", "Unknown") : badge(link.up ? "ok" : "bad", link.up ? "Up" : "Down")) },
    { title: "Round trip", kind: "number", cell: (link) => (link.up ? microseconds(link.round_trip_us) : "–") },
    { title: "Queued", kind: "number", cell: (link) => bytes(link.queued_bytes) },
    { title: "In flight", kind: "number", phone: "hidden", cell: (link) => bytes(link.in_flight_bytes) },
    { title: "Window", kind: "number", phone: "hidden", only: "wide", cell: (link) => bytes(link.window_bytes) },
    { title: "Lost messages", kind: "number", cell: (link) => count(link.dropped) },
  ];
  return [h("h2", {}, "Links"), table({ label: "Links", columns, rows: links })];
}
