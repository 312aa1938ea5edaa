//! Streams the events of one node to another, in batches and with heartbeats.
//!
//! A partitioned or hung node does not end its stream. So an idle node sends heartbeats, and the receiver treats a long
//! silence as the loss of the node.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::{self, BoxStream};
use raftmq_proto::v1;
use tonic::{Status, Streaming};

use super::NodeError;
use crate::node::EventFeed;
use raftmq_telemetry::event::{Event, Told};

/// Heartbeat interval of a node without events.
const SIGN_OF_LIFE: Duration = Duration::from_secs(1);
/// The shortest silence after which a node counts as lost, regardless of the query deadline.
const SILENCE_MIN: Duration = Duration::from_secs(3);
/// Maximum events in one message.
const BATCH_EVENTS: usize = 64;

/// Encodes a feed as replies to the listening peer.
pub(super) fn to_peer(feed: EventFeed) -> BoxStream<'static, Result<v1::EventsReply, Status>> {
    let batches = Box::pin(feed.ready_chunks(BATCH_EVENTS));
    let replies = stream::unfold(batches, async |mut batches| {
        let reply = match tokio::time::timeout(SIGN_OF_LIFE, batches.next()).await {
            Err(_) => Ok(v1::EventsReply::default()),
            Ok(Some(batch)) => reply(batch),
            Ok(None) => return None,
        };
        Some((reply, batches))
    });
    Box::pin(replies)
}

fn reply(batch: Vec<Result<Told, NodeError>>) -> Result<v1::EventsReply, Status> {
    let mut reply = v1::EventsReply::default();
    for told in batch {
        match told.map_err(|error| Status::unavailable(error.to_string()))? {
            Told::Event(event) => reply.events.push(event.as_ref().into()),
            Told::Skipped(count) => reply.skipped += count,
        }
    }
    Ok(reply)
}

/// Decodes a peer's replies into a feed. `peer` is its name in errors, and `deadline` is the query deadline.
pub(super) fn from_peer(
    replies: Streaming<v1::EventsReply>,
    peer: String,
    deadline: Duration,
) -> EventFeed {
    let arriving = Arriving {
        replies,
        peer,
        silence_max: deadline.max(SILENCE_MIN),
        waiting: VecDeque::new(),
    };
    let told = stream::try_unfold(arriving, async |mut arriving| {
        let told = arriving.next().await?;
        Ok(Some((told, arriving)))
    });
    Box::pin(told)
}

struct Arriving {
    replies: Streaming<v1::EventsReply>,
    peer: String,
    silence_max: Duration,
    /// The rest of one message.
    waiting: VecDeque<Told>,
}

impl Arriving {
    async fn next(&mut self) -> Result<Told, NodeError> {
        loop {
            if let Some(told) = self.waiting.pop_front() {
                return Ok(told);
            }
            let arrived = tokio::time::timeout(self.silence_max, self.replies.message()).await;
            match arrived {
                Ok(Ok(Some(reply))) => self.waiting = unpack(reply),
                Ok(Ok(None)) => return Err(self.lost("it ended the stream of its events")),
                Ok(Err(status)) => return Err(self.lost(status.message())),
                Err(_) => return Err(self.lost("it has been silent for too long")),
            }
        }
    }

    fn lost(&self, why: &str) -> NodeError {
        NodeError::Unreachable(format!("{}: {why}", self.peer))
    }
}

fn unpack(reply: v1::EventsReply) -> VecDeque<Told> {
    let mut skipped = reply.skipped;
    let mut told = VecDeque::with_capacity(reply.events.len() + 1);
    for row in reply.events {
        match Event::from_wire(row) {
            Some(event) => told.push_back(Told::Event(Arc::new(event))),
            None => skipped += 1,
        }
    }
    if skipped > 0 {
        told.push_back(Told::Skipped(skipped));
    }
    told
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_of_an_unknown_kind_is_counted_as_skipped() {
        let reply = v1::EventsReply {
            events: vec![v1::EventRow::default()],
            skipped: 2,
        };
        assert_eq!(unpack(reply), [Told::Skipped(3)]);
    }

    #[test]
    fn a_heartbeat_yields_no_event() {
        assert!(unpack(v1::EventsReply::default()).is_empty());
    }
}
