// @ts-check
// Publishes a message through the node that served this page.

import { button, failure, h, heading, notice, show } from "./dom.js";
import { ask, query } from "./api.js";
import { bytes, exact } from "./format.js";
import { live } from "./live.js";
import { field, input, select, valuesOf } from "./search.js";
import { timeOfDay } from "./time.js";
import { doubtAboutBlanks } from "./typed.js";

/** The protocol from which the nodes honour an idempotency key. */
const WITH_KEYS = 19;

/**
 * @param {Element} view
 * @param {URLSearchParams} parameters
 */
export function open(view, parameters) {
  const said = h("div", { class: "said", "aria-live": "polite" });
  const send = h("button", { type: "submit", class: "primary" }, "Publish");
  const payload = h("textarea", { name: "payload", rows: 6, spellcheck: "false", autocomplete: "off" });
  const retain = h("input", { type: "checkbox", name: "retain", value: "true" });
  /** @type {(values: Record<string, string>, key: string | null) => Promise<void>} */
  const attempt = async (values, key) => {
    send.disabled = true;
    show(said, notice("idle", "Publishing…"));
    try {
      show(said, await published(values, key));
    } catch (error) {
      const retry = error.isUnknown && key && h("p", {}, button("Try again", () => attempt(values, key), { "data-action": "retry" }), " The message is then published only once.");
      show(said, failure(error), retry);
    }
    send.disabled = false;
  };
  const publish = (/** @type {Event} */ event) => {
    event.preventDefault();
    const values = valuesOf(form);
    const takesKey = (live.protocol ?? 0) >= WITH_KEYS && !values.topic.startsWith("$delayed/");
    const go = () => attempt(values, takesKey ? crypto.getRandomValues(new BigUint64Array(2)).join("-") : null);
    const doubt = doubtAboutBlanks(form);
    if (doubt) show(said, doubt, button("Publish anyway", go, { "data-action": "anyway" }));
    else go();
  };
  const form = h("form", { class: "stack panel", "data-needs-full-token": "true", onsubmit: publish },
    field("Topic", input("topic", parameters.get("topic"), { required: true, "data-exact": true, placeholder: "house/kitchen/light" })),
    field("Payload", payload),
    h("div", { class: "columns" },
      field("Payload is", select("encoding", "plain", [["plain", "Text"], ["base64", "Base64"]])),
      field("QoS", select("qos", "1", [["0", "0"], ["1", "1"], ["2", "2"]])),
      field("Expires after (seconds, MQTT 5)", h("input", { type: "number", name: "expiry", min: "1", max: "4294967295", placeholder: "never" }))),
    h("label", { class: "check" }, retain, " Retain: keep it for new subscribers. An empty payload deletes the retained message."),
    h("div", {}, send), said);
  // The button of a doubt would send the former values.
  form.addEventListener("input", () => said.querySelector("[data-action=anyway]") && show(said));
  show(view, heading("Publish", "Sends a message to all subscribers of a topic, as a client would."), form,
    h("p", { class: "if-read-only" }, "This token may only read. To publish, log in with http.bearer_token."));
}

/**
 * @param {Record<string, string>} values
 * @param {string | null} key
 */
async function published({ topic, payload, encoding, qos, retain, expiry }, key) {
  const properties = expiry ? { message_expiry_interval: Number(expiry) } : undefined;
  const body = { topic, payload, encoding, qos: Number(qos), retain: retain === "true", clientid: "dashboard", properties };
  await ask("/mqtt/publish", { method: "POST", body, headers: key ? { "Idempotency-Key": key } : {} });
  const size = encoding === "base64" ? "" : ` (${bytes(new TextEncoder().encode(payload).length)})`;
  return notice("idle", `Published to ${exact(topic)}${size} at ${timeOfDay(Date.now())}. `, h("a", { href: `#/routes${query({ topic, qos })}` }, "Explain who gets it"));
}
