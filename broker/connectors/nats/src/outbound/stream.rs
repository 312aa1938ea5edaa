//! Publishes to JetStream in rounds. A round is sent at once, and the next begins when all its answers are there.
//!
//! JetStream can refuse one message and store the next, for example when a stream is full. So the messages of a round
//! must be unable to overtake each other:
//!
//! - On a single server they form a chain: each is stored only directly behind the one before. Another writer breaks
//!   the chain, too. The next round then begins at the break.
//! - In a cluster, a round is one message. A replicated stream can remember the id of a message that broke a chain, and
//!   then does not store its repeat. The same holds for an older server, whose mirrors and sources refuse chained messages.
//! - With `order=subject`, a round has different subjects.

use super::record::{FOLLOWS, Form, Record};
use crate::link::{Inbox, Link};
use async_nats::jetstream::{ErrorCode, publish::PublishAck, response::Response};
use async_nats::{Message, StatusCode};
use futures::future::BoxFuture;
use raftmq_connector_api::{Batch, Failure, Sink};
use std::collections::HashSet;
use tokio::time::timeout;

/// The most messages without an answer. A server refuses messages when 10,000 wait for one stream.
const ROUND_MESSAGES_MAX: usize = 1_024;

/// The first line of versions whose mirrors and sources both ignore the header of a chain.
const CHAINING_VERSION: [u32; 2] = [2, 12];

/// The order that the stream keeps.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    OfAll,
    OfEachSubject,
}

#[derive(Clone, Copy)]
enum Round {
    /// At most this many messages. The length doubles after a whole chain, and falls to the part before a break.
    Chain(usize),
    Single,
    DifferentSubjects,
}

enum Answer {
    Stored(PublishAck),
    Refused(async_nats::jetstream::Error),
    NoStream,
}

pub(super) struct StreamSink {
    link: Link,
    inbox: Inbox,
    form: Form,
    round: Round,
}

impl StreamSink {
    pub(super) fn new(link: Link, inbox: Inbox, form: Form, order: Order) -> Self {
        let server = link.client.server_info();
        // A leaf node has a domain or no JetStream, and can pass messages on to a cluster.
        let is_alone = server.jetstream && server.cluster.is_none() && server.domain.is_none();
        let version = server
            .version
            .split('.')
            .map(|number| number.parse().unwrap_or(0));
        let can_chain = is_alone && version.take(2).ge(CHAINING_VERSION);
        let round = match order {
            Order::OfEachSubject => Round::DifferentSubjects,
            Order::OfAll if can_chain => Round::Chain(1),
            Order::OfAll => Round::Single,
        };
        Self {
            link,
            inbox,
            form,
            round,
        }
    }

    fn next_round<'r>(&self, records: &'r [Record]) -> &'r [Record] {
        let length = match self.round {
            Round::Chain(length) => length,
            Round::Single => 1,
            Round::DifferentSubjects => {
                let mut subjects = HashSet::new();
                let first = records.iter().take(ROUND_MESSAGES_MAX);
                first
                    .take_while(|record| subjects.insert(&record.subject))
                    .count()
            }
        };
        &records[..length.min(records.len())]
    }

    /// Sends a round, and returns the answers in its order.
    async fn exchange(&mut self, round: &[Record]) -> Result<Vec<Answer>, Failure> {
        let (first, mut before) = (self.inbox.next, None);
        for record in round {
            let mut headers = record.header_map();
            if let (Round::Chain(_), Some(id)) = (self.round, before.replace(record.id.as_str())) {
                headers.insert(FOLLOWS, id);
            }
            let (subject, reply, payload) = (
                record.subject.clone(),
                self.inbox.new_subject(),
                record.payload.clone(),
            );
            let sent = self
                .link
                .client
                .publish_with_reply_and_headers(subject, reply, headers, payload)
                .await;
            sent.map_err(|error| self.link.broken(&error))?;
        }
        let mut answers = Vec::from_iter(round.iter().map(|_| None));
        let mut missing = round.len();
        while missing > 0 {
            let receiving = timeout(
                self.link.answer_time,
                self.link.receive(&mut self.inbox.answers),
            );
            let Ok(message) = receiving.await else {
                let text = format!(
                    "{} did not answer a message within {:?}",
                    self.link.name, self.link.answer_time
                );
                return Err(Failure::busy(text));
            };
            let message = message?;
            let index = self
                .inbox
                .number_of(&message)
                .and_then(|number| number.checked_sub(first));
            if let Some(slot) = index.and_then(|index| answers.get_mut(index as usize))
                && slot.is_none()
            {
                *slot = answer_of(&message);
                missing -= usize::from(slot.is_some());
            }
        }
        Ok(answers.into_iter().flatten().collect())
    }

    /// The number of messages before a break in the chain. `offset` is the place of the round in its batch.
    async fn count_stored(
        &mut self,
        round: &[Record],
        answers: Vec<Answer>,
        offset: usize,
    ) -> Result<usize, Failure> {
        for (index, (record, answer)) in round.iter().zip(answers).enumerate() {
            let error = match answer {
                Answer::Stored(stored) if stored.sequence > 0 => continue,
                Answer::Stored(_) => {
                    let name = &self.link.name;
                    return Err(Failure::busy(format!(
                        "{name} still works on an earlier copy of a message"
                    )));
                }
                Answer::NoStream => return Err(self.unanswered(&record.subject).await),
                Answer::Refused(error) => error,
            };
            return match error.error_code() {
                ErrorCode::STREAM_WRONG_LAST_MESSAGE_ID if index > 0 => Ok(index),
                // The header of the chain may be the excess.
                ErrorCode::STREAM_MESSAGE_EXCEEDS_MAXIMUM if index > 0 => Ok(index),
                ErrorCode::STREAM_MESSAGE_EXCEEDS_MAXIMUM
                | ErrorCode::STREAM_HEADER_EXCEEDS_MAXIMUM => Err(Failure::BadMessage {
                    index: Some(offset + index),
                    reason: error.to_string(),
                }),
                // A full stream may still take smaller messages.
                _ => Err(match self.link.refusal("a message", &error) {
                    Failure::Unavailable(text) => Failure::busy(text),
                    failure => failure,
                }),
            };
        }
        Ok(round.len())
    }

    /// Tells a missing stream from one that elects a leader.
    async fn unanswered(&mut self, subject: &str) -> Failure {
        match self.link.streams_of(subject).await {
            Ok(Some(names)) if !names.is_empty() => Failure::busy(format!(
                "a stream has no leader at present: {}",
                names.join(", ")
            )),
            Err(Failure::Unavailable(text)) => Failure::busy(text),
            _ => self.link.no_stream(subject),
        }
    }
}

impl Sink for StreamSink {
    fn write<'a>(&'a mut self, batch: Batch<'a>) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(async move {
            let records = self
                .form
                .records(batch.messages, self.link.client.max_payload())?;
            let carryover = self.link.carryover.clone();
            let sequences = Vec::from_iter(batch.messages.iter().map(|message| message.sequence));
            let is_confirmed = |sequence: &&u64| carryover.lock().confirmed.contains(*sequence);
            let mut done = sequences.iter().take_while(is_confirmed).count();
            while done < records.len() {
                let round = self.next_round(&records[done..]);
                let answers = self.exchange(round).await?;
                // A failure must not repeat the messages before it, because their ids may have left the duplicate window.
                let is_stored =
                    |answer: &&Answer| matches!(answer, Answer::Stored(it) if it.sequence > 0);
                let first_ones = &sequences[done..][..answers.iter().take_while(is_stored).count()];
                carryover.lock().confirmed.extend(first_ones);
                let stored = self.count_stored(round, answers, done).await?;
                if let Round::Chain(length) = &mut self.round {
                    *length = match stored == round.len() {
                        true => (*length).max(stored * 2).min(ROUND_MESSAGES_MAX),
                        false => stored,
                    };
                }
                done += stored;
            }
            Ok(())
        })
    }
}

/// `None`: a plain subscriber has answered.
fn answer_of(message: &Message) -> Option<Answer> {
    if message.status == Some(StatusCode::NO_RESPONDERS) {
        return Some(Answer::NoStream);
    }
    Some(match serde_json::from_slice(&message.payload).ok()? {
        Response::Ok(stored) => Answer::Stored(stored),
        Response::Err { error } => Answer::Refused(error),
    })
}
