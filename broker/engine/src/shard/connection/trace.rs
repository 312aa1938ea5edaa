//! Reports the packets that a traced client sends.

use super::PacketHandler;
use crate::{
    node::events::shown_payload,
    session::{
        connection::{
            named,
            trace::{step, unaliased},
        },
        entries::SessionKey,
    },
};
use raftmq_mqtt::codec::Packet;
use raftmq_plugin_api::AccessRequest;

impl PacketHandler<'_> {
    /// Reports the packets that were just handled: the first `used` bytes.
    #[cold]
    pub(super) fn trace_input(&self, key: SessionKey, bytes: &[u8], used: usize) {
        let entry = self.entry(key);
        let Some((entry, connection)) = entry.zip(entry.and_then(|it| it.connection.as_deref()))
        else {
            return;
        };
        let (events, version) = (&self.engine.events, connection.version);
        let policy = self.publishing.policy(key);
        let aliases = connection.inbound_aliases();
        for packet in unaliased(bytes, used, version, |alias| aliases?.get(alias)) {
            let publish = match &packet {
                Packet::Publish(it) if !it.topic.is_empty() => Some(it),
                _ => None,
            };
            let topic = publish.map(|publish| {
                let undelayed = self.publishing.undelayed_name(publish.topic);
                let name = undelayed.map_or(publish.topic, |(name, _)| name);
                let address = self.publishing.p2p_address(name);
                policy.rewritten_name(address.map_or(name, |(_, name)| name))
            });
            if !events.traces(&entry.client_id, topic.as_deref()) {
                continue;
            }
            let mut step = step("received", &packet, version);
            if let Some((publish, topic)) = publish.zip(topic) {
                let request = AccessRequest::publish(&topic, publish.qos, publish.retain);
                if let Some(judgement) = policy.judgement(request) {
                    let verdict = if judgement.denies() {
                        "denied"
                    } else {
                        "allowed"
                    };
                    step.detail += &format!("; {verdict}: {judgement}");
                }
                step.payload = step.payload.and(shown_payload(&topic, publish.payload));
                step.topic = Some(topic.into_owned());
            }
            events.trace(
                self.engine.node_id,
                named(&entry.client_id, Some(connection)),
                step,
            );
        }
    }
}
