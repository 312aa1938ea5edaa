//! The two optional additions to a message: properties that name its publisher, and the certificate of a Sparkplug birth.

use super::{Publishing, pending_acks::ReplyTo};
use crate::{
    session::entries::SessionKey,
    shard::policy::retain_limits::{Candidate, may_retain, table_bytes_max},
};
use raftmq_mqtt::{
    codec::{PACKET_SIZE_MAX, Publish, QoS},
    publication::{Origin, Publication},
    topic::{self, sparkplug},
    user_properties::Provenance,
};
use raftmq_telemetry::counters::LossReason;
use tokio::sync::oneshot;

/// The bytes of a PUBLISH besides its topic, payload and forwarded properties, with a few subscription identifiers.
const HEADER_BYTES_MAX: usize = 64;

impl Publishing<'_> {
    /// The encoded properties that travel with a client's message.
    #[inline(never)]
    pub(super) fn properties_of(&self, key: SessionKey, publish: &Publish<'_>) -> Vec<u8> {
        let mut own = Vec::new();
        publish.properties.append_forwardable(&mut own);
        self.with_provenance(&own, publish.topic.len() + publish.payload.len(), Some(key))
            .unwrap_or(own)
    }

    /// The properties of a message with those of `mqtt.add_publisher_properties`, if that is on. `other_bytes` is the
    /// size of its topic and payload.
    pub(super) fn with_provenance(
        &self,
        properties: &[u8],
        other_bytes: usize,
        client: Option<SessionKey>,
    ) -> Option<Vec<u8>> {
        if !self.engine.settings.adds_publisher_properties {
            return None;
        }
        let entry = client.and_then(|key| self.deliverer.sessions.get(key));
        let shown_id;
        let mut provenance = Provenance::default();
        if let Some(entry) = entry {
            if let Some(connection) = entry.connection.as_deref() {
                provenance = connection.identity.provenance(&entry.client_id);
            } else {
                shown_id = raftmq_plugin_api::token_name::hidden(&entry.client_id);
                provenance.client_id = Some(&shown_id);
            }
        }
        if let Some(caller) = self.caller {
            provenance = caller.identity.provenance(&caller.client_id);
        }
        provenance.arrived_at_ms = Some(self.clock.calendar_ms());
        let added = provenance.added_to(properties);
        // The additions must not take a message beyond the largest retained message, or the largest packet.
        let other_bytes = other_bytes + entry.map_or(0, |entry| entry.client_id.len());
        let growth = other_bytes + properties.len()..other_bytes + added.len();
        let is_too_large = growth.contains(&table_bytes_max(self.engine))
            || growth.end + HEADER_BYTES_MAX > PACKET_SIZE_MAX as usize;
        Some(match is_too_large {
            true => Provenance::default().added_to(properties),
            false => added,
        })
    }

    /// Whether the PUBLISH gets a certificate, which needs a command for the table.
    #[inline(always)]
    pub(super) fn is_kept_birth(&self, key: SessionKey, publish: &Publish<'_>) -> bool {
        self.extensions.keeps_births && self.is_birth(key, publish)
    }

    #[cold]
    #[inline(never)]
    fn is_birth(&self, key: SessionKey, publish: &Publish<'_>) -> bool {
        self.known_name(key, publish)
            .is_some_and(sparkplug::is_birth)
    }

    /// Gives the message a certificate, if it is a birth and `raftmq-sparkplug` is loaded.
    #[inline(always)]
    pub(crate) fn keep_birth(&mut self, message: &Publication<'_>, client: Option<SessionKey>) {
        if self.extensions.keeps_births {
            self.certify(message, client);
        }
    }

    /// Publishes the certificate of a birth as a retained message, within the limits of the birth's publisher.
    /// Sparkplug sends births with QoS 0, so no acknowledgement waits for it.
    #[cold]
    #[inline(never)]
    fn certify(&mut self, birth: &Publication<'_>, client: Option<SessionKey>) {
        let entry = client.and_then(|key| self.deliverer.sessions.get(key));
        let connection = entry.and_then(|entry| entry.connection.as_deref());
        let mount_point = match (connection, self.caller) {
            (Some(connection), _) => connection.identity.mount_point(&connection.listener),
            (None, Some(caller)) => caller.identity.mount_point(&caller.listener),
            (None, None) => "",
        };
        let name = sparkplug::certificate_of(birth.topic, mount_point);
        let Some(name) = name.filter(|it| topic::validate_name(it).is_ok()) else {
            return;
        };
        let mut certificate = Publication {
            topic: &name,
            qos: QoS::AtMostOnce,
            retain: true,
            origin: Origin::System,
            ..*birth
        };
        let candidate = Candidate::from(&certificate);
        let checked = match client {
            Some(key) => self.policy(key).may_retain(&candidate),
            None => may_retain(self.engine, self.extensions.retain.as_ref(), &candidate),
        };
        if checked.is_err() {
            // A host would read the data of the new birth by the old one's aliases.
            self.delete_retained(&name, client, birth.publisher);
            self.deliverer
                .count_loss(birth.publisher, Some(&name), LossReason::NotStored, 1);
            certificate.retain = false;
        }
        let reply_to = match client {
            Some(key) => ReplyTo::Client {
                key,
                qos: QoS::AtMostOnce,
                packet_id: 0,
            },
            None => ReplyTo::Admin(oneshot::channel().0),
        };
        let route = self.pledged_route(&certificate);
        self.deliverer.reporter().notify_publish_of(&certificate);
        self.publish(&certificate, route, client, reply_to);
    }
}
