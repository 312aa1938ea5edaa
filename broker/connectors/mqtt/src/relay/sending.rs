//! The target's side of a relay: sends the waiting messages, and handles the answers or their absence.

use super::{Connection, Relay, Target, unexpected};
use crate::{
    mapping::{Message, Unforwarded},
    mirror::fingerprint,
    pace::SendWindow,
    pending::{Pending, State},
    settings::Direction,
    subscriptions::PUBLISH_ID_MAX,
};
use raftmq_mqtt::codec::{
    Ack, AckType, EncodeError, OutgoingPublish, Packet, PacketId, QoS, ReasonCode,
};
use raftmq_net::mqtt_client::Broken;
use std::time::{Duration, Instant};

/// The time limit for an acknowledgement allows for a link of 64 kbit/s, and for a slower one at each repetition.
const SLOW_LINK_BYTES_PER_SECOND: u64 = 8 << 10;

/// How long the relay drops further copies of a retained message at which the target has closed.
const UNWANTED_FOR: Duration = Duration::from_secs(600);
/// The most such messages that it remembers.
const UNWANTED_MAX: usize = 1_024;

/// The reasons of a DISCONNECT that can only refer to a PUBLISH, and that a repetition does not change.
const BLAMING_THE_MESSAGE: [ReasonCode; 5] = [
    ReasonCode::TopicNameInvalid,
    ReasonCode::PacketTooLarge,
    ReasonCode::PayloadFormatInvalid,
    ReasonCode::RetainNotSupported,
    ReasonCode::QosNotSupported,
];

impl Relay {
    /// Handles the target's CONNACK.
    pub fn target_is_up(&mut self, target: Target, now: Instant) {
        self.isolation.take_advance();
        let mut pace = SendWindow::new(&target, now);
        pace.set_learnt_rate(self.throttle.rate(now));
        self.connection = Some(Connection {
            target,
            pace,
            opened_at: now,
            answered_at: now,
            in_flight: 0,
            unconfirmed_at: None,
            oldest: None,
            wake_at: None,
        });
        self.pump(now);
    }

    /// Handles the loss of the target's connection. Unacknowledged messages are resent on the next one.
    pub fn target_is_down(&mut self, now: Instant) {
        self.to_target.clear();
        self.has_failed = true;
        let Some(connection) = self.connection.take() else {
            return;
        };
        let is_recent =
            |at: Instant| now.saturating_duration_since(at) < self.entry.remote.limits.ack_timeout;
        self.confirms_retained = connection.unconfirmed_at.is_some_and(is_recent)
            || (self.confirms_retained && is_recent(connection.opened_at));
        let age = now.saturating_duration_since(connection.opened_at);
        if let Some(place) = self.isolation.connection_ended(&mut self.pending, age) {
            let because = "the other broker closes the connection at it, or does not acknowledge it. \
                           See limits.max_packet_size, limits.max_qos and the rules of that broker";
            self.give_up_for_good(place, because, now);
        }
        for pending in self.pending.iter_mut().filter(|one| one.is_in_flight()) {
            pending.state = State::Waiting;
        }
        self.settle(now);
    }

    /// When to call [`pump`](Self::pump), if no packet arrives before.
    pub fn wake_at(&self) -> Option<Instant> {
        self.connection.as_ref()?.wake_at
    }

    /// Restarts the time limit for acknowledgements, because the caller does not read the target now.
    pub fn excuse_target(&mut self) {
        if let Some(connection) = &mut self.connection {
            connection.oldest = None;
        }
    }

    /// Checks the time limit of the oldest message in flight. It runs from the answer to the message before, so a full
    /// window on a slow link does not exceed it.
    ///
    /// # Errors
    /// An acknowledgement is overdue, and the connection must be closed.
    pub fn watch_target(&mut self, now: Instant) -> Result<(), Broken> {
        let oldest = self.pending.iter().find_map(|pending| match pending.state {
            State::Sent(id) => Some((id, pending)),
            _ => None,
        });
        let Some(connection) = &mut self.connection else {
            return Ok(());
        };
        connection.pace.set_learnt_rate(self.throttle.rate(now));
        let Some((id, pending)) = oldest else {
            connection.oldest = None;
            return Ok(());
        };
        connection.oldest.take_if(|(known, _)| *known != id);
        let (_, since) = *connection.oldest.get_or_insert((id, now));
        let transfer = Duration::from_secs(pending.bytes as u64 / SLOW_LINK_BYTES_PER_SECOND);
        let limit = self.entry.remote.limits.ack_timeout
            + transfer.saturating_mul(pending.record.failures.min(8) + 1);
        if now.saturating_duration_since(since) <= limit {
            return Ok(());
        }
        if connection.in_flight > 1 || self.isolation.is_on() {
            self.throttle.answers_stopped(&connection.pace, now);
        }
        Err(Broken(format!(
            "no acknowledgement within {limit:?} for {}",
            pending.description()
        )))
    }

    /// Handles a packet from the target.
    ///
    /// # Errors
    /// The connection must be closed.
    pub fn handle_target_packet(
        &mut self,
        packet: &Packet<'_>,
        now: Instant,
    ) -> Result<(), Broken> {
        match packet {
            Packet::PubAck(ack) => self.answered(ack.packet_id, ack.reason_code, now),
            Packet::PubRec(ack) if is_failure(ack.reason_code) => {
                self.answered(ack.packet_id, ack.reason_code, now);
            }
            // Send PUBREL even for an unknown packet identifier, so that the QoS 2 flow completes.
            Packet::PubRec(ack) => {
                Ack::encode_success(AckType::PubRel, ack.packet_id, &mut self.to_target);
            }
            Packet::PubComp(ack) => self.answered(ack.packet_id, ReasonCode::Success, now),
            Packet::PingResp => {}
            Packet::Disconnect(disconnect) => {
                let code = disconnect.reason_code;
                // The publication of the state could be the cause, too.
                let two_way = self.entry.two_way.as_ref();
                let has_state = two_way.is_some_and(|two_way| two_way.remote_state.is_some());
                let is_blamed =
                    self.isolation.is_on() && !has_state && BLAMING_THE_MESSAGE.contains(&code);
                let alone = self.pending.iter().position(Pending::is_in_flight);
                if let Some(place) = alone.filter(|_| is_blamed) {
                    let because = format!("the other broker closes the connection with {code:?}");
                    self.give_up_for_good(place, &because, now);
                    self.isolation.advance();
                }
                return Err(unexpected(packet));
            }
            other => return Err(unexpected(other)),
        }
        Ok(())
    }

    /// Handles PUBACK, PUBCOMP, or a PUBREC with a failure code.
    fn answered(&mut self, id: PacketId, code: ReasonCode, now: Instant) {
        let mut all = self.pending.iter();
        let place = all.position(|pending| pending.state == State::Sent(id));
        let Some(place) = place else { return };
        let is_repeated = code == ReasonCode::QuotaExceeded && self.may_fit_later(place, now);
        let Some(connection) = &mut self.connection else {
            return;
        };
        connection.in_flight = connection.in_flight.saturating_sub(1);
        connection.answered_at = now;
        if is_repeated {
            connection.pace.refused(now);
            self.pending[place].state = State::Waiting;
            self.tally.failed(
                &self.entry,
                "the other broker answers QuotaExceeded, so the bridge slows down",
            );
        } else if is_failure(code) {
            self.give_up(
                place,
                Unforwarded::Refused,
                &format!("it is refused with {code:?}"),
            );
        } else {
            connection.pace.accepted(now);
            self.pending[place].state = State::Done;
            self.isolation.accepted(&mut self.pending, place);
            self.tally.forwarded();
        }
        self.pump(now);
    }

    /// Whether to repeat a message after 0x97 (Quota exceeded). For a retained message that code can be final: it is
    /// too large, or the store is full. RaftMQ limits rates in another way, and other brokers get some time.
    fn may_fit_later(&mut self, place: usize, now: Instant) -> bool {
        let is_raftmq =
            self.entry.direction == Direction::Ingress || self.ends.remote_cluster.is_some();
        let pending = &mut self.pending[place];
        // A message that waits behind another one has not had its time yet.
        let since = (*pending.refused_at.get_or_insert(now))
            .max(self.settled_at.unwrap_or(pending.taken_at));
        pending.retained_topic().is_none()
            || (!is_raftmq
                && now.saturating_duration_since(since) < self.entry.remote.limits.ack_timeout)
    }

    /// Drops a message at which the target closes.
    fn give_up_for_good(&mut self, place: usize, because: &str, now: Instant) {
        self.unwanted
            .retain(|_, at| now.saturating_duration_since(*at) < UNWANTED_FOR);
        let message = self.pending[place].message.as_ref();
        if let Some(message) = message.filter(|it| it.retain && self.unwanted.len() < UNWANTED_MAX)
        {
            self.unwanted.insert(content_of(message), now);
        }
        self.give_up(place, Unforwarded::Refused, because);
    }

    fn is_unwanted(&self, place: usize, now: Instant) -> bool {
        let message = self.pending[place].message.as_ref();
        let message = message.filter(|it| it.retain && !self.unwanted.is_empty());
        let at = message.and_then(|message| self.unwanted.get(&content_of(message)));
        at.is_some_and(|at| now.saturating_duration_since(*at) < UNWANTED_FOR)
    }

    /// Drops a message, and names it.
    fn give_up(&mut self, place: usize, why: Unforwarded, because: &str) {
        let pending = &mut self.pending[place];
        self.tally
            .lost(why, format!("{}: {because}", pending.description()));
        (pending.state, pending.message) = (State::Done, None);
        self.isolation.review(&self.pending);
    }

    /// Sends waiting messages, as far as the window and the pace allow.
    pub fn pump(&mut self, now: Instant) {
        let mut from = 0;
        while let Some((place, target)) = self.next_to_send(from, now) {
            self.send(place, target, now);
            from = if self.isolation.is_on() { 0 } else { place + 1 };
            self.isolation.review(&self.pending);
        }
        self.settle(now);
    }

    /// The first message from place `from` on that may be sent now.
    fn next_to_send(&mut self, from: usize, now: Instant) -> Option<(usize, Target)> {
        let connection = self.connection.as_mut()?;
        connection.wake_at = None;
        let (place, quiet) = match self.isolation.is_on() {
            true if connection.in_flight == 0 => self.isolation.next(&self.pending)?,
            false if connection.in_flight < connection.pace.window() => {
                let is_waiting = |place: &usize| self.pending[*place].state == State::Waiting;
                ((from..self.pending.len()).find(is_waiting)?, Duration::ZERO)
            }
            _ => return None,
        };
        let due = (now + connection.pace.wait(now)).max(connection.answered_at + quiet);
        if due > now {
            connection.wake_at = Some(due);
            return None;
        }
        Some((place, connection.target))
    }

    fn send(&mut self, place: usize, target: Target, now: Instant) {
        // The identifier is free: identifiers are assigned in sequence, and outnumber the pending messages.
        let packet_id =
            PacketId::new(self.last_packet_id % PUBLISH_ID_MAX + 1).unwrap_or(PacketId::MIN);
        if self.is_unwanted(place, now) {
            let because = "the other broker has closed the connection at the same retained message";
            return self.give_up(place, Unforwarded::Refused, because);
        }
        let is_outdated = self.is_outdated(place);
        let pending = &mut self.pending[place];
        (pending.state, pending.is_repeated) = (State::Done, true);
        let (Some(message), Some(connection)) = (&pending.message, &mut self.connection) else {
            return;
        };
        let age_seconds = now.saturating_duration_since(pending.taken_at).as_secs();
        let expiry = message.expiry_seconds.map(u64::from);
        if expiry.is_some_and(|expiry| expiry <= age_seconds) {
            self.tally.dropped(Unforwarded::Expired);
            return;
        }
        // Without an acknowledgement, a message could neither be a witness nor take the blame.
        let least = match self.isolation.is_on() || (self.confirms_retained && message.retain) {
            true => QoS::AtLeastOnce,
            false => QoS::AtMostOnce,
        };
        let left = expiry.and_then(|expiry| u32::try_from(expiry - age_seconds).ok());
        let mut packet = OutgoingPublish::new(&message.topic, &message.payload);
        packet.qos = message.qos.max(least).min(target.qos_max);
        packet.retain = message.retain && target.retain_available && !is_outdated;
        packet.packet_id = Some(packet_id);
        packet.forwardable = &message.properties;
        packet.message_expiry_interval = left;
        let qos = packet.qos;
        let mut encoded =
            packet.encode(target.version, target.packet_bytes_max, &mut self.to_target);
        // A message without its id is better than none.
        if encoded.is_err() && message.identity_bytes > 0 {
            packet.forwardable =
                &message.properties[..message.properties.len() - message.identity_bytes];
            encoded = packet.encode(target.version, target.packet_bytes_max, &mut self.to_target);
        }
        match encoded {
            Ok(()) if qos == QoS::AtMostOnce => {
                connection.pace.sent(now);
                if message.retain {
                    connection.unconfirmed_at = Some(now);
                }
                self.tally.forwarded();
            }
            Ok(()) => {
                connection.pace.sent(now);
                connection.in_flight += 1;
                pending.state = State::Sent(packet_id);
                self.last_packet_id = packet_id.get();
            }
            Err(EncodeError::FieldTooLong) => {
                self.give_up(place, Unforwarded::BadTopic, "its topic is too long");
            }
            Err(_) => self.give_up(
                place,
                Unforwarded::TooLarge,
                "it exceeds the largest packet",
            ),
        }
    }

    /// Whether a later retained message of the same topic has overtaken this one, and must not be replaced by it.
    fn is_outdated(&self, place: usize) -> bool {
        let pending = &self.pending[place];
        let mut later = self.pending.range(place + 1..);
        pending.is_repeated
            && pending.retained_topic().is_some()
            && later.any(|one| {
                one.state != State::Waiting && one.retained_topic() == pending.retained_topic()
            })
    }
}

fn content_of(message: &Message) -> u64 {
    fingerprint((&message.topic, &message.payload))
}

fn is_failure(code: ReasonCode) -> bool {
    code as u8 >= 0x80
}
