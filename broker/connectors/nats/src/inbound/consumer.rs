//! Reads a durable consumer in the order of its stream.
//!
//! JetStream repeats an unacknowledged message only after `ack_wait`, and delivers newer ones meanwhile. So a source
//! passes messages on only while it holds all outstanding ones. A new source waits until they are due, and pulls them
//! all. From then on, the numbers of the deliveries show that it has missed none.

use super::durable::{Consumer, Opened, State};
use super::unreadable::Search;
use super::{READ_WAIT, Translation, read_bytes};
use crate::link::{Inbox, Link};
use async_nats::{Message, Subject};
use bytes::Bytes;
use futures::future::BoxFuture;
use raftmq_connector_api::{Bookmark, Bookmarks, Break, Failure, Incoming, Place, Source};
use serde_json::{Value, json};
use std::{collections::VecDeque, time::Duration};
use tokio::time::{Instant, sleep, timeout};

const PULL_MESSAGES_MAX: usize = 2_000;
/// Room for subject and reply subject, which count against the bytes of a pull.
const SUBJECTS_BYTES: usize = 16 << 10;
/// A server ends a pull with a status, except in some races. This silence ends it, too.
const SILENCE_MAX: Duration = Duration::from_secs(3);
/// Covers the delay of the server's timer for `ack_wait`.
const TIMER_MARGIN: Duration = Duration::from_millis(250);
/// A server can count a message as outstanding that its stream has deleted. So the attempts to get all must end.
const CATCH_UP_ATTEMPTS: u32 = 3;

struct Delivery {
    message: Message,
    /// The subject for its acknowledgement.
    reply: Subject,
    /// Its number in the stream.
    sequence: u64,
    /// Its number among the consumer's deliveries.
    number: u64,
    /// When the stream has stored it, in Unix nanoseconds.
    stored_at: i64,
    /// The number of messages behind it.
    waiting: u64,
}

enum Phase {
    /// The outstanding messages are due at this time.
    CatchingUp { due: Instant, attempts: u32 },
    /// The next delivery must have this number.
    InStep { next: u64 },
}

pub(super) struct ConsumerSource {
    link: Link,
    inbox: Inbox,
    consumer: Consumer,
    translation: Translation,
    /// Comes before the phase, whose pulls would fail.
    search: Option<Search>,
    phase: Phase,
    pull_max: usize,
    waiting: u64,
    /// Pulled, and not yet read.
    ready: VecDeque<Delivery>,
    /// Read, and not yet committed.
    unacknowledged: Vec<Subject>,
    /// The time at which the stream was created.
    identity: Option<String>,
    /// Behind the messages that were read.
    place: Place,
    breaks: Vec<Break>,
}

impl ConsumerSource {
    pub(super) async fn new(
        mut link: Link,
        opened: Opened,
        translation: Translation,
    ) -> Result<Self, Failure> {
        let state = opened.consumer.existing_state(&mut link).await?;
        Ok(Self {
            inbox: link.inbox().await?,
            link,
            consumer: opened.consumer,
            translation,
            search: (state.has_repeats && state.outstanding > 0).then(|| Search::new(&state)),
            phase: Phase::CatchingUp {
                due: due_time(&state),
                attempts: 0,
            },
            pull_max: state.pull_max,
            waiting: state.waiting + state.outstanding as u64,
            ready: VecDeque::new(),
            unacknowledged: Vec::new(),
            identity: opened.identity,
            place: opened.place,
            breaks: opened.breaks,
        })
    }

    /// Returns the next unreadable message as a dead letter, so that the next commit takes it from the consumer.
    async fn set_aside(&mut self, mut search: Search) -> Result<Option<Incoming>, Failure> {
        let found = search.advance(&self.consumer, &mut self.link).await?;
        self.search = (!search.is_done()).then_some(search);
        let Some(stored) = found else {
            return Ok(None);
        };
        let Consumer { stream, name, .. } = &self.consumer;
        // The server needs only the sequence number.
        let reply = format!("$JS.ACK.{stream}.{name}.1.{}.0.0.0", stored.sequence);
        self.unacknowledged.push(reply.into());
        let incoming = self
            .translation
            .of(stored.message, Some((stream, stored.sequence)));
        Ok(incoming.map(|incoming| Incoming {
            fault: stored
                .fault
                .map(|why| format!("the NATS message cannot be read: {why}")),
            ..incoming
        }))
    }

    async fn catch_up(&mut self, due: Instant, attempts: u32) -> Result<(), Failure> {
        let mut state = self.consumer.existing_state(&mut self.link).await?;
        if state.outstanding > 0 {
            let left = due.saturating_duration_since(Instant::now());
            if !left.is_zero() {
                sleep(left.min(READ_WAIT)).await;
                return Ok(());
            }
            let mut held = Vec::new();
            while held.len() < state.outstanding {
                let count = (state.outstanding - held.len()).min(self.pull_max);
                match self.pull(count, json!({})).await? {
                    pulled if pulled.is_empty() => break,
                    pulled => held.extend(pulled),
                }
            }
            held.sort_by_key(|delivery| delivery.sequence);
            held.dedup_by_key(|delivery| delivery.sequence);
            state = self.consumer.existing_state(&mut self.link).await?;
            if held.len() < state.outstanding && attempts + 1 < CATCH_UP_ATTEMPTS {
                self.phase = Phase::CatchingUp {
                    due: due_time(&state),
                    attempts: attempts + 1,
                };
                return Ok(());
            }
            self.ready = held.into();
        }
        self.phase = Phase::InStep {
            next: state.delivered + 1,
        };
        self.waiting = state.waiting;
        Ok(())
    }

    async fn pull_in_step(&mut self, next: u64, messages_max: usize) -> Result<(), Failure> {
        let bytes = read_bytes(&self.link).max(self.link.client.max_payload() + SUBJECTS_BYTES);
        let count = messages_max.min(self.pull_max).clamp(1, PULL_MESSAGES_MAX);
        let pulled = self.pull(count, json!({"max_bytes": bytes})).await?;
        if !pulled
            .iter()
            .zip(next..)
            .all(|(delivery, number)| delivery.number == number)
        {
            let name = &self.consumer.name;
            return Err(Failure::Unavailable(format!(
                "another client has got messages of the consumer {name}"
            )));
        }
        self.phase = Phase::InStep {
            next: next + pulled.len() as u64,
        };
        self.waiting = match pulled.last() {
            Some(delivery) => delivery.waiting,
            // A consumer that is paused in NATS delivers nothing, too.
            None => self.consumer.existing_state(&mut self.link).await?.waiting,
        };
        self.ready = pulled.into();
        Ok(())
    }

    /// Waits for the first message, but not for further ones. `request` has further fields of the request.
    async fn pull(&mut self, count: usize, mut request: Value) -> Result<Vec<Delivery>, Failure> {
        request["batch"] = json!(count);
        request["no_wait"] = json!(true);
        request["expires"] = json!(READ_WAIT.as_nanos() as u64);
        let subject = format!(
            "{}.CONSUMER.MSG.NEXT.{}.{}",
            self.link.api, self.consumer.stream, self.consumer.name
        );
        let (number, reply) = (self.inbox.next, self.inbox.new_subject());
        let sent = self
            .link
            .client
            .publish_with_reply(subject, reply, request.to_string().into())
            .await;
        sent.map_err(|error| self.link.broken(&error))?;
        let mut pulled = Vec::new();
        while pulled.len() < count {
            let Ok(message) =
                timeout(SILENCE_MAX, self.link.receive(&mut self.inbox.answers)).await
            else {
                // Fails or hangs unless server and consumer are there.
                self.consumer.existing_state(&mut self.link).await?;
                break;
            };
            let message = message?;
            if message.reply.is_some() {
                let unreadable = || {
                    Failure::Unavailable(format!(
                        "{} sent a message without numbers",
                        self.link.name
                    ))
                };
                pulled.push(delivery_of(message).ok_or_else(unreadable)?);
            } else if self.inbox.number_of(&message) == Some(number) {
                self.check_end(&message)?;
                break;
            }
        }
        Ok(pulled)
    }

    fn check_end(&self, status: &Message) -> Result<(), Failure> {
        let code = status.status.map_or(0, |code| code.as_u16());
        let description = status.description.as_deref().unwrap_or("");
        let (server, name) = (&self.link.name, &self.consumer.name);
        let text =
            || format!("{server} refuses to deliver for the consumer {name}: {code} {description}");
        match (code, description) {
            (404 | 408, _) | (409, "Message Size Exceeds MaxBytes" | "Batch Completed") => Ok(()),
            _ if code == 400 || description.starts_with("Exceeded MaxRequest") => {
                Err(Failure::Misconfigured(text()))
            }
            _ => Err(Failure::Unavailable(text())),
        }
    }

    fn take_ready(&mut self, messages_max: usize) -> Vec<Incoming> {
        let (mut messages, mut bytes) = (Vec::new(), 0);
        while messages.len() < messages_max
            && bytes < read_bytes(&self.link)
            && let Some(delivery) = self.ready.pop_front()
        {
            bytes += delivery.message.length;
            self.unacknowledged.push(delivery.reply);
            let next = delivery.sequence.cast_signed().saturating_add(1);
            if next > self.place.next {
                let stamp = Some(delivery.stored_at);
                self.place = Place { next, stamp };
            }
            let place = (self.consumer.stream.as_str(), delivery.sequence);
            messages.extend(self.translation.of(delivery.message, Some(place)));
        }
        messages
    }
}

impl Source for ConsumerSource {
    fn read(&mut self, messages_max: usize) -> BoxFuture<'_, Result<Vec<Incoming>, Failure>> {
        Box::pin(async move {
            if let Some(search) = self.search.take() {
                return self.set_aside(search).await.map(Vec::from_iter);
            }
            match self.phase {
                _ if !self.ready.is_empty() => {}
                Phase::CatchingUp { due, attempts } => self.catch_up(due, attempts).await?,
                Phase::InStep { next } => self.pull_in_step(next, messages_max).await?,
            }
            Ok(self.take_ready(messages_max))
        })
    }

    fn commit(&mut self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async {
            let Some(last) = self.unacknowledged.pop() else {
                return Ok(());
            };
            let client = self.link.client.clone();
            for reply in std::mem::take(&mut self.unacknowledged) {
                let sent = client.publish(reply, Bytes::new()).await;
                sent.map_err(|error| self.link.broken(&error))?;
            }
            // The server takes acknowledgements in order, so its answer to the last covers all.
            let answer = self.link.guard(client.request(last, Bytes::new())).await?;
            answer.map_err(|error| self.link.broken(&error))?;
            Ok(())
        })
    }

    fn waiting(&self) -> Option<u64> {
        Some(self.waiting + self.ready.len() as u64)
    }

    fn take_breaks(&mut self) -> Vec<Break> {
        std::mem::take(&mut self.breaks)
    }

    fn bookmarks(&self) -> Bookmarks {
        let bookmark = Bookmark {
            identity: self.identity.clone(),
            places: [(0, self.place)].into(),
            ..Bookmark::default()
        };
        [(self.consumer.key.clone(), bookmark)].into()
    }

    fn short_bookmark(&self) -> Option<u64> {
        Some(
            self.consumer
                .short_bookmark(self.place.next.cast_unsigned()),
        )
    }
}

fn due_time(state: &State) -> Instant {
    Instant::now() + state.ack_wait + TIMER_MARGIN
}

/// The reply subject is `$JS.ACK.[DOMAIN.ACCOUNT.]STREAM.CONSUMER.ATTEMPT.SEQUENCE.NUMBER.TIME.WAITING`.
fn delivery_of(mut message: Message) -> Option<Delivery> {
    let reply = message.reply.take()?;
    let tokens = Vec::from_iter(reply.split('.'));
    let first = if tokens.len() == 9 { 5 } else { 7 };
    let at = |offset: usize| tokens.get(first + offset)?.parse::<u64>().ok();
    let (sequence, number, waiting) = (at(0)?, at(1)?, at(3)?);
    let stored_at = at(2)?.cast_signed();
    Some(Delivery {
        stored_at,
        message,
        reply,
        sequence,
        number,
        waiting,
    })
}
