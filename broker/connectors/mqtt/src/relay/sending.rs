//! The target's side of a relay: its connection, the choice of the next message, and the time limit for an answer.

use super::{Connection, Place, Plan, Relay, Target, trimming, unexpected};
use crate::{
    mapping::Unforwarded,
    pace::SendWindow,
    pending::{Occasion, Pending, RetainTest, State},
    subscriptions::PUBLISH_ID_MAX,
};
use raftmq_connector_api::retry::Answer;
use raftmq_mqtt::codec::{
    Ack, AckType, EncodeError, OutgoingPublish, Packet, PacketId, QoS, ReasonCode,
};
use raftmq_net::mqtt_client::Broken;
use std::time::{Duration, Instant};

/// The buffers of socket, proxies and modems hide the progress of this many bytes. The time limit for an acknowledgement
/// lets them pass a line of this speed, and one of half the speed at each of the first repetitions.
const HIDDEN_BYTES_MAX: usize = 256 << 10;
const SLOW_LINE_BYTES_PER_SECOND: usize = 1 << 10;
const HALVINGS_MAX: u32 = 3;

impl Relay {
    /// Handles the target's CONNACK.
    pub fn target_is_up(&mut self, target: Target, now: Instant) {
        let mut pace = SendWindow::new(&target, now);
        pace.set_learnt_rate(self.throttle.rate(now));
        self.connection = Some(Connection {
            target,
            pace,
            opened_at: now,
            transfer_ends_at: now,
            disconnect: None,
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
        self.connection_ended(connection.disconnect, now);
        self.settle(now);
    }

    /// When to call [`pump`](Self::pump), if no packet arrives before.
    pub fn wake_at(&self) -> Option<Instant> {
        self.connection.as_ref()?.wake_at
    }

    /// Restarts the time limit for acknowledgements, because bytes still move, or the caller does not read the target.
    pub fn excuse_target(&mut self) {
        if let Some(connection) = &mut self.connection {
            connection.oldest = None;
        }
    }

    /// Whether a slow line may still carry a large message, so that PINGREQ waits behind it.
    pub fn is_transferring(&self, now: Instant) -> bool {
        self.connection
            .as_ref()
            .is_some_and(|connection| connection.in_flight > 0 && now < connection.transfer_ends_at)
    }

    /// Checks the time limit of the oldest message in flight. It runs from the answer to the message before, so a full
    /// window on a slow link does not exceed it.
    ///
    /// # Errors
    /// An acknowledgement is overdue, and the connection must be closed.
    pub fn watch_target(&mut self, now: Instant) -> Result<(), Broken> {
        let is_isolating = self.is_isolating();
        let all = self
            .pending
            .iter()
            .chain(&self.extras.letters)
            .chain(&self.extras.probe);
        let in_flight = all.filter_map(|pending| match pending.state {
            State::Sent(id) => Some((id, pending)),
            _ => None,
        });
        let oldest = in_flight.min_by_key(|(_, pending)| pending.sent_as);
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
        let seconds = pending.bytes.min(HIDDEN_BYTES_MAX) / SLOW_LINE_BYTES_PER_SECOND;
        let transfer =
            Duration::from_secs((seconds as u64) << pending.interruptions.min(HALVINGS_MAX));
        connection.transfer_ends_at = since + transfer;
        let limit = self.entry.remote.limits.ack_timeout + transfer;
        if now.saturating_duration_since(since) <= limit {
            return Ok(());
        }
        if connection.in_flight > 1 || is_isolating {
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
                if let Some(connection) = &mut self.connection {
                    connection.disconnect = Some(disconnect.reason_code);
                }
                return Err(unexpected(packet));
            }
            other => return Err(unexpected(other)),
        }
        Ok(())
    }

    /// Sends waiting messages, as far as the window and the pace allow.
    pub fn pump(&mut self, now: Instant) {
        let mut from = 0;
        while let Some(place) = self.next_to_send(from, now) {
            self.send(place, now);
            from = match place {
                Place::Window(index) if self.pending[index].is_in_flight() => index + 1,
                _ => 0,
            };
        }
        self.settle(now);
    }

    /// Whether messages go one at a time, to find the one that ends the connections.
    pub fn is_isolating(&self) -> bool {
        self.oldest()
            .is_some_and(|index| self.pending[index].number < self.isolated_below)
    }

    /// The message that may be sent now. No message of the window before the index `from` needs a look.
    fn next_to_send(&mut self, from: usize, now: Instant) -> Option<Place> {
        let oldest = self.oldest();
        let number = oldest.map(|index| self.pending[index].number);
        self.plan.take_if(|(held, _)| Some(*held) != number);
        let is_isolating = self.is_isolating();
        let connection = self.connection.as_mut()?;
        connection.wake_at = None;
        if self.order.is_recalling {
            return None;
        }
        let letters = &self.extras.letters;
        let goes_alone = is_isolating
            || self.plan.is_some()
            || letters.iter().any(|letter| letter.interruptions > 0);
        if connection.in_flight
            >= if goes_alone {
                1
            } else {
                connection.pace.window()
            }
        {
            return None;
        }
        let mut due = now + connection.pace.wait(now);
        let letter = letters
            .iter()
            .position(|letter| letter.state == State::Waiting)
            .map(Place::Letter);
        let place = match self.plan.map(|(_, plan)| plan) {
            _ if self.order.awaited.is_some() => letter?,
            Some(Plan::Probe(first)) => self.probe_from(first)?,
            Some(Plan::Refused(at) | Plan::Failed(at)) => {
                match letter.filter(|_| at > now || self.extras.is_their_turn) {
                    Some(letter) => letter,
                    None => {
                        due = due.max(at);
                        Place::Window(oldest?)
                    }
                }
            }
            None if is_isolating => Place::Window(oldest?),
            None => letter.or_else(|| {
                let is_ready = |index: &usize| {
                    let pending = &self.pending[*index];
                    pending.state == State::Waiting
                        && (!pending.has_failed
                            || Some(*index) == oldest
                            || self.triage.is_overtaken(pending.number))
                };
                (from..self.pending.len()).find(is_ready).map(Place::Window)
            })?,
        };
        if due > now {
            self.connection.as_mut()?.wake_at = Some(due);
            return None;
        }
        (!self.waits_for_order(place, now)).then_some(place)
    }

    /// Whether the message fails without being sent. That is a guess, so a dead letter must keep the message.
    pub(super) fn is_presumed_refused(&self, pending: &Pending, now: Instant) -> bool {
        // A second refusal would only take time, since dead letters have their retries.
        let is_refused = pending.has_failed
            && self.triage.is_overtaken(pending.number)
            && self.topics.is_forbidden(pending);
        let is_last_chance = pending.occasion == Some(Occasion::NextMessage);
        (is_refused || self.topics.is_blocked(pending, now))
            && self.keeps_letters()
            && !is_last_chance
    }

    fn send(&mut self, place: Place, now: Instant) {
        self.extras.is_their_turn = !matches!(place, Place::Letter(_));
        let pending = self.at(place);
        let age_seconds = now.saturating_duration_since(pending.taken_at).as_secs();
        let expiry = pending
            .message
            .as_ref()
            .and_then(|message| message.expiry_seconds)
            .map(u64::from);
        if expiry.is_some_and(|expiry| expiry <= age_seconds) {
            self.tally.dropped(Unforwarded::Expired);
            return self.finish(place);
        }
        if self.is_unwanted(pending, now) {
            let because = "the other broker has closed the connection at the same retained message";
            return self.give_up(place, Unforwarded::Refused, because);
        }
        if let Place::Letter(index) = place
            && self.is_out_of_order(pending)
        {
            self.extras.letters.remove(index);
            return;
        }
        if self.is_presumed_refused(pending, now) {
            self.at_mut(place).is_repeated = true;
            return self.failed(
                place,
                Answer::Refused,
                "the other broker refuses its topic",
                now,
            );
        }
        if matches!(place, Place::Window(_)) && self.extras.was_sent_ahead(pending) {
            self.extras.last_arrived = self.extras.last_arrived.max(pending.number);
            self.extras.sent_ahead = None;
            self.at_mut(place).has_arrived = true;
            self.at_mut(place).was_probe = true;
            self.tally.forwarded();
            return self.finish(place);
        }
        let left = expiry.and_then(|expiry| u32::try_from(expiry - age_seconds).ok());
        match self.encode(place, left, now) {
            Ok(Some(packet_id)) => {
                self.packets += 1;
                self.at_mut(place).was_probe = matches!(self.plan, Some((_, Plan::Probe(_))));
                self.at_mut(place).sent_as = self.packets;
                self.at_mut(place).state = State::Sent(packet_id);
                self.at_mut(place).is_repeated = true;
            }
            Ok(None) => {
                self.note_delivery(place);
                self.tally.forwarded();
                self.finish(place);
            }
            Err(EncodeError::FieldTooLong) => {
                self.give_up(place, Unforwarded::BadTopic, "its topic is too long")
            }
            Err(_) => self.give_up(
                place,
                Unforwarded::TooLarge,
                "it exceeds the largest packet",
            ),
        }
    }

    /// Appends the PUBLISH to the output. Returns its packet identifier, unless it has QoS 0.
    fn encode(
        &mut self,
        place: Place,
        expiry_seconds: Option<u32>,
        now: Instant,
    ) -> Result<Option<PacketId>, EncodeError> {
        // The identifier is free: identifiers are assigned in sequence, and outnumber the pending messages.
        let packet_id =
            PacketId::new(self.last_packet_id % PUBLISH_ID_MAX + 1).unwrap_or(PacketId::MIN);
        let needs_answer = self.plan.is_some() || self.is_isolating();
        let may_retain = match place {
            Place::Window(index) => {
                self.extras.note_retained(&self.pending[index]);
                !self.is_outdated(index) && self.pending[index].retain_test != RetainTest::Testing
            }
            Place::Letter(index) => !self.extras.is_outdated(index),
            Place::Ahead => false,
        };
        let pending: &Pending = match place {
            Place::Window(index) => &self.pending[index],
            Place::Letter(index) => &self.extras.letters[index],
            Place::Ahead => &self.extras.probe[0],
        };
        let (Some(message), Some(connection)) = (&pending.message, &mut self.connection) else {
            return Ok(None);
        };
        let target = connection.target;
        let least = match needs_answer || (self.confirms_retained && message.retain) {
            true => QoS::AtLeastOnce,
            false => QoS::AtMostOnce,
        };
        let mut packet = OutgoingPublish::new(&message.topic, &message.payload);
        packet.qos = message.qos.max(least).min(target.qos_max);
        packet.retain = message.retain && target.retain_available && may_retain;
        packet.packet_id = Some(packet_id);
        packet.forwardable = &message.properties;
        packet.message_expiry_interval = expiry_seconds;
        let out = &mut self.to_target;
        if packet
            .encode(target.version, target.packet_bytes_max, out)
            .is_err()
        {
            let may_go_unmarked = || pending.is_repeated || self.unmarked.admit(message, now);
            trimming::encode(&packet, message, target, may_go_unmarked, out)?;
        }
        connection.pace.sent(now);
        if packet.qos == QoS::AtMostOnce {
            if message.retain {
                connection.unconfirmed_at = Some(now);
            }
            return Ok(None);
        }
        connection.in_flight += 1;
        self.last_packet_id = packet_id.get();
        Ok(Some(packet_id))
    }

    /// Whether a later retained message of the same topic has overtaken this one, and must not be replaced by it.
    fn is_outdated(&self, place: usize) -> bool {
        let pending = &self.pending[place];
        let mut later = self.pending.range(place + 1..);
        (pending.is_repeated || pending.number < self.extras.last_probe)
            && pending.retained_topic().is_some()
            && later.any(|one| {
                (one.has_arrived || one.state != State::Waiting)
                    && one.retained_topic() == pending.retained_topic()
            })
    }
}

pub(super) fn is_failure(code: ReasonCode) -> bool {
    code as u8 >= 0x80
}
