// @ts-check
// The first view: current totals, rates, and the state of each node. It fits one screen; the details are in machines.js.

import { adminButton, badge, button, h, heading, notice, show, update } from "./dom.js";
import { query } from "./api.js";
import { Chart } from "./chart.js";
import { askToDrain, askToUndrain, progressOf } from "./drain.js";
import { followFlows, stallNotice } from "./flows.js";
import { bytes, count, short, uptime } from "./format.js";
import { follow, KEPT_MS, lacksQuorum } from "./live.js";
import { lastLossAt, LOSSES_PAGE, lossNotice } from "./losses.js";
import { askToJoin } from "./members.js";
import { showNextSteps } from "./next_steps.js";
import { addressOf, nodeLink, roleOf, stateOf, whenKnown } from "./nodes.js";
import { newest, SERIES } from "./samples.js";
import { table } from "./table.js";
import { span, time, timeOfDay } from "./time.js";
import { followIncidents } from "./timeline.js";

/** @typedef {import("./live.js").Live} Live */
/** @typedef {import("./live.js").LiveNode} LiveNode */
/** @typedef {import("./table.js").Column<LiveNode>} NodeColumn */

/** The series that have a chart here. */
const CHARTED = ["in", "out", "dropped"];
/** The shortest time that the charts show, and the longest that a line bridges. */
const [SHORTEST_MS, GAP_MS] = [60_000, 15_000];
/** The height of a chart in pixels, so that the page fits a window of 1280 × 720 while a node is down. */
const CHART_HEIGHT = 96;

/** @param {Element} view */
export function open(view) {
  const tiles = h("dl", { class: "tiles", "aria-label": "Sums" });
  const lost = h("div", {});
  const said = h("div", { class: "said", "aria-live": "polite" });
  const say = (/** @type {string} */ text) => show(said, notice("idle", `${timeOfDay(Date.now())}: ${text}`));
  const [past, flows, nodes] = ["History", "Flows", "Nodes"].map((label) => h("section", { "aria-label": label }));
  const charts = SERIES.filter(({ key }) => CHARTED.includes(key)).map((series) => new Chart(series, CHART_HEIGHT));
  const join = adminButton("Add a node…", () => askToJoin(say), { "data-action": "join" });
  show(view, heading("Cluster", null, join), lost, past, tiles, h("div", { class: "charts" }, charts.map((chart) => chart.element)), nodes, said,
    h("div", { class: "further" }, flows, h("a", { href: "#/nodes" }, "Latency, machines and links")));
  followIncidents(past);
  const leave = follow((live) => {
    if (!live.nodes.length) return;
    update(tiles, sums(live));
    update(lost, stallNotice(live), lossNotice(live.nodes));
    for (const chart of charts) drawChart(chart, live);
    update(nodes, nodeTable(live, say));
  });
  const leaveFlows = followFlows(flows);
  return () => { leave(); leaveFlows(); charts.forEach((chart) => chart.close()); };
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
 * A serving node can be drained, and a dead one brought back. A draining one shows its progress.
 * @param {LiveNode} node
 * @param {Live} live
 * @param {(text: string) => void} say
 */
function actionsOf(node, live, say) {
  if (live.isLost || !live.service) return "–";
  if (node.error) return button("Bring back…", () => showNextSteps(node.id, say), { "data-action": "next-steps", class: "primary" });
  // Without a majority, no change can be committed.
  if (lacksQuorum()) return "–";
  if (!node.member?.drain) return adminButton("Drain…", () => askToDrain(node.id, say), { "data-action": "drain" });
  return h("div", { class: "row-actions" }, h("span", {}, progressOf(node.member.drain)), adminButton("Stop draining…", () => askToUndrain(node.id, say), { "data-action": "undrain" }));
}
