// @ts-check
// Plugins: one row for each, one column for each node.

import { adminButton, badge, failure, h, heading, notice, show } from "./dom.js";
import { ask, query, segment } from "./api.js";
import { confirm, dialog } from "./dialog.js";
import { listed, nodeNames } from "./format.js";
import { List } from "./list.js";
import { table } from "./table.js";

/** @typedef {{ node: number, plugin: any }} Place A plugin on a node; `plugin` is undefined where it is missing. */
/** @typedef {{ name: string, descr: string, places: Place[] }} Plugin */
/** @typedef {"load" | "unload" | "reload"} Action */
/** @typedef {(text: string) => void} Say */

/** @type {Record<Action, { title: string, path: string, done: string, means: string }>} */
const ACTIONS = {
  load: { title: "Load", path: "load", done: "was loaded", means: "It stays loaded after a restart." },
  unload: { title: "Unload", path: "unload", done: "was unloaded", means: "It stays unloaded after a restart." },
  reload: { title: "Reload", path: "config/reload", done: "was read again", means: "The node reads the plugin's file again. A file with a mistake changes nothing." },
};

/** @type {[RegExp, string][]} The effect of an unload, by the plugin's name. */
const CONSEQUENCES = [
  [/-auth-/, "The logins of this plugin are no longer checked. Its users are then refused, or admitted without a check where anonymous clients are allowed."],
  [/-acl$/, "Its rules no longer apply, also those that deny."],
  [/-bridge-/, "Its bridges stop, and pass on no further messages."],
  [/-retainer$/, "Clients can no longer store or get retained messages."],
  [/-message-storage$/, "New messages are no longer stored for later subscribers."],
  [/-web-hook$/, "Its servers get no further events."],
  [/-topic-rewrite$/, "Topics are no longer rewritten, so messages can reach other subscribers."],
];

/** @param {Element} view */
export function open(view) {
  /** @type {any[]} */
  let nodes = [];
  const list = new List({
    label: "Plugins",
    read: async () => {
      const { body } = await ask("/plugins");
      nodes = body;
      const unreachable = body.filter((/** @type {any} */ row) => row.error).map((/** @type {any} */ row) => row.node);
      return { rows: byName(body), next: null, total: null, unreachable };
    },
    draw: ({ rows }, remark) => pluginTable(rows, nodes, remark, (at, text) => list.say(at, text)),
    empty: () => h("p", {}, "No node tells of any plugin."),
    lost: "The state of plugins there is unknown.",
  });
  show(view, heading("Plugins", "Parts of the broker that you can switch while it runs. Click a state for the actions on that node."), list.element);
  list.search({});
  return list.follow();
}

/**
 * @param {any[]} nodes
 * @returns {Plugin[]}
 */
function byName(nodes) {
  const answering = nodes.filter((row) => !row.error);
  const all = answering.flatMap((row) => row.plugins);
  const names = [...new Set(all.map((plugin) => plugin.name))];
  const placeOf = (/** @type {string} */ name) => (/** @type {any} */ row) => ({ node: row.node, plugin: row.plugins.find((/** @type {any} */ plugin) => plugin.name === name) });
  return names.map((name) => ({ name, descr: all.find((plugin) => plugin.name === name).descr, places: answering.map(placeOf(name)) }));
}

/**
 * @param {Plugin[]} rows
 * @param {any[]} nodes
 * @param {import("./table.js").Remark | null} remark
 * @param {(at: number, text: string) => void} say
 */
function pluginTable(rows, nodes, remark, say) {
  /** @type {import("./table.js").Column<Plugin>[]} */
  const columns = [
    { title: "Plugin", phone: "lead", isProse: true, cell: (row) => [h("strong", {}, row.name), h("span", { class: "about" }, row.descr)] },
    ...nodes.map(({ node, error }) => ({
      title: `Node ${node}`,
      kind: /** @type {const} */ ("fixed"),
      cell: (/** @type {Plugin} */ row, /** @type {number} */ at) => (error ? badge("idle", "Unknown") : onNode(row, node, (text) => say(at, text))),
    })),
    { title: "On all nodes", kind: "fixed", phone: "side", cell: (row, at) => onAll(row, nodes.some(({ error }) => error), (text) => say(at, text)) },
  ];
  return table({ label: "Plugins", columns: nodes.length > 1 ? columns : columns.slice(0, -1), rows, remark });
}

/**
 * The HTTP API cannot be unloaded here: the page needs it, and could not load it again.
 * @param {any} plugin
 */
const isFixed = (plugin) => plugin.immutable || (plugin.name === "rmqtt-http-api" && plugin.active);

/**
 * The actions that make sense for a plugin as it is now.
 * @param {any} plugin
 * @returns {Action[]}
 */
function actionsOf(plugin) {
  if (!plugin) return [];
  /** @type {Action[]} */
  const reload = plugin.active && !plugin.immutable ? ["reload"] : [];
  return isFixed(plugin) ? reload : [...reload, plugin.active ? "unload" : "load"];
}

/**
 * The plugin's state on one node. It expands to show the actions for that node.
 * @param {Plugin} row
 * @param {number} node
 * @param {Say} say
 */
function onNode({ name, places }, node, say) {
  const plugin = places.find((place) => place.node === node)?.plugin;
  if (!plugin) return badge("warn", "Missing");
  const state = plugin.active ? badge("ok", "Active") : badge("idle", "Not active");
  const act = (/** @type {Action} */ action) => adminButton(`${ACTIONS[action].title}…`, () => askTo(action, name, [node], say), { "data-action": action });
  return h("details", { class: "choices", "data-plugin": `${node}/${name}` },
    h("summary", { "aria-label": `${name} on node ${node}: ${plugin.active ? "active" : "not active"}` }, state),
    h("div", { class: "row-actions" }, adminButton("Settings", () => settings(name, node), { "data-action": "config" }), actionsOf(plugin).map(act)));
}

/**
 * @param {Plugin} row
 * @param {boolean} isPartial Some nodes do not answer.
 * @param {Say} say
 */
function onAll({ name, places }, isPartial, say) {
  const offered = /** @type {Action[]} */ (["load", "reload", "unload"]).map((action) => {
    const nodes = places.filter(({ plugin }) => actionsOf(plugin).includes(action)).map(({ node }) => node);
    const title = `${ACTIONS[action].title}…`;
    return nodes.length ? adminButton(title, () => askTo(action, name, nodes, say, isPartial), { "data-action": `${action}-all`, "aria-label": `${ACTIONS[action].title} ${name} on all nodes` }) : null;
  });
  const isBuiltIn = offered.every((one) => one === null);
  return h("div", { class: "row-actions", "data-plugin": name }, isBuiltIn ? h("span", { class: "muted" }, "built in") : offered);
}

/**
 * @param {Action} action
 * @param {string} name
 * @param {number[]} nodes
 * @param {Say} say
 * @param {boolean} [isPartial]
 */
function askTo(action, name, nodes, say, isPartial = false) {
  const { title, means } = ACTIONS[action];
  const consequence = action === "unload" && CONSEQUENCES.find(([names]) => names.test(name))?.[1];
  confirm({
    title: `${title} ${name}?`,
    content: [
      h("p", {}, `On ${nodeNames(nodes)}${nodes.length === 1 ? " only" : ""}. ${means}`),
      consequence && notice("warn", consequence),
      isPartial ? h("p", {}, "Nodes that do not answer stay as they are.") : null,
    ],
    verb: title,
    act: (consent) => onEach(action, name, nodes, query(consent)),
    done: (answers) => say(resultOf(action, name, answers)),
    isHarmless: action !== "unload",
  });
}

/**
 * One sentence for each kind of answer.
 * @param {Action} action
 * @param {string} name
 * @param {[number, string | boolean][]} answers The node and its answer.
 */
function resultOf(action, name, answers) {
  const sentences = [...Map.groupBy(answers, ([, answer]) => answer)].map(([answer, same]) => {
    const plugin = `${name} on ${nodeNames(same.map(([node]) => node))}`;
    if (answer === false) return `${plugin} was not loaded.`;
    if (answer !== true && answer !== "ok") return `${plugin} is ${answer}.`;
    return `${action === "reload" ? "The file of " : ""}${plugin} ${ACTIONS[action].done}.`;
  });
  return sentences.join(" ");
}

/**
 * Acts on one node at a time, so that an invalid file fails on the first node only.
 * @param {Action} action
 * @param {string} name
 * @param {number[]} nodes
 * @param {string} parameters
 */
async function onEach(action, name, nodes, parameters) {
  /** @type {[number, string | boolean][]} */
  const answers = [];
  for (const [index, node] of nodes.entries()) {
    try {
      const { body } = await ask(`/plugins/${node}/${segment(name)}/${ACTIONS[action].path}${parameters}`, { method: "PUT" });
      answers.push([node, body]);
    } catch (error) {
      const before = index ? ` Done before that on node ${listed(nodes.slice(0, index))}.` : "";
      if (nodes.length > 1) error.message = `Node ${node}: ${error.message}${before}`;
      throw error;
    }
  }
  return answers;
}

/**
 * @param {string} name
 * @param {number} node
 */
async function settings(name, node) {
  const content = h("div", { "aria-busy": "true" }, "Asking the node…");
  dialog(`Settings of ${name} on node ${node}`, content);
  try {
    const { body } = await ask(`/plugins/${node}/${segment(name)}/config`);
    const isEmpty = body && typeof body === "object" && !Object.keys(body).length;
    show(content, isEmpty ? h("p", {}, "This plugin has no settings.") : h("pre", { class: "payload", tabindex: "0" }, JSON.stringify(body, null, 2)));
  } catch (error) {
    show(content, failure(error));
  }
  content.removeAttribute("aria-busy");
}
