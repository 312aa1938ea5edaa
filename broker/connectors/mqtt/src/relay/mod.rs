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
//!
//! This file has the source's side, and `sending` the target's. `answers` applies the rule for messages that fail, and
//! `extras` has the messages that do not come from the source's connection. `order` keeps older values from arriving last.

use super::{
    from_stream::Stored,
    mapping::{Ends, Message, Retain, Unforwarded},
    mirror::{Ledger, Treatment},
    pace::{SendWindow, Throttle},
    pending::{Pending, State, description},
    refused_topics::{Failure, RefusedTopics},
    settings::{Direction, Entry},
    subscriptions::Subscriptions,
    tally::Tally,
};
use parking_lot::Mutex;
use raftmq_connector_api::retry::Triage;
use raftmq_mqtt::codec::{Ack, AckType, Packet, PacketId, Publish, QoS, ReasonCode, Version};
use raftmq_net::{
    connect_request::{DELETION_COPY, RAISED_MESSAGE},
    mqtt_client::{Broken, Unreadable},
};
use raftmq_telemetry::token_bucket::Rate;
use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
    time::{Duration, Instant},
};

mod answers;
mod extras;
mod order;
mod sending;
mod trimming;

use answers::Plan;
pub(super) use extras::{Ahead, Extras};

/// Reading from the source pauses when either side has this many unsent bytes.
const UNSENT_BYTES_MAX: usize = 1 << 20;
/// Reading from the source pauses when the pending messages reach this size.
const PENDING_BYTES_MAX: usize = 8 << 20;

/// The target's limits, from its CONNACK and from the file.
#[derive(Clone, Copy, Debug)]
pub(super) struct Target {
    pub version: Version,
    /// Maximum number of QoS 1 and 2 messages in flight.
    pub receive_maximum: u16,
    pub packet_bytes_max: u32,
    pub qos_max: QoS,
    pub retain_available: bool,
    pub rate: Option<Rate>,
}

/// Where the relay keeps a message.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    /// In `pending`.
    Window(usize),
    /// A dead letter that is tried again.
    Letter(usize),
    /// A probe from behind the window.
    Ahead,
}

/// The connection to the target.
struct Connection {
    target: Target,
    pace: SendWindow,
    opened_at: Instant,
    /// Number of pending messages that are in flight.
    in_flight: usize,
    /// When the last retained message was sent with QoS 0.
    unconfirmed_at: Option<Instant>,
    /// The oldest message in flight, and the tick at which it became the oldest.
    oldest: Option<(PacketId, Instant)>,
    /// When a waiting message may be sent, if only the time holds it back.
    wake_at: Option<Instant>,
    /// Until then, a slow line may still carry the oldest message.
    transfer_ends_at: Instant,
    /// The reason code of the target's DISCONNECT.
    disconnect: Option<ReasonCode>,
}

/// One entry's messages.
pub(super) struct Relay {
    pub entry: Arc<Entry>,
    /// The removed entries whose messages can be in the same session at the source, the oldest first.
    pub inherited: Vec<Arc<Entry>>,
    pub ends: Ends,
    tally: Arc<Tally>,
    /// In order of arrival.
    pending: VecDeque<Pending>,
    pending_bytes: usize,
    /// When the last message was acknowledged to the source.
    settled_at: Option<Instant>,
    connection: Option<Connection>,
    last_packet_id: u16,
    /// Whether a connection to the target has failed. Until then QoS 0 messages wait for the first one.
    has_failed: bool,
    /// Whether retained messages go with at least QoS 1, because one of them may have ended a connection.
    confirms_retained: bool,
    /// The retained messages at which the target has closed, and when. Each reconnect would bring them again.
    unwanted: HashMap<u64, Instant>,
    unmarked: trimming::Unmarked,
    /// Set if the relay's direction mirrors retained messages.
    pub ledger: Option<Arc<Mutex<Ledger>>>,
    throttle: Throttle,
    triage: Triage,
    /// While the position holds: the number of the oldest open message, and the next step.
    plan: Option<(u64, Plan)>,
    /// The messages below this number were in flight when a connection ended, and go one at a time.
    isolated_below: u64,
    /// Whether the last failure was a step towards a result, so that a long wait for the next connection is pointless.
    pub is_advancing: bool,
    /// Set if the last answer on the present connection was a refusal.
    last_refusal: Option<Failure>,
    pub topics: RefusedTopics,
    pub extras: Extras,
    pub order: order::Order,
    /// The last [`Pending::number`], and the last [`Pending::sent_as`].
    arrivals: u64,
    packets: u64,
    pub subscriptions: Subscriptions,
    /// Encoded packets to send.
    pub to_source: Vec<u8>,
    pub to_target: Vec<u8>,
}

impl Relay {
    pub fn new(entry: Arc<Entry>, ends: Ends, tally: Arc<Tally>) -> Relay {
        Relay {
            subscriptions: Subscriptions::new(&entry),
            entry,
            inherited: Vec::new(),
            ends,
            tally,
            pending: VecDeque::new(),
            pending_bytes: 0,
            settled_at: None,
            connection: None,
            last_packet_id: 0,
            has_failed: false,
            confirms_retained: false,
            unwanted: HashMap::new(),
            unmarked: trimming::Unmarked::default(),
            ledger: None,
            throttle: Throttle::default(),
            triage: Triage::default(),
            plan: None,
            isolated_below: 0,
            is_advancing: false,
            last_refusal: None,
            topics: RefusedTopics::default(),
            extras: Extras::default(),
            order: order::Order::default(),
            arrivals: 0,
            packets: 0,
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
    pub fn count_refused(&self, publish: &Publish<'_>) {
        self.tally.dropped(Unforwarded::Refused);
        if let Some(ledger) = self.ledger.as_ref().filter(|_| publish.retain) {
            ledger.lock().is_push_due = true;
        }
    }

    /// Deletes the retained message of a topic at the target.
    pub fn delete_retained(&mut self, topic: String, now: Instant) {
        let message = Message::deletion(topic, self.entry.direction, &self.ends);
        self.hold(Pending::new(None, Some(message), now));
        self.pump(now);
    }

    /// Messages that are not acknowledged to the source yet.
    pub fn pending(&self) -> usize {
        self.pending.len()
    }

    /// The number of messages that the relay has finished.
    pub fn settled(&self) -> u64 {
        self.arrivals - self.pending.len() as u64
    }

    /// Takes over the source's session from these removed entries. Call it for each connection to the source.
    pub fn inherit(&mut self, removed: Vec<Arc<Entry>>) {
        // A stream is one subscription, whatever the filters are.
        let subscribed = removed.iter().filter(|old| !old.reads_stream());
        self.subscriptions
            .inherit(subscribed.flat_map(|old| old.filters()));
        self.inherited = removed;
    }

    /// How long the oldest message has been the oldest, and its description.
    pub fn stall(&self, now: Instant) -> Option<(Duration, String)> {
        let first = self.pending.front()?;
        let since = first
            .taken_at
            .max(self.settled_at.unwrap_or(first.taken_at));
        Some((now.saturating_duration_since(since), first.description()))
    }

    /// When the stream captured the oldest message, in Unix milliseconds.
    pub fn oldest_stored_ms(&self) -> Option<u64> {
        Some(self.pending.front()?.message.as_ref()?.stored?.at_ms)
    }

    /// Handles the source's CONNACK.
    pub fn source_is_up(&mut self, version: Version, session_present: bool) {
        self.subscriptions
            .source_is_up(version, session_present, &mut self.to_source);
    }

    /// Handles the loss of the source's connection. The source will resend all unacknowledged messages.
    pub fn source_is_down(&mut self, now: Instant) {
        self.subscriptions.source_is_down();
        self.to_source.clear();
        self.pending
            .retain(|pending| pending.state != State::Waiting);
        for pending in &mut self.pending {
            pending.answer = None;
        }
        self.pending_bytes = self.pending.iter().map(|pending| pending.bytes).sum();
        self.settle(now);
    }

    /// Repeats refused subscriptions.
    ///
    /// # Errors
    /// A SUBACK is overdue, and the connection must be closed.
    pub fn watch_source(&mut self, now: Instant) -> Result<(), Broken> {
        self.subscriptions.tick(now, &mut self.to_source)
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
                self.pump(now);
            }
            Packet::PubRel(ack) => {
                Ack::encode_success(AckType::PubComp, ack.packet_id, &mut self.to_source);
            }
            Packet::SubAck(ack) => match self.subscriptions.answered(ack) {
                Some(problem) if self.entry.prefixed.is_none() => return Err(Broken(problem)),
                // The other topics of a two-way entry still work.
                Some(problem) => self.tally.failed(&self.entry, &problem),
                None => {}
            },
            Packet::UnsubAck(ack) => self.subscriptions.ended(ack.packet_id),
            Packet::PingResp => {}
            other => return Err(unexpected(other)),
        }
        Ok(())
    }

    /// Acknowledges and drops a PUBLISH that cannot be read. Otherwise the source would repeat it for ever.
    pub fn skip(&mut self, unreadable: &Unreadable, now: Instant) {
        let (why, because) = match unreadable.bytes > self.entry.remote.packet_bytes_max as usize {
            true => (Unforwarded::TooLarge, "it exceeds v5.maximum_packet_size"),
            false => (
                Unforwarded::BadTopic,
                "its topic or its properties are malformed",
            ),
        };
        let message = description(&unreadable.topic, unreadable.bytes, unreadable.qos, None);
        self.tally.lost(why, format!("{message}: {because}"));
        let answer = unreadable.packet_id.map(|id| (unreadable.qos, id));
        self.hold(Pending::new(answer, None, now));
        self.settle(now);
    }

    fn take(&mut self, publish: &Publish<'_>, now: Instant) -> Result<(), Broken> {
        if publish.properties.topic_alias().is_some() {
            return Err(Broken(
                "it uses topic aliases, which it was not offered".into(),
            ));
        }
        let answer = publish.packet_id.map(|id| (publish.qos, id));
        let mut marks = publish.properties.subscription_identifiers();
        let mark = marks.next().map(|id| id.get());
        let mark = mark.filter(|_| self.entry.direction == Direction::Egress);
        let original = Publish {
            qos: match mark {
                Some(RAISED_MESSAGE | DELETION_COPY) => QoS::AtMostOnce,
                _ => publish.qos,
            },
            ..*publish
        };
        let stored = self.entry.reads_stream().then(|| Stored::of(publish));
        if let Some(stored) = stored.filter(|it| it.gap > 0) {
            self.tally.missed(stored);
        }
        if let Some(packet_id) = publish.packet_id {
            self.extras.last_taken = Some((packet_id, stored.map_or(0, |stored| stored.sequence)));
        }
        let Some(entry) = self.entry.sender_of(&self.inherited, publish) else {
            self.hold(Pending::new(answer, None, now));
            return Ok(());
        };
        // An entry that is leaving does not mirror, but its backlog can have deletions.
        let owes_deletions = entry.is_leaving && entry.retain == Retain::AsReceived;
        let treatment = match &self.ledger {
            Some(ledger) if publish.retain => ledger.lock().judge(entry, publish, mark, now),
            None if mark == Some(DELETION_COPY) && !owes_deletions => Treatment::Skip,
            _ => Treatment::Forward,
        };
        let is_deletion = self.ledger.is_some() && publish.retain && publish.payload.is_empty();
        let can_wait = answer.is_some() || is_deletion || !self.has_failed;
        let mapped = match treatment {
            Treatment::Forward => entry.forwarded(&original, &self.ends),
            Treatment::Restore => entry.forwarded(&original, &self.ends.without_remote()),
            Treatment::Skip => {
                self.hold(Pending::new(answer, None, now));
                return Ok(());
            }
        };
        let message = match mapped {
            Ok(_) if !can_wait && self.connection.is_none() => Err(Unforwarded::NotConnected),
            // Nothing repairs a lost deletion.
            Ok(message) if is_deletion => Ok(Message {
                qos: message.qos.max(QoS::AtLeastOnce),
                ..message
            }),
            found => found,
        };
        let why = message.as_ref().err().copied();
        let mut pending = Pending::new(answer, message.ok(), now);
        match why {
            Some(why @ Unforwarded::BadTopic) => {
                let message =
                    description(publish.topic, publish.payload.len(), publish.qos, stored);
                let text = format!("{message}: it has no valid topic at the target");
                pending.state = self.set_aside(stored.map(|stored| stored.sequence), why, text);
            }
            Some(why) => self.tally.dropped(why),
            None => {}
        }
        self.hold(pending);
        Ok(())
    }

    fn hold(&mut self, mut pending: Pending) {
        if pending.message.is_some() || pending.answer.is_some() {
            self.arrivals += 1;
            pending.number = self.arrivals;
            // The new message can be a probe.
            if let Some((_, Plan::Refused(at))) = &mut self.plan
                && pending.is_open()
            {
                *at = pending.taken_at;
            }
            self.pending_bytes += pending.bytes;
            self.pending.push_back(pending);
        }
    }

    /// Acknowledges finished messages to the source, in order of arrival.
    fn settle(&mut self, now: Instant) {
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
            self.settled_at = Some(now);
        }
    }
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
