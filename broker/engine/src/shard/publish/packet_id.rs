//! The packet identifiers of a client's QoS 1 and 2 messages: new, in flight, or released.

use super::Publishing;
use crate::session::entries::SessionKey;
use raftmq_mqtt::{
    codec::{Publish, QoS, ReasonCode, Version},
    session::{Acceptance, Fingerprint},
};
use raftmq_store::queues::Record;
use raftmq_telemetry::counters::Metric;
use twox_hash::XxHash32;

/// The result of checking the packet identifier of a PUBLISH.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PacketIdUse {
    /// The identifier is new, or the QoS is 0. Route the message.
    Fresh,
    /// The message is a duplicate, or its connection is gone. Do not route it.
    Known,
}

impl Publishing<'_> {
    /// Whether PUBREL must wait, because it would overtake the parked record of its message.
    pub(crate) fn is_parked(&self, key: SessionKey, packet_id: u16) -> bool {
        self.parked.has(key, packet_id)
    }

    /// Frees the packet identifier, and answers with PUBCOMP [MQTT-4.3.3-11].
    pub(crate) fn pubrel(&mut self, key: SessionKey, packet_id: u16) {
        if let Some(entry) = self.deliverer.sessions.get_mut(key) {
            entry.pubrel(packet_id, self.deliverer.records, self.engine);
            self.deliverer.mark_dirty(key);
        }
    }

    /// Notes the fingerprint of a QoS 2 PUBLISH as the client has written it. Only a persistent session needs one.
    pub(super) fn take_fingerprint(&mut self, key: SessionKey, publish: &Publish<'_>) {
        let entry = self.deliverer.sessions.get(key);
        self.fingerprint = entry
            .filter(|entry| entry.cursor.is_some())
            .map(|_| Fingerprint::new(publish.topic, publish.payload, hash));
    }

    /// Registers the packet identifier of a QoS 1 or 2 PUBLISH. For a duplicate, the client gets the acknowledgement
    /// again, or waits for the pending one.
    pub(super) fn accept_packet_id(
        &mut self,
        key: SessionKey,
        publish: &Publish<'_>,
    ) -> Result<PacketIdUse, ReasonCode> {
        if publish.qos == QoS::AtMostOnce {
            return Ok(PacketIdUse::Fresh);
        }
        let packet_id = publish.packet_id.map_or(0, |id| id.get());
        let Some(entry) = self.deliverer.sessions.get_mut(key) else {
            return Ok(PacketIdUse::Known);
        };
        let Some(connection) = entry.connection.as_deref_mut() else {
            return Ok(PacketIdUse::Known);
        };
        let receive_maximum = connection.listener.settings.max_inflight;
        let inbound = &mut entry.session.inbound;
        if connection.version == Version::V5
            && inbound.exceeds(publish.qos, packet_id, receive_maximum)
        {
            return Err(ReasonCode::ReceiveMaximumExceeded);
        }
        // No limit on its window stops a client with MQTT 3 that never sends PUBREL, or one that reconnects.
        if inbound.unreleased() > usize::from(receive_maximum)
            && entry.cursor.is_some()
            && inbound.unreleased() as u64 >= self.engine.store.queues().unreleased_max()
            && inbound.exceeds(publish.qos, packet_id, 0)
        {
            return Err(ReasonCode::QuotaExceeded);
        }
        match inbound.accept(
            publish.qos,
            packet_id,
            self.fingerprint,
            &mut connection.wire(),
        ) {
            Acceptance::Route => Ok(PacketIdUse::Fresh),
            Acceptance::Reused => {
                // The client has given up the stored exchange, so it ends even if the new message is refused.
                if let Some(cursor) = &entry.cursor {
                    let claim = cursor.claim;
                    self.deliverer
                        .records
                        .push(&Record::Released { claim, packet_id });
                    self.deliverer.output.wake();
                }
                Ok(PacketIdUse::Fresh)
            }
            Acceptance::Repeated | Acceptance::UnderWay => {
                self.counters.add(Metric::ClientPublishDuplicate, 1);
                self.deliverer.mark_dirty(key);
                Ok(PacketIdUse::Known)
            }
        }
    }
}

/// The queues store these hashes, so the function must never change. A CRC would not do: it is equal for all payloads
/// that end with their own CRC, as the frames of many devices do.
fn hash(bytes: &[u8]) -> u32 {
    XxHash32::oneshot(0, bytes)
}
