//! Links: publications that go straight from the publisher's node to the subscribers' nodes.
//!
//! One long-lived stream per (sender, receiver) carries batches with sequence numbers. The sender keeps unacknowledged
//! batches and resends them after a reconnect, and the receiver drops duplicates. So while both nodes run, no message
//! is lost, duplicated or reordered (guarantee G6).
//!
//! | module | concern |
//! | --- | --- |
//! | [`outbox`] | unsent and unacknowledged batches for a peer |
//! | [`sender`] | the stream to a peer |
//! | [`transmitter`] | who writes the batches |
//! | [`framing`] | the bytes of a stream |
//! | [`receiver`] | the streams from peers |
//! | [`distribution`] | from batches into the shards |
//! | [`progress`] | which batches of a peer have arrived, and when they are acknowledged |
//! | [`registry`] | the set of links, and requests to a peer |
//! | [`host`] | what the links need from their node |
//! | [`vitals`] | the health of a link |
//! | [`cluster_log`] | logs which nodes answer, and whether this one serves |

mod cluster_log;
mod distribution;
mod framing;
mod host;
mod outbox;
mod progress;
mod receiver;
mod registry;
mod sender;
mod transmitter;
mod vitals;

pub(crate) use host::{Host, Inbox};
pub use outbox::{Chunk, Link};
pub use progress::BatchGate;
pub use receiver::LinkService;
pub(crate) use registry::follow_members;
pub use registry::{LinkList, Links};
pub use vitals::LinkStatus;

/// Takes a batch as if a peer had sent it.
#[cfg(test)]
pub(crate) fn receive(host: std::sync::Arc<Host>, batch: raftmq_proto::v1::LinkBatch) {
    let mut distribution = distribution::Distribution::new(host, progress::Progress::new().into());
    distribution.distribute(&[batch]).expect("intact frames");
}
