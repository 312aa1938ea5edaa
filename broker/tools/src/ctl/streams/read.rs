//! `stream read`: messages as JSON lines.
//!
//! The command reads pages up to the end of the stream. With `--follow` it then takes server-sent events. After any
//! failure it reads pages again, from the number behind the last message that it has printed.

use super::{FRESH, filter, path, place, status};
use crate::ctl::{
    Failure,
    encoding::query,
    event_source::{Event, EventSource},
    output::{count, json, name, note, print, terminal, warn},
    request::{Server, typed},
};
use clap::Args;
use raftmq_api::client::Reply;
use raftmq_api_types::StreamRow;
use raftmq_api_types::{StreamEnd, StreamGap, StreamMessage, StreamPage};
use serde::Deserialize;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The messages to ask for in one request. The node also limits the bytes of a page.
const PAGE_MESSAGES: u64 = 1_000;
/// The pause before another attempt.
const RETRY: Duration = Duration::from_secs(1);
/// A node writes a comment every 15 s, so a longer silence means a dead connection.
const SILENCE_MAX: Duration = Duration::from_secs(20);
/// A message has at most 256 MiB, and escapes make JSON six times as long.
const EVENT_BYTES_MAX: usize = 6 * 256 * 1024 * 1024;
const TOO_MANY_REQUESTS: u16 = 429;

/// The messages to print.
#[derive(Debug, PartialEq, Args)]
pub struct Read {
    /// Name of the stream
    name: String,
    /// The first message: earliest, latest, a sequence number, an RFC 3339 time, or a time ago such as -2h
    #[arg(long, value_name = "START", default_value = "earliest", value_parser = place, allow_hyphen_values = true)]
    from: String,
    /// The last message: a sequence number, an RFC 3339 time, or a time ago [default: the end of the stream]
    #[arg(long, value_name = "END", value_parser = place, allow_hyphen_values = true, conflicts_with = "follow")]
    until: Option<String>,
    /// Only messages with a topic that matches this filter
    #[arg(long, value_name = "FILTER", value_parser = filter)]
    topic: Option<String>,
    /// Print at most this many messages
    #[arg(long, value_name = "MESSAGES", value_parser = clap::value_parser!(u64).range(1..))]
    limit: Option<u64>,
    /// Wait for new messages. After a broken connection, go on without a gap or a repeat
    #[arg(short, long)]
    follow: bool,
}

/// The reason why reading has stopped early.
enum Stop {
    /// A later attempt, or another node, can succeed.
    ForNow(Failure),
    ForGood(Failure),
}

impl From<Failure> for Stop {
    fn from(failure: Failure) -> Stop {
        match failure {
            Failure::Client(_) => Stop::ForNow(failure),
            _ => Stop::ForGood(failure),
        }
    }
}

/// The progress of the command.
struct Reading {
    wish: Read,
    server: Server,
    /// The stream when the command began.
    stream: StreamRow,
    /// The number of the next message. `None` until a node has resolved `--from`.
    next: Option<u64>,
    remaining: u64,
    /// Whether standard error has said that the command tries again.
    is_interrupted: bool,
}

impl Read {
    pub(super) async fn run(self, server: &Server) -> Result<(), Failure> {
        let mut reading = Reading {
            stream: status::get(server, &self.name).await?,
            server: server.clone(),
            next: None,
            remaining: self.limit.unwrap_or(u64::MAX),
            is_interrupted: false,
            wish: self,
        };
        match reading.wish.follow {
            false => reading.read_once().await,
            true => tokio::select! {
                ended = reading.follow() => ended,
                () = terminal::output_closed() => Ok(()),
            },
        }
    }
}

impl Reading {
    async fn read_once(&mut self) -> Result<(), Failure> {
        // Publishers may be faster than the reader of the output, so the end of the stream must not move.
        let last = self.stream.last_sequence;
        match (self.pages(last).await, self.next) {
            (Ok(()), _) => Ok(()),
            (Err(Stop::ForNow(failure)), Some(next)) => Err(Failure::Refused(format!(
                "{failure}\n'--from {next}' reads the rest."
            ))),
            (Err(Stop::ForNow(failure) | Stop::ForGood(failure)), _) => Err(failure),
        }
    }

    async fn follow(&mut self) -> Result<(), Failure> {
        loop {
            match self.attempt().await {
                Ok(()) => return Ok(()),
                Err(Stop::ForGood(failure)) => return Err(failure),
                Err(Stop::ForNow(_)) if self.is_interrupted => {}
                Err(Stop::ForNow(failure)) => {
                    let why = failure.to_string();
                    let why = why.lines().next().unwrap_or_default().trim_end_matches('.');
                    warn(&format!("{why}; trying again"));
                    self.is_interrupted = true;
                }
            }
            sleep(RETRY).await;
            if let Ok(server) = self.server.choose_again().await {
                self.server = server;
            }
        }
    }

    /// Follows the stream on one node, up to the limit.
    async fn attempt(&mut self) -> Result<(), Stop> {
        let stream: StreamRow = parsed(&self.get(&(path(&self.wish.name) + FRESH)).await?.body)?;
        // The numbers of the new stream begin at 1 again.
        if stream.created_at != self.stream.created_at {
            let why = format!("stream {} was deleted and added again", name(&stream.name));
            return Err(Stop::ForGood(Failure::Refused(why)));
        }
        self.pages(u64::MAX).await?;
        match self.remaining {
            0 => Ok(()),
            _ => self.events().await,
        }
    }

    /// Prints pages up to the limit, the end of the stream, or the page with the number `last`.
    async fn pages(&mut self, last: u64) -> Result<(), Stop> {
        loop {
            let limit = self.remaining.min(PAGE_MESSAGES).to_string();
            let reply = self.get(&self.address("messages", Some(&limit))).await?;
            let page: StreamPage = parsed(&reply.body)?;
            report_gap(page.gap);
            let lines: String = page
                .items
                .iter()
                .map(|item| json(item.get()) + "\n")
                .collect();
            print(&lines)?;
            self.next = Some(page.next);
            self.remaining = self.remaining.saturating_sub(page.items.len() as u64);
            if page.at_end || page.next > last || self.remaining == 0 {
                return Ok(());
            }
        }
    }

    async fn events(&mut self) -> Result<(), Stop> {
        let (url, address) = (self.server.url().to_owned(), self.address("follow", None));
        let lost = |what: &str| Stop::ForNow(Failure::Refused(format!("{url} {what}")));
        let opened = timeout(SILENCE_MAX, self.server.follow(&address)).await;
        // If the refusal is final, the next attempt gets it for the stream or for a page, too.
        let mut incoming = opened
            .map_err(|_| lost("does not answer"))?
            .map_err(Stop::ForNow)?;
        if std::mem::take(&mut self.is_interrupted) {
            note(&format!("reading goes on at {url}"));
        }
        let mut source = EventSource::new(EVENT_BYTES_MAX);
        loop {
            let chunk = timeout(SILENCE_MAX, incoming.chunk()).await;
            let chunk = chunk
                .map_err(|_| lost("does not answer"))?
                .map_err(Failure::from)?;
            let chunk = chunk.ok_or_else(|| lost("has ended the connection"))?;
            for event in source.feed(&chunk)? {
                self.take(&event)?;
                if self.remaining == 0 {
                    return Ok(());
                }
            }
        }
    }

    fn take(&mut self, event: &Event) -> Result<(), Stop> {
        match &*event.name {
            "message" => {
                let message = parsed(event.data.as_bytes())?;
                let message: StreamMessage<'_> = typed(&message)?;
                print(&(json(&event.data) + "\n"))?;
                self.next = Some(message.sequence.saturating_add(1));
                self.remaining -= 1;
            }
            "gap" => {
                let gap: StreamGap = parsed(event.data.as_bytes())?;
                report_gap(gap.count);
                self.next = self.next.map(|next| next.saturating_add(gap.count));
            }
            "ended" => {
                let ended = parsed(event.data.as_bytes())?;
                let ended: StreamEnd<'_> = typed(&ended)?;
                return Err(Stop::ForNow(Failure::refused(ended.message)));
            }
            _ => {}
        }
        Ok(())
    }

    /// The path and query that read on from the current position.
    fn address(&self, resource: &str, limit: Option<&str>) -> String {
        let from = self
            .next
            .map_or_else(|| self.wish.from.clone(), |next| next.to_string());
        let parameters = [
            ("from", Some(&*from)),
            ("until", self.wish.until.as_deref()),
            ("topic", self.wish.topic.as_deref()),
            ("limit", limit),
        ];
        let given = parameters
            .into_iter()
            .filter_map(|(name, value)| Some((name, value?)));
        format!("{}/{resource}{}", path(&self.wish.name), query(given))
    }

    async fn get(&self, path: &str) -> Result<Reply, Stop> {
        let reply = self.server.try_get(path).await?;
        match reply.status {
            200..=299 => Ok(reply),
            TOO_MANY_REQUESTS | 500.. => Err(Stop::ForNow(self.server.refusal(&reply))),
            _ => Err(Stop::ForGood(self.server.refusal(&reply))),
        }
    }
}

fn report_gap(dropped: u64) {
    if dropped > 0 {
        let messages = count(dropped, "message", "messages");
        warn(&format!(
            "the stream has dropped {messages} that this command has not read"
        ));
    }
}

fn parsed<'a, T: Deserialize<'a>>(json: &'a [u8]) -> Result<T, Failure> {
    serde_json::from_slice(json).map_err(|error| Failure::Unreadable(error.to_string()))
}
