// @ts-check
// The dialog that adds or changes a connector. The scheme of the URL decides which settings it offers.

import { h, show } from "./dom.js";
import { ask, query } from "./api.js";
import { pathOf, trial } from "./connector_actions.js";
import { checkbox, folded, number, text } from "./editor.js";
import { openForm, resultOf } from "./saving.js";
import { field, select, valuesOf } from "./search.js";
import { linesField, linesOf } from "./typed.js";

/** @typedef {import("./connector_actions.js").Definition} Definition */
/** @typedef {import("./connector_actions.js").Source} Source */
/** @typedef {{ name: string, is_secret: boolean, help: string }} Setting */
/** @typedef {{ schemes: string[], outbound: Setting[] | null, inbound: Setting[] | null }} Target */
/** @typedef {{ element: import("./dom.js").Child, read: () => { settings: Record<string, string>, secrets: Record<string, Source | null> } }} Settings */

const MIB = 2 ** 20;
/** The API's word for a stored secret. It keeps that secret. */
const HIDDEN = "(hidden)";
/** Further settings are folded, unless they have a value. */
const SHOWN_SETTINGS = 1;
/** @type {Definition} */
const BLANK = {
  direction: "out", url: "", topics: [], stream: null, max_bytes: null, when_full: "refuse", batch_messages: null, timeout_seconds: null, settings: {}, secrets: {}, mapping: null,
};

/** @type {(name: string, value: string, attributes?: import("./dom.js").Attributes) => HTMLTextAreaElement} */
const area = (name, value, attributes = {}) => h("textarea", { name, rows: 2, spellcheck: "false", ...attributes }, value);

/** @type {(control: HTMLElement, help: string) => HTMLElement} */
const explained = (control, help) => h("div", {}, control, h("p", { class: "caption" }, help));

/**
 * The fields of one secret. An empty field keeps a stored value.
 * @param {Setting} setting
 * @param {Source | undefined} source
 */
function secretFields({ name, help }, source) {
  const isStored = source?.value === HIDDEN;
  /** @type {[string, string][]} */
  const places = [["value", "The cluster"], ["file", "A file"], ["variable", "A variable"], ["", "Nowhere"]];
  const place = select(`place_${name}`, Object.keys(source ?? { value: "" })[0], places);
  const value = text(`secret_${name}`, source?.file ?? source?.variable ?? (isStored ? "" : source?.value ?? ""), { autocomplete: "new-password" });
  const adapt = () => {
    value.type = place.value === "value" ? "password" : "text";
    value.placeholder = place.value === "value" && isStored ? "unchanged" : "";
  };
  // A typed password must not become a path, which answers show.
  place.addEventListener("change", () => { value.value = ""; adapt(); });
  adapt();
  const read = () => {
    if (place.value && value.value) return { [place.value]: place.value === "value" ? value.value : value.value.trim() };
    return place.value === "value" && isStored ? source : null;
  };
  return { element: explained(h("div", { class: "columns pairs" }, field(name, value), field("Kept in", place)), help), read };
}

/**
 * The fields for the settings of a target.
 * @param {Setting[]} known
 * @param {Definition} before
 * @returns {Settings}
 */
function settingFields(known, before) {
  const families = known.filter(({ name }) => name.endsWith("."));
  const named = known.filter((setting) => !families.includes(setting));
  const isUnnamed = (/** @type {string} */ name) => !named.some((setting) => setting.name === name);
  const others = area("more_settings", Object.entries(before.settings).filter(([name]) => isUnnamed(name)).map((pair) => pair.join("=")).join("\n"));
  const all = [...named, ...Object.keys(before.secrets).filter(isUnnamed).map((name) => ({ name, is_secret: true, help: "" }))].map((setting, index) => {
    const { name } = setting;
    const control = text(`setting_${name}`, before.settings[name] ?? "");
    const fields = setting.is_secret ? secretFields(setting, before.secrets[name]) : { element: explained(field(name, control), setting.help), read: () => control.value.trim() };
    return { ...setting, ...fields, isShown: index < SHOWN_SETTINGS || name === "password" || name in before.settings || name in before.secrets };
  });
  const more = [
    ...all.filter((one) => !one.isShown).map((one) => one.element),
    ...families.length ? [explained(field("NAME=VALUE, one on each line", others), families.map(({ name, help }) => `${name}NAME: ${help}`).join(" "))] : [],
  ];
  const read = () => {
    const typed = linesOf(others).map((line) => line.split("=")).map(([name, ...rest]) => [name.trim(), rest.join("=").trim()]);
    const valuesOfKind = (/** @type {boolean} */ isSecret) => all.filter((one) => one.is_secret === isSecret).map((one) => [one.name, one.read()]);
    return { settings: Object.fromEntries([...valuesOfKind(false).filter(([, value]) => value), ...typed]), secrets: Object.fromEntries(valuesOfKind(true)) };
  };
  return { element: [all.filter((one) => one.isShown).map((one) => one.element), more.length > 0 && folded("More settings of the target", more)], read };
}

/** @param {string} typed */
function mappingOf(typed) {
  try {
    return typed.trim() ? JSON.parse(typed.trim()) : null;
  } catch (error) {
    throw new Error(`The mapping is not JSON: ${error.message}`);
  }
}

/**
 * @param {HTMLFormElement} form
 * @param {Settings} settings
 * @param {HTMLTextAreaElement} topics
 * @returns {Record<string, any>}
 */
function read(form, settings, topics) {
  const values = valuesOf(form);
  const numberOf = (/** @type {string} */ name, factor = 1) => (values[name] ? Math.round(Number(values[name]) * factor) : null);
  return {
    direction: values.direction, url: values.url.trim(), topics: "topics" in values ? linesOf(topics) : [], stream: values.stream?.trim() || null,
    mapping: mappingOf(values.mapping ?? ""), max_bytes: numberOf("size", MIB), when_full: values.when_full ?? "refuse",
    batch_messages: numberOf("batch"), timeout_seconds: numberOf("timeout"), ...settings.read(),
  };
}

/**
 * The fields of an outbound connector. A disabled group adds nothing to the form's values.
 * @param {Definition} before
 * @param {HTMLTextAreaElement} topics
 */
const outboundFields = (before, topics) => ({
  source: h("fieldset", { class: "stack" }, field("Topic filters, one on each line", topics)),
  mapping: h("fieldset", {}, field("Mapping, as JSON. Without it, each message is one row", area("mapping", before.mapping ? JSON.stringify(before.mapping, null, 2) : "", { rows: before.mapping ? 8 : 4 }))),
  stream: h("fieldset", { class: "stack" },
    field("An existing stream to read, instead of its own", text("stream", before.stream, { readonly: before !== BLANK })),
    h("div", { class: "columns pairs" },
      field("Size of its stream (MiB)", number("size", before.max_bytes && before.max_bytes / MIB, { min: 0, step: "any", placeholder: "1024" })),
      field("When it is full", select("when_full", before.when_full, [["refuse", "Refuse new messages"], ["drop", "Drop the oldest"]])))),
});

/**
 * The fields of a definition.
 * @param {Definition} shown
 * @param {HTMLFormElement} form
 * @param {Target[]} targets
 * @param {{ naming: HTMLElement, setOutbound: (isOutbound: boolean) => void }} around The field for the name, and the tests.
 * @returns {import("./saving.js").Drawn}
 */
function draw(shown, form, targets, { naming, setOutbound }) {
  const isNew = shown === BLANK;
  /** @type {[string, string][]} */
  const ways = [["out", "To the target"], ["in", "From the target"]];
  const direction = select("direction", shown.direction, ways.filter(([way]) => isNew || way === shown.direction));
  const url = text("url", shown.url, { required: true, placeholder: "postgres://user@db/plant" });
  const topics = linesField("topics", shown.topics, { rows: 2, placeholder: "sensors/#" });
  const [outbound, place] = [outboundFields(shown, topics), h("div", { class: "stack" })];
  const content = [
    h("div", { class: "columns pairs" }, isNew && field("Name", naming), field("Messages go", direction)),
    explained(field("URL of the target", url), targets.map(({ schemes }) => `${schemes[0]}://`).join(", ")),
    outbound.source, place, outbound.mapping,
    folded("Stream and limits", outbound.stream, h("div", { class: "columns pairs" },
      field("Messages in a batch", number("batch", shown.batch_messages, { min: 1, placeholder: "10000" })),
      field("Time limit (seconds)", number("timeout", shown.timeout_seconds, { min: 1, placeholder: "30" })))),
  ];
  let settings = settingFields([], BLANK);
  /** @type {Setting[] | null | undefined} */
  let offered;
  const adapt = () => {
    const [isOutbound, scheme] = [direction.value === "out", url.value.trim().split("://")[0].toLowerCase()];
    const known = targets.find(({ schemes }) => schemes.includes(scheme))?.[isOutbound ? "outbound" : "inbound"];
    const hasTables = known?.some(({ name }) => name === "table");
    for (const group of Object.values(outbound)) group.hidden = group.disabled = !isOutbound || (group === outbound.mapping && !hasTables);
    setOutbound(isOutbound);
    // A URL that is being typed must not take away the values of the settings.
    if (!known || known === offered) return;
    [offered, settings] = [known, settingFields(known, shown)];
    show(place, settings.element);
  };
  for (const control of [direction, url]) control.addEventListener("input", adapt);
  adapt();
  return { content, read: () => read(form, settings, topics) };
}

/**
 * Opens the form that adds a connector, or changes this one.
 * @param {import("./connector_actions.js").Connector | null} connector
 * @param {import("./accounts.js").Say} say
 */
export async function editConnector(connector, say) {
  /** @type {Target[]} */
  const targets = (await ask("/connector-targets")).body;
  const naming = text("name", "", { required: true, maxlength: 64, placeholder: "readings" });
  /** @type {(state: import("./saving.js").State) => object} */
  const definitionOf = ({ edits, after }) => (connector ? edits : { name: naming.value.trim(), ...after });
  const tests = trial(() => ({ name: connector?.name, definition: definitionOf(stateOfForm()) }));
  const testing = checkbox("test", true, "Test the connection first");
  const stateOfForm = openForm({
    title: connector ? `Change the connector ${connector.name}` : "Add a connector",
    verb: connector ? "Save" : "Add the connector",
    object: connector?.definition ?? BLANK,
    path: connector && pathOf(connector.name),
    objectOf: (body) => body.definition,
    draw: (shown, form) => draw(/** @type {Definition} */ (shown), form, targets, { naming, setOutbound: tests.setOutbound }),
    further: [folded("Test and dry run", tests.element), testing],
    send: (save) => {
      const parameters = query({ test: testing.querySelector(":checked") ? null : false, ...save.consent });
      return ask((connector ? pathOf(connector.name) : "/connectors") + parameters, { method: connector ? "PATCH" : "POST", body: definitionOf(save), headers: save.headers });
    },
    done: (answer) => say(answer ? resultOf("connector", answer.body.name, connector ? "changed" : "added", answer.body) : "Nothing was changed."),
  });
}
