//! Formats events as the lines of an event stream. Limits the events per second, counts the excess, and sends a comment
//! when idle.

use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::{self, BoxStream, Stream};
use raftmq_api_types::{FeedState, Skipped};
use raftmq_telemetry::event::{Budget, Told};
use schemars::JsonSchema;
use serde::Serialize;

use super::sources::Heard;
use crate::event_row::Row;

/// Events per second of one listener, from all nodes together.
const EVENTS_PER_SECOND: u32 = 1_000;
/// Maximum delay before skipped events are reported.
const SKIPPED_TOLD_AFTER: Duration = Duration::from_secs(1);
/// A comment (WHATWG HTML §9.2.6). Readers ignore it, and it keeps proxies from closing the connection.
pub(crate) const COMMENT: &str = ": nothing happened\n\n";

/// The data of an event.
#[derive(JsonSchema)]
#[schemars(untagged, rename = "TailData")]
#[expect(
    dead_code,
    reason = "it names the shapes for the description; each is written by itself"
)]
pub(super) enum TailData<'a> {
    Event(Row<'a>),
    Skipped(Skipped<'a>),
    FeedState(FeedState<'a>),
    /// The end of a trace.
    Ended {
        event: &'static str,
    },
}

/// Formats the merged events of the nodes.
pub(super) struct Lines {
    heard: BoxStream<'static, Heard<Told>>,
    heartbeat: Duration,
    started: Instant,
    budget: Budget,
    /// Skipped events not reported yet.
    skipped: u64,
}

impl Lines {
    pub(super) fn new(heard: BoxStream<'static, Heard<Told>>, heartbeat: Duration) -> Self {
        Self {
            heard,
            heartbeat,
            started: Instant::now(),
            budget: Budget::new(EVENTS_PER_SECOND),
            skipped: 0,
        }
    }

    pub(super) fn into_stream(self) -> impl Stream<Item = Bytes> + Send {
        stream::unfold(self, async |mut lines| {
            let next = lines.next().await?;
            Some((Bytes::from(next), lines))
        })
    }

    async fn next(&mut self) -> Option<String> {
        loop {
            let patience = match self.skipped {
                0 => self.heartbeat,
                _ => SKIPPED_TOLD_AFTER,
            };
            match tokio::time::timeout(patience, self.heard.next()).await {
                Ok(None) => return None,
                Ok(Some(heard)) => {
                    let now_ms = u64::try_from(self.started.elapsed().as_millis());
                    if let Some(text) = self.write(&heard, now_ms.unwrap_or(u64::MAX)) {
                        return Some(text);
                    }
                }
                Err(_) if self.skipped > 0 => return Some(self.tell_skipped()),
                Err(_) => return Some(COMMENT.to_owned()),
            }
        }
    }

    /// `None`: nothing to be written now.
    fn write(&mut self, heard: &Heard<Told>, now_ms: u64) -> Option<String> {
        match heard {
            Heard::Told {
                told: Told::Skipped(count),
                ..
            } => {
                self.skipped += count;
                None
            }
            Heard::Told {
                told: Told::Event(event),
                ..
            } => {
                if !self.budget.take(now_ms) {
                    self.skipped += 1;
                    return None;
                }
                let mut text = self.tell_skipped();
                text += &line(event.kind.name().as_str(), &Row::from(event.as_ref()));
                Some(text)
            }
            Heard::Listening { node_id } => Some(node_state("listening", *node_id, None)),
            Heard::Unreachable { node_id, error } => {
                Some(node_state("unreachable", *node_id, Some(error)))
            }
        }
    }

    /// Empty when nothing was left out.
    fn tell_skipped(&mut self) -> String {
        let event = "skipped";
        match std::mem::take(&mut self.skipped) {
            0 => String::new(),
            count => line(event, &Skipped { event, count }),
        }
    }
}

pub(crate) fn node_state(event: &'static str, node_id: u64, error: Option<&str>) -> String {
    let state = FeedState {
        event,
        node_id,
        error,
    };
    line(event, &state)
}

/// JSON has no line breaks outside of its strings, and in them they are escaped: one `data` line.
pub(crate) fn line(event: &str, data: &impl Serialize) -> String {
    match serde_json::to_string(data) {
        Ok(json) => format!("event: {event}\ndata: {json}\n\n"),
        Err(error) => {
            tracing::error!(%error, event, "an event could not be written as JSON");
            String::new()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftmq_telemetry::event::{Event, EventClient, EventKind};
    use std::sync::Arc;

    fn lines() -> Lines {
        Lines::new(Box::pin(stream::empty()), Duration::from_secs(15))
    }

    fn heard(told: Told) -> Heard<Told> {
        Heard::Told { node_id: 2, told }
    }

    fn event(client_id: &str) -> Heard<Told> {
        let client = EventClient {
            client_id: client_id.into(),
            username: None,
            peer: Some(([10, 0, 0, 9], 1_234).into()),
        };
        let kind = EventKind::Disconnected {
            reason: "gone".into(),
            reason_code: None,
        };
        heard(Told::Event(Arc::new(Event {
            node_id: 2,
            at_ms: 0,
            client,
            kind,
        })))
    }

    #[test]
    fn an_event_is_its_name_and_one_line_of_json() {
        let text = lines().write(&event("a\nb"), 0).unwrap();
        assert_eq!(
            text,
            "event: disconnected\ndata: {\"event\":\"disconnected\",\"node_id\":2,\"at_ms\":0,\"at\":\"\",\
             \"clientid\":\"a\\nb\",\"ip_address\":\"10.0.0.9\",\"port\":1234,\"reason\":\"gone\"}\n\n"
        );
    }

    #[test]
    fn events_beyond_the_rate_are_counted_and_reported_with_the_next_event() {
        let mut lines = lines();
        let written = (0..1_005).filter_map(|_| lines.write(&event("c"), 999));
        assert_eq!(written.count(), 1_000);
        let text = lines.write(&event("next"), 1_000).unwrap();
        let skipped =
            "event: skipped\ndata: {\"event\":\"skipped\",\"count\":5}\n\nevent: disconnected";
        assert!(text.starts_with(skipped), "{text}");
    }

    #[test]
    fn the_skipped_counts_of_the_nodes_are_added_up() {
        let mut lines = lines();
        for count in [2, 3] {
            assert_eq!(lines.write(&heard(Told::Skipped(count)), 0), None);
        }
        assert!(lines.tell_skipped().contains("\"count\":5"));
        assert_eq!(lines.tell_skipped(), "");
    }
}
