// @ts-check
// Publishes a message through the node that served this page.

import { failure, h, heading, notice, show } from "./dom.js";
import { ask, query } from "./api.js";
import { bytes } from "./format.js";
import { field, input, select, valuesOf } from "./search.js";
import { timeOfDay } from "./time.js";

/**
 * @param {Element} view
 * @param {URLSearchParams} parameters
 */
export function open(view, parameters) {
  const said = h("div", { class: "said", "aria-live": "polite" });
  const send = h("button", { type: "submit", class: "primary" }, "Publish");
  const payload = h("textarea", { name: "payload", rows: 6, spellcheck: "false", autocomplete: "off" });
  const retain = h("input", { type: "checkbox", name: "retain", value: "true" });
  const publish = async (/** @type {Event} */ event) => {
    event.preventDefault();
    send.disabled = true;
    try {
      show(said, await published(valuesOf(form)));
    } catch (error) {
      show(said, failure(error));
    }
    send.disabled = false;
  };
  const form = h("form", { class: "stack panel", "data-needs-full-token": "true", onsubmit: publish },
    field("Topic", input("topic", parameters.get("topic"), { required: true, placeholder: "house/kitchen/light" })),
    field("Payload", payload),
    h("div", { class: "columns" },
      field("Payload is", select("encoding", "plain", [["plain", "Text"], ["base64", "Base64"]])),
      field("QoS", select("qos", "1", [["0", "0"], ["1", "1"], ["2", "2"]])),
      field("Expires after (seconds, MQTT 5)", h("input", { type: "number", name: "expiry", min: "1", max: "4294967295", placeholder: "never" }))),
    h("label", { class: "check" }, retain, " Retain: keep it for new subscribers. An empty payload deletes the retained message."),
    h("div", {}, send), said);
  show(view, heading("Publish", "Sends a message to all subscribers of a topic, as a client would."), form,
    h("p", { class: "if-read-only" }, "This token may only read. To publish, log in with http.bearer_token."));
}

/** @param {Record<string, string>} values */
async function published({ topic, payload, encoding, qos, retain, expiry }) {
  const properties = expiry ? { message_expiry_interval: Number(expiry) } : undefined;
  const body = { topic, payload, encoding, qos: Number(qos), retain: retain === "true", clientid: "dashboard", properties };
  await ask("/mqtt/publish", { method: "POST", body });
  const size = encoding === "base64" ? "" : ` (${bytes(new TextEncoder().encode(payload).length)})`;
  return notice("idle", `Published to ${topic}${size} at ${timeOfDay(Date.now())}. `, h("a", { href: `#/routes${query({ topic, qos })}` }, "Explain who gets it"));
}
