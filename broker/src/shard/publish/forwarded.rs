//! Delivers the messages that other shards, other nodes and the table have routed to this shard.

use super::route::Routes;
use crate::{
    metrics::counters,
    shard::{
        Shard,
        deliver::{Deliverer, borrow_deliverer, retained::publication_of},
    },
};
use raftmq_mqtt::publication::{Origin, Publication};
use raftmq_proto::v1;
use raftmq_store::table::Epoch;

/// Finds this shard's subscribers for messages that began elsewhere. It cannot answer a publisher or stage a command.
pub(crate) struct Forwarded<'s> {
    routes: &'s mut Routes,
    deliverer: Deliverer<'s>,
}

impl Forwarded<'_> {
    /// Delivers a batch of frames from another shard or node. The sender routed them with its table at log index
    /// `routed_at`.
    pub(in crate::shard) fn deliver_frames(&mut self, mut frames: &[u8], routed_at: u64) {
        while !frames.is_empty() {
            let (publication, rest) = match Publication::parse(frames) {
                Ok(parsed) => parsed,
                Err(error) => {
                    // Frames are checked where they enter the node.
                    tracing::error!(%error, "a batch of messages is damaged, and the rest of it is lost: a bug in raftmq");
                    return;
                }
            };
            frames = rest;
            if publication.target.is_some() {
                self.deliverer.deliver_directed(&publication);
                continue;
            }
            let route = self.routes.get(publication.topic, &mut self.deliverer);
            let from = route.publisher_session(&publication, self.deliverer.sessions);
            self.deliverer.deliver_upto(
                &publication,
                &route.own,
                from,
                Epoch::last_of(routed_at).into(),
            );
        }
    }

    /// Counts a will of this node's client, and notifies plugins. The will itself arrives like a forwarded message: when
    /// the table publishes it, every node delivers it to its own subscribers (MQTT 5 §3.1.2.5).
    pub(crate) fn count_will(&mut self, will: &v1::Message) {
        let route = self.routes.get(&will.topic, &mut self.deliverer);
        if let Some(publication) = publication_of(will, Origin::Will) {
            self.deliverer.reporter().notify_publish_of(&publication);
        }
        let counters = self.deliverer.counters;
        counters.add(counters::published(Origin::Will), 1);
        if route.is_empty() {
            counters.add(counters::nonsubscribed(Origin::Will), 1);
        }
    }
}

impl Shard {
    pub(crate) fn forwarded(&mut self) -> Forwarded<'_> {
        Forwarded {
            routes: &mut self.routes,
            deliverer: borrow_deliverer!(self),
        }
    }
}
