//! Decodes the packets of an established connection, and dispatches them by type.
//!
//! The read loop calls `packets` with the bytes that it has read, and `packet` is the dispatch. Nothing here awaits. A
//! packet that must wait stays unconsumed, and `Next` tells the read loop when to offer it again.

use super::{PacketHandler, back_pressure::is_any_mailbox_full};
use crate::{
    observe::reasons,
    session::{
        connection::{ConnectionId, Next},
        entries::SessionKey,
        output::turn_budget::{LOOKUP_COST, PACKET_COST},
    },
    shard::publish::packet::NotPublished,
};
use raftmq_mqtt::codec::{
    self, Ack, AckType, DecodeError, Disconnect, Packet, PacketType, QoS, ReasonCode,
};
use raftmq_telemetry::counters::Metric;
use std::sync::Arc;

impl PacketHandler<'_> {
    /// Handles the complete packets at the start of `bytes`. Returns the number of bytes consumed, and the next step.
    /// [MQTT-4.13.1-1], [MQTT-3.3.4-10], [MQTT-4.9.0-3]
    pub(crate) fn packets(
        &mut self,
        key: SessionKey,
        id: ConnectionId,
        bytes: &[u8],
    ) -> (usize, Next) {
        let (used, next) = self.each_packet(key, id, bytes);
        if self.engine.events.is_tracing() {
            self.trace_input(key, bytes, used);
        }
        // All acknowledgements of a read open the window together, so the replicated queue is locked once.
        if !matches!(next, Next::Close(..) | Next::Disconnect { .. }) {
            self.deliverer().send_pending(key);
        }
        (used, next)
    }

    fn each_packet(&mut self, key: SessionKey, id: ConnectionId, bytes: &[u8]) -> (usize, Next) {
        let Some(connection) = self.connection_of(key, id) else {
            return (bytes.len(), Next::More);
        };
        let version = connection.version;
        let max_packet_size = connection.listener.settings.max_packet_size;
        let is_limited = connection.rate.is_some();
        let mut is_holding = connection.is_holding();
        // One check per read is enough: all these packets arrived before the check.
        if !self.engine.lease.is_held()
            || self.engine.has_account_news(self.publishing.deliverer.id)
        {
            return (0, Next::Pause);
        }
        let (mut used, mut client_id) = (0, None);
        let mut recorded_bytes = self.deliverer().records.staged_bytes();
        loop {
            if self.deliverer().output.turn.is_overdrawn() && must_defer(bytes, used) {
                return (used, Next::Defer);
            }
            if let Some((packet_id, length)) = Ack::read_plain_puback(&bytes[used..]) {
                used += length;
                match self.puback(key, packet_id.get()) {
                    Next::More if self.connection_of(key, id).is_some() => continue,
                    Next::More => return (bytes.len(), Next::More),
                    end => return (used, end),
                }
            }
            let frame = match codec::frame(&bytes[used..], max_packet_size) {
                Ok(Some(frame)) => frame,
                Ok(None) => return (used, Next::More),
                Err(error) => {
                    self.count_malformed(bytes[used]);
                    return (used, close(error));
                }
            };
            let is_publish = frame.first_byte >> 4 == PacketType::Publish as u8;
            if is_holding && waits_behind_held(frame.first_byte) {
                let connection = self.connection_of(key, id);
                if !connection.is_some_and(|connection| {
                    connection.hold_behind(&bytes[used..][..frame.total_len])
                }) {
                    return (used, Next::Pause);
                }
                used += frame.total_len;
                continue;
            }
            let is_counted = is_limited && is_publish;
            if is_counted && !self.has_message_left(key, id) {
                return (used, Next::Throttle);
            }
            let next = match codec::decode(version, &frame) {
                Ok(packet) => self.packet(key, &packet, &mut client_id),
                Err(error) => {
                    self.count_malformed(frame.first_byte);
                    close(error)
                }
            };
            let deliverer = self.deliverer();
            let before = std::mem::replace(&mut recorded_bytes, deliverer.records.staged_bytes());
            deliverer.output.turn.charge(PACKET_COST);
            deliverer.output.turn.charge_staged(recorded_bytes - before);
            match next {
                Next::More => used += frame.total_len,
                later @ (Next::Pause
                | Next::ReadBarrier
                | Next::AwaitServer
                | Next::PauseFor(_)
                | Next::Throttle) => {
                    return (used, later);
                }
                end => return (used + frame.total_len, end),
            }
            // Handling a packet can end the connection, e.g. when a write fails.
            let Some(connection) = self.connection_of(key, id) else {
                return (bytes.len(), Next::More);
            };
            if !is_publish {
                continue;
            }
            connection.messages_in = connection.messages_in.wrapping_add(1);
            connection.identity.published.add(frame.total_len);
            if let (true, Some(rate)) = (is_counted, &mut connection.rate) {
                rate.took_message();
            }
            if connection.extras.is_some() && is_acknowledged_publish(frame.first_byte) {
                is_holding = connection.follow_publish(&bytes[used - frame.total_len..used]);
            }
        }
    }

    fn has_message_left(&mut self, key: SessionKey, id: ConnectionId) -> bool {
        let now = self.clock.now;
        self.connection_of(key, id)
            .and_then(|connection| connection.rate.as_mut())
            .is_none_or(|rate| rate.has_message(now))
    }

    fn packet(
        &mut self,
        key: SessionKey,
        packet: &Packet<'_>,
        client_id: &mut Option<Arc<str>>,
    ) -> Next {
        match packet {
            Packet::Publish(publish) => {
                if self.must_wait(key)
                    || (publish.qos == QoS::ExactlyOnce && self.awaits_queue_claim(key))
                    || (self.publishing.changes_table(key, publish) && self.table_is_busy())
                {
                    return Next::Pause;
                }
                if let Some(pause) = self.pause_for(key, publish) {
                    return pause;
                }
                match self.publishing.publish_packet(key, publish, client_id) {
                    Ok(()) => Next::More,
                    Err(NotPublished::Dropped) => Next::More,
                    Err(NotPublished::AwaitsServer) => Next::AwaitServer,
                    Err(NotPublished::NeedsReadBarrier) => Next::ReadBarrier,
                    Err(NotPublished::Refused(reason)) => {
                        self.counters.add(Metric::ClientPublishError, 1);
                        Next::Close(reason, reasons::of_publish(reason).to_owned())
                    }
                }
            }
            Packet::PubAck(ack) => {
                if ack.reason_code.is_failure() {
                    self.deliverer().note_refusal(key, AckType::PubAck, ack);
                }
                self.puback(key, ack.packet_id.get())
            }
            Packet::PubRec(ack) => {
                if ack.reason_code.is_failure() {
                    self.deliverer().note_refusal(key, AckType::PubRec, ack);
                }
                self.pubrec(key, ack.packet_id.get(), ack.reason_code)
            }
            Packet::PubRel(ack) => self.pubrel(key, ack.packet_id.get()),
            Packet::PubComp(ack) => self.pubcomp(key, ack.packet_id.get()),
            Packet::Subscribe(_) | Packet::Unsubscribe(_) if self.is_at_request_limit(key) => {
                Next::Pause
            }
            Packet::Subscribe(it)
                if self.request_lacks_memory(key, it.filters.iter().map(|it| it.filter)) =>
            {
                Next::Pause
            }
            Packet::Unsubscribe(it) if self.request_lacks_memory(key, it.filters.iter()) => {
                Next::Pause
            }
            Packet::Subscribe(subscribe) => {
                if let Some(next) = self.ask_server_about(key, subscribe) {
                    return next;
                }
                self.charge_filters(key, subscribe.filters.iter().count());
                self.subscriptions().subscribe_packet(key, subscribe)
            }
            Packet::Unsubscribe(unsubscribe) => {
                self.charge_filters(key, unsubscribe.filters.iter().count());
                self.subscriptions().unsubscribe_packet(key, unsubscribe)
            }
            Packet::PingReq => self.pingreq(key),
            Packet::Disconnect(disconnect) => self.disconnect_packet(key, disconnect),
            Packet::Connect(_) => broken("a second CONNECT [MQTT-3.1.0-2]"),
            Packet::Auth(auth) => self.auth_packet(key, auth),
            Packet::ConnAck(_) | Packet::SubAck(_) | Packet::UnsubAck(_) | Packet::PingResp => {
                broken("a packet that only servers send")
            }
        }
    }

    /// Charges the turn's budget for checking a request's filters, and for copying the client identifier into its command.
    pub(super) fn charge_filters(&mut self, key: SessionKey, count: usize) {
        let id_bytes = self.entry(key).map_or(0, |entry| entry.client_id.len());
        let turn = &mut self.deliverer().output.turn;
        turn.charge(count * LOOKUP_COST);
        turn.charge_staged(id_bytes);
    }

    /// Counts a malformed or oversized packet, if it is a PUBLISH.
    fn count_malformed(&self, first_byte: u8) {
        if PacketType::of(first_byte) == Some(PacketType::Publish) {
            self.counters.add(Metric::ClientPublishError, 1);
        }
    }

    /// Whether the client has reached its limit of SUBSCRIBE and UNSUBSCRIBE packets in flight.
    fn is_at_request_limit(&self, key: SessionKey) -> bool {
        let max = match self.publishing.proposals.requests() >= REQUESTS_OF_BUSY_SHARD {
            true => REQUESTS_PER_CLIENT_WHEN_BUSY,
            false => REQUESTS_PER_CLIENT_MAX,
        };
        self.requests_of(key) >= max
    }

    pub(super) fn requests_of(&self, key: SessionKey) -> u16 {
        let entry = self.entry(key);
        let connection = entry.and_then(|entry| entry.connection.as_deref());
        connection.map_or(0, |connection| connection.requests)
    }

    /// Whether the node has reached its limit of proposals in flight, in number or in bytes.
    fn table_is_busy(&self) -> bool {
        self.engine.proposer.permits.available_permits() == 0
            || self.publishing.proposals.is_congested(self.engine)
    }

    /// Whether a SUBSCRIBE or UNSUBSCRIBE must wait for memory. A single short one never does, so that a flood of
    /// commands cannot keep other clients from subscribing.
    fn request_lacks_memory<'f>(
        &self,
        key: SessionKey,
        filters: impl IntoIterator<Item = &'f str>,
    ) -> bool {
        let mut bytes = 0;
        let is_long = |filter: &str| {
            bytes += filter.len() + FILTER_BYTES;
            bytes > SHORT_REQUEST_BYTES
        };
        self.publishing.proposals.is_congested(self.engine)
            && (self.requests_of(key) > 0 || filters.into_iter().any(is_long))
    }

    fn puback(&mut self, key: SessionKey, packet_id: u16) -> Next {
        match self.deliverer().puback(key, packet_id) {
            Ok(()) => Next::More,
            Err(_) => broken("PUBACK for a message with QoS 2"),
        }
    }

    fn pubrec(&mut self, key: SessionKey, packet_id: u16, reason: ReasonCode) -> Next {
        match self.deliverer().pubrec(key, packet_id, reason) {
            Ok(()) => Next::More,
            Err(_) => broken("PUBREC for a message with QoS 1"),
        }
    }

    fn pubrel(&mut self, key: SessionKey, packet_id: u16) -> Next {
        if self.publishing.is_parked(key, packet_id) {
            return Next::Pause;
        }
        self.publishing.pubrel(key, packet_id);
        Next::More
    }

    fn pubcomp(&mut self, key: SessionKey, packet_id: u16) -> Next {
        match self.deliverer().pubcomp(key, packet_id) {
            Ok(()) => Next::More,
            Err(_) => broken("PUBCOMP for a message with QoS 1, or before PUBREC"),
        }
    }

    /// [MQTT-3.12.4-1]
    fn pingreq(&mut self, key: SessionKey) -> Next {
        self.deliverer().send_pending(key);
        if let Some(connection) = self
            .deliverer()
            .sessions
            .get_mut(key)
            .and_then(|s| s.connection.as_deref_mut())
        {
            codec::pingresp(&mut connection.out);
        }
        self.deliverer().mark_dirty(key);
        Next::More
    }

    fn disconnect_packet(&mut self, key: SessionKey, disconnect: &Disconnect<'_>) -> Next {
        let expiry = disconnect.session_expiry_interval;
        let ends_with_connection = self
            .entry(key)
            .is_some_and(|entry| entry.expiry_seconds == 0);
        if ends_with_connection && expiry.is_some_and(|seconds| seconds > 0) {
            return broken(
                "a session that ends with its connection cannot be prolonged (§3.14.2.2.2)",
            );
        }
        // Only 0x00 (Normal disconnection) discards the will [MQTT-3.14.4-3].
        Next::Disconnect {
            discard_will: disconnect.reason_code == ReasonCode::Success,
            expiry_seconds: expiry,
        }
    }

    /// Whether the claim of the session's queue is still pending. A PUBLISH with QoS 2 waits for it, because a late record
    /// of the previous connection could still take its packet identifier.
    fn awaits_queue_claim(&self, key: SessionKey) -> bool {
        let cursor = self.entry(key).and_then(|entry| entry.cursor.as_ref());
        cursor.is_some_and(|cursor| cursor.pending_claim.is_some())
    }

    /// Whether a PUBLISH must wait regardless of its topic.
    fn must_wait(&self, key: SessionKey) -> bool {
        let is_busy = self.entry(key).is_some_and(|entry| {
            // Clients publish to a topic without waiting for its SUBACK, so the subscription must take effect first.
            let is_subscribing = entry.connection.as_ref().is_some_and(|c| c.requests > 0);
            let deferred = entry.session.inbound.deferred();
            // Each parked record has a deferred acknowledgement.
            is_subscribing
                || deferred >= PENDING_ACKS_PER_CLIENT_MAX
                || (deferred > 0 && self.publishing.has_parked_too_much(key))
                || (deferred > 0 && self.publishing.broadcasts.has_one_of(key))
        });
        is_busy || is_any_mailbox_full(self.engine)
    }
}

/// The most SUBSCRIBE and UNSUBSCRIBE packets that one client may have in flight.
const REQUESTS_PER_CLIENT_MAX: u16 = 256;
/// A request is short up to this sum of its filters, each counted with [`FILTER_BYTES`] more.
const SHORT_REQUEST_BYTES: usize = 2 << 10;
const FILTER_BYTES: usize = 64;
/// With this many requests in flight, the next batch of the log is full. More would only wait, and a decoded request
/// takes many times the memory of its packet.
const REQUESTS_OF_BUSY_SHARD: usize = 1024;
/// Replaces [`REQUESTS_PER_CLIENT_MAX`] on a busy shard, so that each client still makes progress.
const REQUESTS_PER_CLIENT_WHEN_BUSY: u16 = 10;
/// A publisher with this many pending acknowledgements is paused.
const PENDING_ACKS_PER_CLIENT_MAX: usize = 4096;

/// Whether the packet at offset `used` waits for the next turn, once this turn has overdrawn its budget. Only the first
/// packet of a read goes on, unless it is a PUBLISH. So a single PINGREQ or acknowledgement does not wait, and neither
/// does a SUBSCRIBE, which a later PUBLISH must not overtake.
#[cold]
fn must_defer(bytes: &[u8], used: usize) -> bool {
    bytes
        .get(used)
        .is_some_and(|first| used > 0 || PacketType::of(*first) == Some(PacketType::Publish))
}

/// Whether this is the first byte of a PUBLISH with QoS 1 or 2.
fn is_acknowledged_publish(first_byte: u8) -> bool {
    const QOS_BITS: u8 = 0b110;
    first_byte >> 4 == PacketType::Publish as u8 && first_byte & QOS_BITS != 0
}

/// A retained message with QoS 0 waits, too. A held older value would otherwise replace it for good.
fn waits_behind_held(first_byte: u8) -> bool {
    const RETAINED_PUBLISH: u8 = (PacketType::Publish as u8) << 4 | 1;
    is_acknowledged_publish(first_byte) || first_byte == RETAINED_PUBLISH
}

fn close(error: DecodeError) -> Next {
    Next::Close(error.reason_code(), reasons::of_packet(&error))
}

fn broken(rule: &str) -> Next {
    Next::Close(ReasonCode::ProtocolError, rule.to_owned())
}
