//! A message that a connector could not pass on, as an entry of the stream of dead letters.
//!
//! The entry's frame is the message. Its place for a user name has the other fields, as JSON.

use raftmq_connector_api::Message;
use raftmq_mqtt::{publication::Publication, stream_filter::Salt};
use raftmq_store::{
    StoredEntry,
    streams::{Entry, StreamId},
};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;

/// A target's reason can quote the whole message.
const TEXT_BYTES_MAX: usize = 2048;

/// A dead letter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetter<'a> {
    /// Why the message was refused.
    pub reason: Cow<'a, str>,
    /// The message's number in the connector's stream; 0 for an inbound one.
    pub sequence: u64,
    /// When the broker received the message, in Unix milliseconds.
    pub at_ms: u64,
    /// The user name of the publisher; empty: none.
    pub user: Cow<'a, str>,
    /// The place of an inbound message in the target.
    pub source_id: Cow<'a, str>,
    /// Whether the message was a dead letter before.
    pub is_resent: bool,
    /// The number of rewinds before the letter.
    pub generation: u64,
    /// See [`Message::salt`].
    pub salt: Salt,
    /// `None`: only an operator sends it again.
    pub refusal: Option<Refusal>,
    /// The message. The topic of an inbound one need not be valid.
    pub publication: Publication<'a>,
}

/// The target's first refusal of a message, from which its automatic retries count. Streams and backups hold it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refusal {
    /// The first number of the letter. It gets another one when it moves to the end.
    pub number: u64,
    /// The cluster's steady time, in milliseconds.
    pub at_ms: u64,
}

/// Streams and backups hold it, so a field is never renamed or removed.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Label<'a> {
    reason: Cow<'a, str>,
    sequence: u64,
    at_ms: u64,
    user: Cow<'a, str>,
    source_id: Cow<'a, str>,
    is_resent: bool,
    generation: u64,
    salt: u64,
    is_salt_folded: bool,
    refusal: Option<Refusal>,
}

fn cut(text: &str, bytes_max: usize) -> &str {
    &text[..text.floor_char_boundary(bytes_max)]
}

impl<'a> DeadLetter<'a> {
    /// Decodes an entry. The entry's own number and time are those of the letter.
    ///
    /// # Errors
    /// The entry is damaged.
    pub fn parse(entry: &'a StoredEntry) -> Result<DeadLetter<'a>, String> {
        let damaged = |why: String| format!("dead letter {} is damaged: {why}", entry.sequence);
        let label: Label<'_> =
            serde_json::from_str(&entry.user).map_err(|error| damaged(error.to_string()))?;
        let (publication, _) =
            Publication::parse(&entry.frame).map_err(|error| damaged(error.to_string()))?;
        Ok(DeadLetter {
            reason: label.reason,
            sequence: label.sequence,
            at_ms: label.at_ms,
            user: label.user,
            source_id: label.source_id,
            is_resent: label.is_resent,
            generation: label.generation,
            salt: match label.salt {
                0 => Salt::Absent,
                number if label.is_salt_folded => Salt::Folded(number),
                number => Salt::Separate(number),
            },
            refusal: label.refusal,
            publication,
        })
    }

    /// The message as the sink first got it.
    pub fn message<'m>(&'m self, origin: &'m str) -> Message<'m> {
        Message {
            origin,
            salt: self.salt,
            sequence: self.sequence,
            at_ms: self.at_ms,
            user: &self.user,
            publication: self.publication,
        }
    }

    /// Appends the letter as an entry without a number.
    pub(crate) fn append_to(&self, stream: StreamId, now_ms: u64, out: &mut Vec<u8>) {
        let label = Label {
            reason: cut(&self.reason, TEXT_BYTES_MAX).into(),
            sequence: self.sequence,
            at_ms: self.at_ms,
            user: Cow::Borrowed(&self.user),
            source_id: cut(&self.source_id, TEXT_BYTES_MAX).into(),
            is_resent: self.is_resent,
            generation: self.generation,
            salt: self.salt.number(),
            is_salt_folded: matches!(self.salt, Salt::Folded(_)),
            refusal: self.refusal,
        };
        let publication = Publication {
            topic: cut(self.publication.topic, u16::MAX.into()),
            ..self.publication
        };
        let mut frame = Vec::new();
        publication.append_to(&mut frame);
        let entry = Entry {
            sequence: 0,
            at_ms: now_ms,
            user: &serde_json::json!(label).to_string(),
            frame: &frame,
        };
        entry.append_to(stream, out);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftmq_mqtt::{codec::QoS, publication::Origin};

    #[test]
    fn a_letter_keeps_its_message_and_cuts_long_texts() {
        let long = "ä\"".repeat(30_000);
        let letter = DeadLetter {
            reason: long.as_str().into(),
            sequence: 7,
            at_ms: 5,
            user: "u\n".into(),
            source_id: "s".into(),
            is_resent: true,
            generation: 2,
            salt: Salt::Folded(u64::MAX),
            refusal: Some(Refusal {
                number: 3,
                at_ms: 4,
            }),
            publication: Publication {
                topic: &long,
                payload: b"\xff\0",
                properties: b"",
                qos: QoS::AtLeastOnce,
                retain: true,
                expiry: None,
                origin: Origin::Client,
                publisher: "c",
                target: None,
            },
        };
        let mut bytes = Vec::new();
        letter.append_to(StreamId(1), 9, &mut bytes);
        let (entry, _) = Entry::parse(StreamId(1), &bytes).unwrap().unwrap();
        let stored = StoredEntry {
            sequence: 1,
            at_ms: entry.at_ms,
            written_ms: entry.at_ms,
            user: entry.user.into(),
            frame: entry.frame.to_vec().into(),
        };
        let mut expected = letter.clone();
        (expected.reason, expected.publication.topic) = (long[..2048].into(), &long[..65_535]);
        assert_eq!(DeadLetter::parse(&stored), Ok(expected));
    }
}
