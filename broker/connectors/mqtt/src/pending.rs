//! A message that the relay has received and not yet acknowledged to its source.

use super::{from_stream::Stored, mapping::Message};
use raftmq_connector_api::retry::TopicPlace;
use raftmq_mqtt::codec::{PacketId, QoS};
use raftmq_mqtt::text::{Keep, shortened};
use std::time::Instant;

pub(super) struct Pending {
    /// The acknowledgement to send to the source, if one is needed.
    pub answer: Option<(QoS, PacketId)>,
    /// `None`: nothing is to be forwarded.
    pub message: Option<Message>,
    pub taken_at: Instant,
    /// The size of topic, properties and payload.
    pub bytes: usize,
    pub state: State,
    /// Whether the message has been sent before, so that later ones may have overtaken it.
    pub is_repeated: bool,
    /// When the target first refused the message with 0x97 (Quota exceeded).
    pub refused_at: Option<Instant>,
    /// Counts the relay's messages in their order of arrival, from 1.
    pub number: u64,
    /// Counts the packets of the relay, whose order differs after a retry.
    pub sent_as: u64,
    /// Whether it has failed, and waits for a probe or for its turn as the oldest message.
    pub has_failed: bool,
    /// The connections that have ended while it was in flight.
    pub interruptions: u32,
    pub retain_test: RetainTest,
    /// Whether the target has acknowledged it. It can wait again afterwards, to restore the order of its topic.
    pub has_arrived: bool,
    /// Whether it was last sent as a probe.
    pub was_probe: bool,
    /// Whether the open letters of its topic have failed while it waited, so that it may overtake them.
    pub may_overtake: bool,
    /// Set for a dead letter of a round, which is sent only while it is open.
    pub occasion: Option<Occasion>,
}

/// The reason for a round of open letters.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Occasion {
    /// The next message of their topic waits.
    NextMessage,
    /// Their delay has passed.
    Schedule,
}

/// 0x97 (Quota exceeded) for a retained message can mean "later", or that the target cannot retain it. A copy without
/// RETAIN tells which.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RetainTest {
    Untested,
    /// The next or the present attempt is that copy.
    Testing,
    /// The target has accepted the copy.
    Delivered,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    Waiting,
    /// PUBACK, PUBREC or PUBCOMP is outstanding.
    Sent(PacketId),
    /// It is a dead letter with this sequence number, which the cluster has yet to store.
    Skipped(u64),
    Done,
}

impl Pending {
    pub fn new(answer: Option<(QoS, PacketId)>, message: Option<Message>, now: Instant) -> Pending {
        let size = |it: &Message| it.topic.len() + it.properties.len() + it.payload.len();
        Pending {
            answer,
            bytes: message.as_ref().map_or(0, size),
            state: match message {
                Some(_) => State::Waiting,
                None => State::Done,
            },
            message,
            taken_at: now,
            is_repeated: false,
            refused_at: None,
            number: 0,
            sent_as: 0,
            has_failed: false,
            interruptions: 0,
            retain_test: RetainTest::Untested,
            has_arrived: false,
            was_probe: false,
            may_overtake: false,
            occasion: None,
        }
    }

    pub fn is_in_flight(&self) -> bool {
        matches!(self.state, State::Sent(_))
    }

    /// Whether it waits or is in flight.
    pub fn is_open(&self) -> bool {
        matches!(self.state, State::Waiting | State::Sent(_))
    }

    /// Its number in the entry's stream.
    pub fn sequence(&self) -> Option<u64> {
        Some(self.message.as_ref()?.stored?.sequence)
    }

    /// Its place among the stream's messages for the same topic of the target.
    pub fn topic_place(&self) -> Option<TopicPlace> {
        let sequence = self.sequence()?;
        Some(TopicPlace::of(self.topic(), sequence))
    }

    pub fn topic(&self) -> &str {
        self.message.as_ref().map_or("", |message| &message.topic)
    }

    /// The topic, if the message has RETAIN.
    pub fn retained_topic(&self) -> Option<&str> {
        let message = self.message.as_ref().filter(|message| message.retain)?;
        Some(&message.topic)
    }

    /// Names the message for the operator.
    pub fn description(&self) -> String {
        self.message.as_ref().map_or_else(String::new, |message| {
            description(
                &message.topic,
                message.payload.len(),
                message.qos,
                message.stored,
            )
        })
    }
}

/// Names a message for the operator. The topic is quoted, and cut if it is long.
pub(super) fn description(topic: &str, bytes: usize, qos: QoS, stored: Option<Stored>) -> String {
    let topic = shortened(topic, Keep::Chars(300), "");
    let number = stored.map(|it| format!(", number {} of the stream", it.sequence));
    format!(
        "the message to {topic:?} ({bytes} bytes, QoS {}{})",
        qos.number(),
        number.unwrap_or_default()
    )
}
