//! Decides which messages of its stream a connector sends.

use super::letters::Letters;
use crate::{
    inbound::PUBLISHER_PREFIX,
    run::{Run, Setback},
    status::State,
    stored::Connector,
};
use raftmq_connector_api::{Direction, Message};
use raftmq_mqtt::{
    publication::{FrameSeries, Origin},
    stream_filter::is_id_from,
    topic,
};
use raftmq_store::{StoredEntry, streams::Salts};

pub(super) struct Selection<'r> {
    /// Empty: all topics.
    filters: &'r [String],
    /// Whether an inbound connector can read from this kind of target.
    can_loop: bool,
}

impl Connector {
    /// Whether it sends a message of its stream that has this topic.
    pub fn sends(&self, topic: &str) -> bool {
        is_selected(self.filters(), topic)
    }

    fn filters(&self) -> &[String] {
        match self.definition.stream {
            Some(_) => &self.definition.topics,
            // An own stream has only messages that matched when they arrived.
            None => &[],
        }
    }
}

fn is_selected(filters: &[String], name: &str) -> bool {
    filters.is_empty() || filters.iter().any(|filter| topic::matches(filter, name))
}

impl<'r> Selection<'r> {
    pub fn of(run: &'r Run) -> Selection<'r> {
        Selection {
            filters: run.connector.filters(),
            can_loop: run.target.settings(Direction::In).is_some(),
        }
    }

    /// An expired message matches, too: its expiry is for subscribers, and the target is to get all that was acknowledged.
    pub fn matches(&self, message: &Message<'_>) -> bool {
        is_selected(self.filters, message.publication.topic)
    }

    /// Whether an inbound connector has brought back a message that was sent from this stream. The header with its id
    /// has become a user property then. Sending it again would go on for ever.
    pub fn has_looped(&self, message: &Message<'_>) -> bool {
        let publication = &message.publication;
        self.can_loop
            && publication.origin == Origin::Bridge
            && publication.publisher.starts_with(PUBLISHER_PREFIX)
            && message
                .properties()
                .user
                .iter()
                .any(|(_, value)| is_id_from(value, message.origin))
    }
}

/// The messages of consecutive entries.
#[derive(Default)]
pub(super) struct Selected<'e> {
    pub messages: Vec<Message<'e>>,
    /// For each message, the number of its entry. A dead letter has another than its message.
    pub numbers: Vec<u64>,
    pub looped: u64,
}

pub(super) fn damaged(why: String) -> Setback {
    Setback::Failed(State::Misconfigured, why)
}

pub(super) fn select<'e>(
    entries: &'e [StoredEntry],
    origin: &'e str,
    salts: &Salts,
    selection: &Selection<'_>,
    letters: &Letters,
) -> Result<Selected<'e>, Setback> {
    let (mut selected, mut frames) = (Selected::default(), FrameSeries::default());
    selected.messages.reserve(entries.len());
    for entry in entries {
        let (sequence, at_ms) = (entry.sequence, entry.at_ms);
        let parsed = frames.parse(&entry.frame);
        let (publication, _) =
            parsed.map_err(|error| damaged(format!("message {sequence} is damaged: {error}")))?;
        let message = Message {
            origin,
            sequence,
            salt: salts.of(sequence, entry.written_ms),
            at_ms,
            user: &entry.user,
            publication,
        };
        if !selection.matches(&message) || letters.has_message(sequence) {
            continue;
        }
        if selection.has_looped(&message) {
            selected.looped += 1;
        } else {
            selected.messages.push(message);
            selected.numbers.push(sequence);
        }
    }
    Ok(selected)
}
