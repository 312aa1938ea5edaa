//! Streams the events of one node to another, in batches and with heartbeats.
//!
//! A partitioned or hung node does not end its stream. So an idle node sends heartbeats, and the receiver treats a long
//! silence as the loss of the node.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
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

/// A peer's replies. `peer` is its name in errors, and `deadline` is the query deadline.
pub(super) fn replies<T: Send + 'static>(
    replies: Streaming<T>,
    peer: String,
    deadline: Duration,
) -> BoxStream<'static, Result<T, NodeError>> {
    let silence_max = deadline.max(SILENCE_MIN);
    let replies = stream::try_unfold((replies, peer), move |(mut replies, peer)| async move {
        let why = match tokio::time::timeout(silence_max, replies.message()).await {
            Ok(Ok(Some(reply))) => return Ok(Some((reply, (replies, peer)))),
            Ok(Ok(None)) => "it ended the stream of its events".to_owned(),
            Ok(Err(status)) => status.message().to_owned(),
            Err(_) => "it has been silent for too long".to_owned(),
        };
        Err(NodeError::Unreachable {
            node: peer,
            cause: why,
            is_tls: false,
        })
    });
    Box::pin(replies)
}

/// Decodes a peer's [`replies`] into a feed.
pub(super) fn from_peer(
    arriving: Streaming<v1::EventsReply>,
    peer: String,
    deadline: Duration,
) -> EventFeed {
    let told = replies(arriving, peer, deadline)
        .map_ok(|reply| stream::iter(unpack(reply)).map(Ok::<_, NodeError>));
    Box::pin(told.try_flatten())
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
