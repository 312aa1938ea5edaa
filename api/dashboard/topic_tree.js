// @ts-check
// Topics as a tree, with the last value, rate and retained state of each.

import { h, update, written } from "./dom.js";
import { count, exact, plural } from "./format.js";
import { preview } from "./payload.js";

/** The most rows below one branch, and in all. */
const [CHILDREN_MAX, ROWS_MAX] = [100, 400];
/** A branch with more children begins closed, unless it is the only one. */
const OPEN_CHILDREN_MAX = 12;
/** Characters of a name in a row. */
const NAME_MAX = 200;
const RATE = new Intl.NumberFormat("en", { maximumSignificantDigits: 2 });
const ORDER = new Intl.Collator("en", { numeric: true });

/** @typedef {import("./topic_store.js").Topic} Topic */
/** @typedef {{ children: Map<string, Branch>, topic: Topic | null, topics: number, rate: number }} Branch Its figures include all that is below it. */

/** @returns {Branch} */
const emptyBranch = () => ({ children: new Map(), topic: null, topics: 0, rate: 0 });

/**
 * @param {Iterable<Topic>} topics
 * @param {number} now
 */
function grow(topics, now) {
  const root = emptyBranch();
  for (const topic of topics) {
    const rate = topic.rate.perSecond(now);
    let branch = root;
    for (const level of topic.levels) {
      const child = branch.children.get(level) ?? emptyBranch();
      branch.children.set(level, child);
      child.topics += 1;
      child.rate += rate;
      branch = child;
    }
    branch.topic = topic;
  }
  return root;
}

export class Tree {
  /** @param {(path: string) => void} choose */
  constructor(choose) {
    /** @type {Map<string, boolean>} The branches that the user has opened or closed. */
    this.toggled = new Map();
    this.root = emptyBranch();
    /** @type {string | null} */
    this.chosen = null;
    this.rows = 0;
    this.element = h("section", { class: "panel tree", "aria-label": "Topic tree" });
    this.element.addEventListener("click", ({ target }) => {
      const [control, path] = [/** @type {Element} */ (target).closest("button"), /** @type {Element} */ (target).closest("li")?.dataset.path];
      if (!control || path === undefined) return;
      if (!control.hasAttribute("aria-expanded")) return choose(path);
      this.toggled.set(path, control.getAttribute("aria-expanded") !== "true");
      return this.draw(this.chosen);
    });
  }

  /**
   * @param {import("./topic_store.js").Topics} topics
   * @param {number} now
   */
  take(topics, now) {
    this.root = grow(topics.all.values(), now);
  }

  /** @param {string | null} chosen */
  draw(chosen) {
    [this.chosen, this.rows] = [chosen, 0];
    const focused = this.element.contains(document.activeElement) ? document.activeElement : null;
    const path = focused?.closest("li")?.dataset.path;
    update(this.element, this.root.children.size ? this.list(this.root, null) : h("p", { class: "muted" }, "No message yet. A topic appears with its first message."));
    if (!focused || focused.isConnected) return;
    const row = [...this.element.querySelectorAll("li")].find((item) => item.dataset.path === path);
    /** @type {HTMLElement | null | undefined} */ (row?.querySelector(`button.${focused.className}`))?.focus({ preventScroll: true });
  }

  /**
   * @param {Branch} parent
   * @param {string | null} above The path of the parent.
   * @returns {HTMLElement}
   */
  list({ children }, above) {
    const items = [];
    for (const name of [...children.keys()].sort(ORDER.compare).slice(0, CHILDREN_MAX)) {
      // The top level is complete, however much is open below it.
      if (this.rows >= ROWS_MAX && above !== null) break;
      items.push(this.item(name, /** @type {Branch} */ (children.get(name)), above));
    }
    const rest = children.size - items.length;
    return h("ul", {}, items, rest > 0 && h("li", { class: "more muted" }, `${count(rest)} more. A narrower filter shows them.`));
  }

  /**
   * @param {string} level
   * @param {Branch} first
   * @param {string | null} above
   */
  item(level, first, above) {
    this.rows += 1;
    let [name, branch] = [level, first];
    // Levels that do not branch share a row.
    while (!branch.topic && branch.children.size === 1) {
      const [[next, child]] = branch.children;
      [name, branch] = [`${name}/${next}`, child];
    }
    const path = above === null ? name : `${above}/${name}`;
    const { children, topic, topics, rate } = branch;
    const leadsToChosen = this.chosen?.startsWith(`${path}/`);
    const isOpen = children.size > 0 && (this.toggled.get(path) ?? ((above === null && this.root.children.size === 1) || leadsToChosen || children.size <= OPEN_CHILDREN_MAX));
    const shown = exact(name.length > NAME_MAX ? `${name.slice(0, NAME_MAX)}…` : name || "(empty)");
    const twist = children.size ? h("button", { type: "button", class: "twist", "aria-expanded": String(isOpen), "aria-label": `Topics below ${shown}` }) : h("span", { class: "twist" });
    return h("li", { "data-path": path },
      h("div", { class: "twig" }, twist,
        h("button", { type: "button", class: "pick", "aria-current": path === this.chosen && "true" },
          h("span", { class: "name", title: shown }, written(shown)),
          h("span", { class: "value" }, topic ? preview(topic.last.octets) : h("span", { class: "muted" }, plural(topics, "topic"))),
          h("span", { class: "kept" }, topic?.isRetained && h("span", { class: "chip" }, "retained")),
          h("span", { class: "rate" }, rate < 0.01 ? "" : `${RATE.format(rate)}/s`))),
      isOpen && this.list(branch, path));
  }
}
