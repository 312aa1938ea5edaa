//! The messages in flight between the two sides of an entry. There is no I/O: packets go in and out, and time is an
//! argument.
//!
//! **Invariant.** A message is acknowledged to the source after the target has acknowledged it, and in order of arrival
//! (§4.6). The relay holds it until then. The Receive Maximum in the CONNECT to the source bounds the number of held
//! messages.
//!
//! ```text
//!   PUBLISH from the source ─▶ waiting ─ window is open ─▶ sent ─ PUBACK or PUBCOMP ─▶ done ─ first in line ─▶
//!   acknowledged (QoS 1: PUBACK; QoS 2: PUBREC, and PUBCOMP when PUBREL comes)
//! ```
//!
//! When the target's connection is lost, all unfinished messages wait again, in order. When the source's connection is
//! lost, waiting messages are dropped, because the source resends them. Both cases can duplicate a message, even at QoS
//! 2, because the two sides share no state.

use super::{
    mapping::{Ends, Message, Unforwarded},
    settings::Entry,
    tally::Tally,
};
use raftmq_mqtt::codec::{
    Ack, AckType, EncodeError, OutgoingPublish, Packet, PacketId, Publish, QoS, ReasonCode,
    RetainHandling, Subscribe, SubscribeFilter, SubscribeFilters, SubscriptionOptions, Version,
};
use raftmq_net::mqtt_client::Broken;
use std::{collections::VecDeque, sync::Arc, time::Instant};

/// Reading from the source pauses when either side has this many unsent bytes.
const UNSENT_BYTES_MAX: usize = 1 << 20;
/// Reading from the source pauses when the pending messages reach this size.
const PENDING_BYTES_MAX: usize = 8 << 20;
/// Higher packet identifiers are for SUBSCRIBE, which shares its connection with PUBLISH in a two-way entry.
const PUBLISH_ID_MAX: u16 = 60_000;

/// The target's limits, from its CONNACK.
#[derive(Clone, Copy, Debug)]
pub(super) struct Target {
    pub version: Version,
    /// Maximum number of QoS 1 and 2 messages in flight.
    pub receive_maximum: u16,
    pub packet_bytes_max: u32,
    pub qos_max: QoS,
    pub retain_available: bool,
}

struct Pending {
    /// The acknowledgement to send to the source, if one is needed.
    answer: Option<(QoS, PacketId)>,
    /// `None`: nothing is to be forwarded.
    message: Option<Message>,
    taken_at: Instant,
    bytes: usize,
    state: State,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Waiting,
    Sent(PacketId),
    /// PUBREC has been received.
    Released(PacketId),
    Done,
}

/// One entry's messages.
pub(super) struct Relay {
    entry: Arc<Entry>,
    pub ends: Ends,
    tally: Arc<Tally>,
    /// In order of arrival.
    pending: VecDeque<Pending>,
    pending_bytes: usize,
    /// Number of pending messages that are in flight to the target.
    in_flight: usize,
    target: Option<Target>,
    last_packet_id: u16,
    has_subscribed: bool,
    /// Encoded packets to send.
    pub to_source: Vec<u8>,
    pub to_target: Vec<u8>,
}

impl Relay {
    pub fn new(entry: Arc<Entry>, ends: Ends, tally: Arc<Tally>) -> Relay {
        Relay {
            entry,
            ends,
            tally,
            pending: VecDeque::new(),
            pending_bytes: 0,
            in_flight: 0,
            target: None,
            last_packet_id: 0,
            has_subscribed: false,
            to_source: Vec::new(),
            to_target: Vec::new(),
        }
    }

    /// Whether the source may send more.
    pub fn wants_more(&self) -> bool {
        self.pending.len() < usize::from(self.entry.remote.receive_maximum)
            && self.pending_bytes < PENDING_BYTES_MAX
            && self.to_source.len() < UNSENT_BYTES_MAX
            && self.to_target.len() < UNSENT_BYTES_MAX
    }

    /// Counts a QoS 0 message for which there is no space.
    pub fn count_refused(&self) {
        self.tally.dropped(Unforwarded::Refused);
    }

    /// Messages that are not acknowledged to the source yet.
    pub fn pending(&self) -> usize {
        self.pending.len()
    }

    /// Handles the source's CONNACK. With `session_present`, the earlier subscription still exists.
    pub fn source_is_up(&mut self, version: Version, session_present: bool) {
        let filters: Vec<_> = match &self.entry.prefixed {
            Some(prefixed) => prefixed
                .iter()
                .map(|one| subscription(&one.filter, one.qos))
                .collect(),
            None => vec![subscription(&self.entry.filter, self.entry.source_qos)],
        };
        // Before MQTT 5, every SUBSCRIBE makes the server resend its retained messages. The first SUBSCRIBE is still
        // needed, because the file may have changed.
        if self.has_subscribed && session_present && version != Version::V5 {
            return;
        }
        self.has_subscribed = true;
        // Some brokers take only a few filters in one packet.
        for (filter, packet_id) in filters.chunks(1).zip(subscribe_ids()) {
            let subscribe = Subscribe {
                packet_id,
                subscription_identifier: None,
                user_properties: Default::default(),
                filters: SubscribeFilters::new(filter),
            };
            // Encoding cannot fail: the filter has been validated.
            let _ = subscribe.encode(version, u32::MAX, &mut self.to_source);
        }
    }

    /// Handles the loss of the source's connection. The source will resend all unacknowledged messages.
    pub fn source_is_down(&mut self) {
        self.to_source.clear();
        self.pending
            .retain(|pending| pending.state != State::Waiting);
        for pending in &mut self.pending {
            pending.answer = None;
        }
        self.pending_bytes = self.pending.iter().map(|pending| pending.bytes).sum();
        self.settle();
    }

    /// Handles the target's CONNACK.
    pub fn target_is_up(&mut self, target: Target, now: Instant) {
        self.target = Some(target);
        self.pump(now);
    }

    /// Handles the loss of the target's connection. Unacknowledged messages are resent on the next one.
    pub fn target_is_down(&mut self) {
        self.target = None;
        self.to_target.clear();
        self.in_flight = 0;
        for pending in &mut self.pending {
            if pending.state != State::Done {
                pending.state = State::Waiting;
            }
        }
    }

    /// Handles a packet from the source.
    ///
    /// # Errors
    /// The connection must be closed.
    pub fn handle_source_packet(
        &mut self,
        packet: &Packet<'_>,
        now: Instant,
    ) -> Result<(), Broken> {
        match packet {
            Packet::Publish(publish) => {
                self.take(publish, now)?;
                self.settle();
                self.pump(now);
            }
            Packet::PubRel(ack) => {
                Ack::encode_success(AckType::PubComp, ack.packet_id, &mut self.to_source);
            }
            Packet::SubAck(ack) => {
                let refused = ack.reason_codes.iter().find(|code| is_failure(*code));
                if let Some(code) = refused {
                    let problem = format!("the subscription is refused: {code:?}");
                    // The other topics of a two-way entry still work.
                    if self.entry.prefixed.is_none() {
                        return Err(Broken(problem));
                    }
                    self.tally.failed(&self.entry, &problem);
                }
            }
            Packet::PingResp => {}
            other => return Err(unexpected(other)),
        }
        Ok(())
    }

    /// Handles a packet from the target.
    ///
    /// # Errors
    /// As [`handle_source_packet`](Self::source_says).
    pub fn handle_target_packet(
        &mut self,
        packet: &Packet<'_>,
        now: Instant,
    ) -> Result<(), Broken> {
        match packet {
            Packet::PubAck(ack) => self.answered(ack, now),
            Packet::PubRec(ack) if is_failure(ack.reason_code) => self.answered(ack, now),
            Packet::PubRec(ack) => {
                let id = ack.packet_id;
                if let Some(pending) = self.find(id) {
                    pending.state = State::Released(id);
                }
                // Send PUBREL even for an unknown packet identifier, so that the QoS 2 flow completes.
                Ack::encode_success(AckType::PubRel, id, &mut self.to_target);
                Ok(())
            }
            Packet::PubComp(ack) => {
                let done = Ack::new(ack.packet_id, ReasonCode::Success);
                self.answered(&done, now)
            }
            Packet::PingResp => Ok(()),
            other => Err(unexpected(other)),
        }
    }

    fn take(&mut self, publish: &Publish<'_>, now: Instant) -> Result<(), Broken> {
        if publish.properties.topic_alias().is_some() {
            return Err(Broken(
                "it uses topic aliases, which it was not offered".into(),
            ));
        }
        let answer = publish.packet_id.map(|id| (publish.qos, id));
        let message = match self.entry.forwarded(publish, &self.ends) {
            Ok(_) if answer.is_none() && self.target.is_none() => Err(Unforwarded::NotConnected),
            found => found,
        };
        let message = message.map_err(|why| self.tally.dropped(why)).ok();
        if message.is_none() && answer.is_none() {
            return Ok(());
        }
        let size = |message: &Message| message.payload.len() + message.properties.len();
        let bytes = message.as_ref().map_or(0, size);
        self.pending_bytes += bytes;
        self.pending.push_back(Pending {
            answer,
            bytes,
            state: match message {
                Some(_) => State::Waiting,
                None => State::Done,
            },
            message,
            taken_at: now,
        });
        Ok(())
    }

    /// Handles PUBACK, PUBCOMP, or a PUBREC with a failure code.
    fn answered(&mut self, ack: &Ack<'_>, now: Instant) -> Result<(), Broken> {
        let is_full = ack.reason_code == ReasonCode::QuotaExceeded;
        let Some(pending) = self.find(ack.packet_id) else {
            return Ok(());
        };
        // A full target may have space later, so retry. A retained message may be permanently too large.
        if is_full
            && pending
                .message
                .as_ref()
                .is_some_and(|message| !message.retain)
        {
            return Err(Broken("it cannot accept more messages now".into()));
        }
        pending.state = State::Done;
        pending.message = None;
        self.in_flight = self.in_flight.saturating_sub(1);
        match is_failure(ack.reason_code) {
            true => self.tally.dropped(Unforwarded::Refused),
            false => self.tally.forwarded(),
        }
        self.settle();
        self.pump(now);
        Ok(())
    }

    fn find(&mut self, id: PacketId) -> Option<&mut Pending> {
        let is_it = |state| state == State::Sent(id) || state == State::Released(id);
        self.pending.iter_mut().find(|pending| is_it(pending.state))
    }

    /// Acknowledges finished messages to the source, in order of arrival.
    fn settle(&mut self) {
        while let Some(first) = self.pending.front() {
            if first.state != State::Done {
                return;
            }
            match first.answer {
                Some((QoS::ExactlyOnce, id)) => {
                    Ack::encode_success(AckType::PubRec, id, &mut self.to_source);
                }
                Some((_, id)) => Ack::encode_success(AckType::PubAck, id, &mut self.to_source),
                None => {}
            }
            self.pending_bytes -= first.bytes;
            self.pending.pop_front();
        }
    }

    /// Sends waiting messages up to the target's Receive Maximum.
    fn pump(&mut self, now: Instant) {
        let Some(target) = self.target else { return };
        for place in 0..self.pending.len() {
            if self.in_flight >= usize::from(target.receive_maximum) {
                break;
            }
            let is_waiting = self.pending[place].state == State::Waiting;
            if is_waiting {
                self.send(place, target, now);
            }
        }
        self.settle();
    }

    fn send(&mut self, place: usize, target: Target, now: Instant) {
        let packet_id = self.next_packet_id();
        let pending = &mut self.pending[place];
        let Some(message) = &pending.message else {
            pending.state = State::Done;
            return;
        };
        let age_seconds = now.saturating_duration_since(pending.taken_at).as_secs();
        let expiry = message.expiry_seconds.map(u64::from);
        if expiry.is_some_and(|expiry| expiry <= age_seconds) {
            pending.state = State::Done;
            self.tally.dropped(Unforwarded::Expired);
            return;
        }
        let qos = message.qos.min(target.qos_max);
        let left = expiry.and_then(|expiry| u32::try_from(expiry - age_seconds).ok());
        let mut packet = OutgoingPublish::new(&message.topic, &message.payload);
        packet.qos = qos;
        packet.retain = message.retain && target.retain_available;
        packet.packet_id = Some(packet_id);
        packet.forwardable = &message.properties;
        packet.message_expiry_interval = left;
        let encoded = packet.encode(target.version, target.packet_bytes_max, &mut self.to_target);
        pending.state = match (encoded, qos) {
            (Ok(()), QoS::AtMostOnce) => State::Done,
            (Ok(()), _) => State::Sent(packet_id),
            (Err(_), _) => State::Done,
        };
        match (encoded, qos) {
            (Ok(()), QoS::AtMostOnce) => self.tally.forwarded(),
            (Ok(()), _) => {
                self.in_flight += 1;
                self.last_packet_id = packet_id.get();
            }
            (Err(EncodeError::FieldTooLong), _) => self.tally.dropped(Unforwarded::BadTopic),
            (Err(_), _) => self.tally.dropped(Unforwarded::TooLarge),
        }
    }

    /// The identifier is free: identifiers are assigned in sequence, and outnumber the pending messages.
    fn next_packet_id(&self) -> PacketId {
        PacketId::new(self.last_packet_id % PUBLISH_ID_MAX + 1).unwrap_or(PacketId::MIN)
    }
}

fn subscribe_ids() -> impl Iterator<Item = PacketId> {
    (PUBLISH_ID_MAX + 1..=u16::MAX).filter_map(PacketId::new)
}

fn subscription(filter: &str, qos: QoS) -> SubscribeFilter<'_> {
    SubscribeFilter {
        filter,
        options: SubscriptionOptions {
            qos,
            no_local: !raftmq_mqtt::topic::is_shared(filter),
            retain_as_published: true,
            retain_handling: RetainHandling::SendIfNew,
        },
    }
}

fn is_failure(code: ReasonCode) -> bool {
    code as u8 >= 0x80
}

fn unexpected(packet: &Packet<'_>) -> Broken {
    match packet {
        Packet::Disconnect(disconnect) => Broken(format!(
            "it has closed the connection: {:?}",
            disconnect.reason_code
        )),
        other => Broken(format!("it has sent {:?}", other.packet_type())),
    }
}
