//! Finds the outstanding messages of a consumer that the client library cannot read.
//!
//! The server stores any bytes as subject and headers, but the library ends the connection at a delivery that it cannot
//! parse. So a consumer that repeats messages is searched with requests whose answers are JSON and Base64.

use super::READ_WAIT;
use super::durable::{Consumer, State};
use crate::link::Link;
use async_nats::jetstream::ErrorCode;
use async_nats::{HeaderMap, HeaderName, HeaderValue, Message, StatusCode};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use raftmq_connector_api::Failure;
use serde_json::{Value, json};
use std::ops::RangeInclusive;
use tokio::time::Instant;

const GET: &str = "STREAM.MSG.GET";

/// A stored message, with those of its headers that can be read.
pub(super) struct Stored {
    pub message: Message,
    pub sequence: u64,
    /// Why the library cannot read it.
    pub fault: Option<&'static str>,
}

pub(super) struct Search {
    filters: Vec<String>,
    /// The sequence numbers that are left in this round.
    left: RangeInclusive<u64>,
    /// The first sequence number of this round.
    start: u64,
    last_delivered: u64,
    /// How many outstanding messages were not seen yet.
    missing: usize,
}

impl Search {
    /// Without an acknowledgement, a server can name no floor, although the consumer began at the end of a long stream.
    /// Then the rounds go back from the end, and double the searched part each time.
    pub(super) fn new(state: &State) -> Self {
        let last = state.last_delivered;
        let (floor, missing) = match state.ack_floor {
            0 => (
                last.saturating_sub(state.outstanding as u64),
                state.outstanding,
            ),
            floor => (floor, 0),
        };
        Self {
            filters: state.filters(),
            left: floor + 1..=last,
            start: floor + 1,
            last_delivered: last,
            missing,
        }
    }

    pub(super) fn is_done(&self) -> bool {
        self.left.is_empty() && (self.missing == 0 || self.start == 1)
    }

    /// Searches until it finds a message, or for the time of one read.
    pub(super) async fn advance(
        &mut self,
        consumer: &Consumer,
        link: &mut Link,
    ) -> Result<Option<Stored>, Failure> {
        let end = Instant::now() + READ_WAIT;
        while !self.is_done() && Instant::now() < end {
            if self.left.is_empty() {
                let searched = self.last_delivered + 1 - self.start;
                let start = self.start.saturating_sub(searched).max(1);
                (self.left, self.start) = (start..=self.start - 1, start);
            }
            let next = match self.next(consumer, link).await {
                // Most repeats have another cause, and need no permission for this request.
                Err(Failure::Misconfigured(why)) if why.contains(GET) => {
                    tracing::warn!(why, "cannot search NATS for unreadable messages");
                    (self.missing, self.left) = (0, RangeInclusive::new(1, 0));
                    break;
                }
                other => other?,
            };
            let last = *self.left.end();
            self.left = next.as_ref().map_or(last, |stored| stored.sequence) + 1..=last;
            self.missing = self.missing.saturating_sub(next.iter().len());
            if let Some(stored) = next.filter(|stored| stored.fault.is_some()) {
                return Ok(Some(stored));
            }
        }
        Ok(None)
    }

    /// The consumer's first message among those that are left in this round.
    async fn next(&self, consumer: &Consumer, link: &mut Link) -> Result<Option<Stored>, Failure> {
        let mut found = Vec::new();
        for filter in &self.filters {
            let request = json!({"seq": self.left.start(), "next_by_subj": filter});
            match link
                .ask(&format!("{GET}.{}", consumer.stream), &request)
                .await?
            {
                Ok(answer) => found.push(stored_of(&answer["message"]).ok_or_else(|| {
                    Failure::Unavailable(format!(
                        "{} sent a stored message in an unknown form",
                        link.name
                    ))
                })?),
                Err(error) if error.error_code() == ErrorCode::NO_MESSAGE_FOUND => {}
                Err(error) => return Err(link.refusal("a stored message", &error)),
            }
        }
        found.retain(|stored| self.left.contains(&stored.sequence));
        Ok(found.into_iter().min_by_key(|stored| stored.sequence))
    }
}

fn stored_of(message: &Value) -> Option<Stored> {
    // The server leaves out empty fields.
    let bytes = |name: &str| {
        BASE64_STANDARD
            .decode(message[name].as_str().unwrap_or(""))
            .ok()
    };
    let (subject, block, payload) = (message["subject"].as_str()?, bytes("hdrs")?, bytes("data")?);
    let (headers, is_whole) = readable_headers(&block);
    // JSON has the replacement character for each byte that is not UTF-8.
    let fault = if subject.contains(char::REPLACEMENT_CHARACTER) {
        Some("its subject is not UTF-8")
    } else if !block.is_empty() && subject.contains(char::is_whitespace) {
        Some("it has headers, and white space in its subject")
    } else {
        (!is_whole).then_some("a header is not UTF-8, or lacks a name of printable ASCII")
    };
    Some(Stored {
        sequence: message["seq"].as_u64()?,
        fault,
        message: Message {
            subject: subject.into(),
            reply: None,
            length: subject.len() + block.len() + payload.len(),
            payload: payload.into(),
            headers: Some(headers),
            status: None,
            description: None,
        },
    })
}

/// Also returns whether the library accepts the whole block.
fn readable_headers(block: &[u8]) -> (HeaderMap, bool) {
    let (text, mut headers) = (String::from_utf8_lossy(block), HeaderMap::new());
    let mut is_whole = str::from_utf8(block).is_ok();
    let is_utf8 = is_whole;
    let mut lines = text.lines().peekable();
    if let Some(first) = lines.next() {
        let status = first
            .strip_prefix("NATS/1.0")
            .and_then(|rest| rest.trim().split(' ').next());
        is_whole &=
            status.is_some_and(|code| code.is_empty() || code.trim().parse::<StatusCode>().is_ok());
    }
    while let Some(line) = lines.find(|line| !line.is_empty()) {
        let has_colon = line.contains(':');
        let mut line = line.to_owned();
        while let Some(more) = lines.next_if(|more| more.starts_with(char::is_whitespace)) {
            line.push_str(more);
        }
        let header = line
            .split_once(':')
            .filter(|_| has_colon)
            .and_then(|(name, value)| {
                Some((
                    name.parse::<HeaderName>().ok()?,
                    value.trim().parse::<HeaderValue>().ok()?,
                ))
            });
        match header {
            Some((name, value)) if is_utf8 || !line.contains(char::REPLACEMENT_CHARACTER) => {
                headers.append(name, value)
            }
            _ => is_whole = false,
        }
    }
    (headers, is_whole)
}
