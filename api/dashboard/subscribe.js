// @ts-check
// Subscribes a client to a topic filter, or ends one of its subscriptions.

import { h } from "./dom.js";
import { ask } from "./api.js";
import { confirm } from "./dialog.js";
import { exact } from "./format.js";
import { field, fixed, input, select, valuesOf } from "./search.js";

/**
 * Asks for a client and a topic filter, and subscribes.
 * @param {string} client Empty: the operator names it.
 * @param {(text: string) => void} done
 */
export function askToSubscribe(client, done) {
  const form = h("form", { class: "stack" },
    client ? fixed("Client", client) : field("Client", input("clientid", "", { required: true, "data-exact": true, placeholder: "sensor-17" })),
    field("Topic filter", input("topic", "", { required: true, "data-exact": true, placeholder: "house/# or $share/group/house/#" })),
    field("QoS", select("qos", "1", [["0", "0"], ["1", "1"], ["2", "2"]])));
  const act = async () => {
    const { clientid = client, topic, qos } = valuesOf(form);
    const { body } = await ask("/mqtt/subscribe", { method: "POST", body: { clientid, topic, qos: Number(qos), offline: true } });
    // The answer has one entry: whether the client is subscribed now.
    if (!Object.values(body)[0]) throw new Error(`An access rule or a limit forbids ${exact(clientid)} to subscribe to ${exact(topic)}.`);
    return `${exact(clientid)} subscribes to ${exact(topic)}.`;
  };
  confirm({
    title: "Subscribe a client",
    content: [h("p", {}, "The client gets the messages as if it had subscribed itself. If it is offline, they are queued, and it gets no retained ones."), form],
    verb: "Subscribe",
    form,
    act,
    done,
    isHarmless: true,
  });
}

/**
 * @param {any} row A row of `/subscriptions`.
 * @param {(text: string) => void} done
 */
export function askToUnsubscribe({ clientid, topic, share }, done) {
  const filter = share ? `$share/${share}/${topic}` : topic;
  confirm({
    title: "Unsubscribe this client?",
    content: `${exact(clientid)} gets no more messages by ${exact(filter)}. The client is not told, and can subscribe again.`,
    verb: "Unsubscribe",
    act: () => ask("/mqtt/unsubscribe", { method: "POST", body: { clientid, topic: filter, offline: true } }),
    // `false`: the subscription was already gone.
    done: ({ body }) => done(body ? `${exact(clientid)} no longer subscribes to ${exact(filter)}.` : `${exact(clientid)} had no subscription to ${exact(filter)} any more.`),
  });
}
