// @ts-check
// The status bar at the top of every view: whether the cluster serves, and the remedy if it does not.

import { badge, h, show } from "./dom.js";
import { nodeNames, plural, shortened } from "./format.js";
import { lastLossAt, LOSSES_PAGE } from "./losses.js";
import { pages, silentNodes, stateOf } from "./nodes.js";
import { span, time, timeOfDay } from "./time.js";

/** @typedef {import("./live.js").Live} Live */
/** @typedef {import("./dom.js").Child} Child */
/** @typedef {{ kind: "bad" | "warn", title: string, advice: Child[] }} Alarm */

/**
 * The most severe problem, or `null`.
 * @param {Live} live
 * @returns {Alarm | null}
 */
export function alarm(live) {
  if (live.isLost) return lost(live);
  const { service, nodes } = live;
  const silent = silentNodes(live);
  const starts = nodes.filter((node) => node.state === "unreachable" && node.since).map((node) => `Node ${node.id} has been down since ${time(node.since)}.`);
  const advice = [...starts, service?.remedy, toDoctor()];
  if (service && !service.available) return { kind: "bad", title: service.text, advice };
  if (silent.length) {
    const title = `${capital(nodeNames(silent))} ${silent.length === 1 ? "does" : "do"} not answer.${hasSpare(live) ? "" : " The next failure stops the service."}`;
    return { kind: "warn", title, advice };
  }
  const slow = nodes.find((node) => stateOf(node, live).id === "slow");
  if (slow) {
    const title = slow.state === "drained" ? `Node ${slow.id} was slow, and takes no clients until it is well.` : `Node ${slow.id} is slow, and keeps the other nodes waiting.`;
    return { kind: "warn", title, advice: [toDoctor()] };
  }
  const unready = nodes.filter((node) => node.member && ["not-ready", "down"].includes(stateOf(node, live).id));
  if (!unready.length) return hasSpare(live) ? stalled(live) : { kind: "warn", title: `The next failure stops the service.${nodes.some((node) => node.state === "drained") ? "" : " Add a node."}`, advice };
  const reasons = [...new Set(unready.map((node) => node.member.reason))].filter(Boolean).join("; ");
  const title = `${capital(nodeNames(unready.map((node) => node.id)))} ${unready.length === 1 ? "is" : "are"} not ready${reasons ? `: ${reasons}` : ""}.`;
  return { kind: "warn", title, advice: [toDoctor()] };
}

/**
 * @param {Live} live
 * @returns {Alarm | null}
 */
function stalled({ stalls }) {
  if (!stalls.length) return null;
  const others = stalls.length > 1 ? ` and ${plural(stalls.length - 1, "other consumer")}` : "";
  return { kind: "warn", title: `Messages wait for ${shortened(stalls[0].name)}${others}.`, advice: [toDoctor()] };
}

/**
 * Whether a node can fail without an outage. Also true for a single node, where no redundancy is expected.
 * @param {Live} live
 */
const hasSpare = ({ service }) => !service || service.members === 1 || service.survives_failure !== false;

/** @param {Live} live */
function lost({ answeredAt, refusal }) {
  if (refusal) {
    const age = answeredAt && `Everything on this page is from ${timeOfDay(answeredAt)} or earlier.`;
    return { kind: /** @type {const} */ ("bad"), title: `${location.host} runs, and answers: ${refusal}`, advice: [age] };
  }
  const since = answeredAt ? ` since ${timeOfDay(answeredAt)}. Everything on this page is from that time or earlier.` : ".";
  const others = [...pages.urls].filter(([id]) => id !== pages.own);
  const links = others.map(([id, url]) => [" ", h("a", { href: url }, `Node ${id}`)]);
  const advice = others.length ? ["Open the page of another node:", links] : ["Check whether that node or load balancer runs, and the network to it."];
  return { kind: /** @type {const} */ ("bad"), title: `${location.host} has not answered${since}`, advice };
}

/** @param {string} text */
const capital = (text) => text.charAt(0).toUpperCase() + text.slice(1);

const toDoctor = () => h("a", { href: "#/doctor" }, "Ask the doctor");

/**
 * Draws the bar. It is replaced only when its text changes, so that screen readers read it once.
 * @param {Element} place
 * @param {Live} live
 */
export function drawAlarm(place, live) {
  const found = alarm(live);
  const content = found && h("div", { class: `alarm ${found.kind}`, role: found.kind === "bad" ? "alert" : "status" },
    h("strong", {}, badge(found.kind, found.title)), " ", h("span", { class: "advice" }, found.advice.flatMap((part) => [part, " "])));
  if ((place.firstElementChild?.textContent ?? "") !== (content?.textContent ?? "")) show(place, content);
}

/** The header reports a loss for this long. */
const LOSING_MS = 60_000;

/**
 * The short status in the header.
 * @param {Live} live
 */
export function pulse(live) {
  const { answeredAt, isLost, refusal, problem, service, stalls } = live;
  if (refusal) return badge("bad", "The node refuses this page");
  if (isLost) return badge("bad", `No connection${answeredAt ? ` for ${span(Date.now() - answeredAt)}` : ""}`);
  if (!service) return problem ? badge("warn", problem) : "Connecting…";
  if (!service.available) return badge("bad", "Out of service");
  const serving = service.taking_clients;
  const text = service.members === 1 ? "In service" : `${serving} of ${service.members} nodes in service`;
  const isLosing = Date.now() - (lastLossAt(live) ?? 0) < LOSING_MS;
  return [badge(serving < service.members || isLosing || stalls.length ? "warn" : "ok", text), isLosing && h("a", { href: LOSSES_PAGE }, badge("bad", "Losing messages"))];
}
