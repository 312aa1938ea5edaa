// @ts-check
// Problems of the cluster with evidence and remedy, the worst first.

import { badge, button, facts, failure, h, heading, missing, show } from "./dom.js";
import { examine, followFindings, SEVERITIES } from "./findings.js";
import { live } from "./live.js";
import { clientLink } from "./losses.js";
import { nodeLink } from "./nodes.js";
import { span, time, timeOfDay, zone } from "./time.js";

const ORDER = Object.keys(SEVERITIES);
const EVERY_MS = 10_000;

/** @param {Element} view */
export function open(view) {
  const list = h("section", { "aria-label": "Findings", "aria-live": "polite" });
  let last = "";
  const load = async () => {
    again.disabled = true;
    const began = Date.now();
    const work = () => {
      const silent = live.nodes.some((node) => node.error) ? " Nodes that do not answer take up to 5 s." : "";
      show(status, `Examining all nodes, ${span(Date.now() - began)}…${silent}`);
    };
    work();
    const timer = setInterval(work, 1_000);
    await examine().catch(showFailure);
    clearInterval(timer);
    again.disabled = false;
  };
  const showDiagnosis = (/** @type {import("./findings.js").Diagnosis} */ diagnosis) => {
    const drawn = JSON.stringify([diagnosis.findings, diagnosis.unreachable, live.service?.text]);
    // The evidence that the reader has opened stays open.
    const opened = new Set([...list.querySelectorAll("details[open]")].map((details) => details.getAttribute("data-of")));
    if (drawn !== last) show(list, draw(diagnosis));
    for (const details of list.querySelectorAll("details")) details.open = opened.has(details.getAttribute("data-of"));
    last = drawn;
    show(status, `As of ${timeOfDay(diagnosis.at)} (${zone()}).`);
  };
  const showFailure = (/** @type {Error} */ error) => {
    last = "";
    show(list, failure(error));
    show(status);
  };
  const again = button("Examine again", load);
  const status = h("p", { class: "foot", role: "status" });
  show(view, heading("Doctor", ["What is wrong with the cluster, or soon will be. Past findings are in the ", h("a", { href: "#/history" }, "history"), "."], again), status, list);
  const leave = followFindings(showDiagnosis);
  const rounds = setInterval(() => document.hidden || examine().catch(showFailure), EVERY_MS);
  load();
  return () => { leave(); clearInterval(rounds); };
}

/** @param {import("./findings.js").Diagnosis} diagnosis */
function draw({ findings, unreachable }) {
  const rank = (/** @type {string} */ severity) => (ORDER.includes(severity) ? ORDER.indexOf(severity) : ORDER.length);
  const found = [...findings].sort((a, b) => rank(a.severity) - rank(b.severity));
  const none = h("div", { class: "panel" }, badge("ok", "Nothing is wrong."), h("p", {}, live.service?.text));
  return [found.length ? null : missing(unreachable, "The doctor cannot examine it."), found.length ? h("ul", { class: "findings" }, found.map(finding)) : none];
}

/** @param {import("./findings.js").Finding} finding */
function finding({ severity, code, node_id: node, message, evidence, fix, since_ms: since }) {
  const [kind, word] = SEVERITIES[severity] ?? ["idle", severity];
  const shown = Object.entries(evidence ?? {});
  return h("li", { class: `finding ${kind}`, "data-severity": severity },
    h("div", { class: "finding-head" }, badge(kind, word), node ? nodeLink(node) : null, since ? h("span", {}, `since ${time(since)}`) : null, h("code", { class: "muted" }, code)),
    h("p", { class: "message" }, message),
    fix ? h("p", { class: "fix" }, h("strong", {}, "What to do: "), fix) : null,
    evidence?.client_id ? h("p", {}, clientLink(evidence.client_id)) : null,
    shown.length ? h("details", { "data-of": `${code} ${node}` }, h("summary", {}, "Evidence"), facts(shown.map(([name, value]) => [name.replaceAll("_", " "), text(value)]))) : null);
}

/**
 * A value of the evidence. Lists have one line for each entry.
 * @param {any} value
 * @returns {import("./dom.js").Child}
 */
function text(value) {
  if (Array.isArray(value)) return value.map((entry) => h("div", {}, text(entry)));
  if (value === null || typeof value !== "object") return String(value);
  const { node_id: node, value: told, ...rest } = value;
  if (node !== undefined && told !== undefined && !Object.keys(rest).length) return `node ${node}: ${typeof told === "object" ? JSON.stringify(told) : told}`;
  return Object.entries(value).map(([name, part]) => `${name.replaceAll("_", " ")} ${typeof part === "object" ? JSON.stringify(part) : part}`).join(", ");
}
