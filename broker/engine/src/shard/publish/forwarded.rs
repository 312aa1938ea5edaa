//! Delivers the messages that other shards, other nodes and the table have routed to this shard.

use super::route::Routes;
use crate::{
    node::{metrics::counters, stored::publication_of, visit_budget::Budget},
    session::output::turn_budget::PACKET_COST,
    shard::{
        Shard,
        deliver::{Deliverer, borrow_deliverer},
    },
};
use raftmq_mqtt::{
    codec::QoS,
    publication::{FrameSeries, Origin, Publication},
};
use raftmq_proto::v1;
use raftmq_store::table::Epoch;

/// Finds this shard's subscribers for messages that began elsewhere. It cannot answer a publisher or stage a command.
pub(crate) struct Forwarded<'s> {
    routes: &'s mut Routes,
    deliverer: Deliverer<'s>,
}

impl Forwarded<'_> {
    /// Delivers a batch of frames from another shard or node, as far as `budget` and the turn allow, and returns the
    /// number of bytes consumed. The sender routed the frames with its table at log index `routed_at`.
    pub(crate) fn deliver_frames(
        &mut self,
        frames: &[u8],
        routed_at: u64,
        budget: &mut Budget,
    ) -> usize {
        let (mut left, mut series) = (frames, FrameSeries::default());
        while !left.is_empty() {
            let (publication, rest) = match series.parse(left) {
                Ok(parsed) => parsed,
                Err(error) => {
                    // Frames are checked where they enter the node.
                    tracing::error!(%error, "a batch of messages is damaged, and the rest of it is lost: a bug in raftmq");
                    return frames.len();
                }
            };
            if !self.deliver_within_budget(&publication, routed_at, budget) {
                break;
            }
            let turn = &mut self.deliverer.output.turn;
            turn.charge(PACKET_COST + publication.topic.len());
            left = rest;
            if turn.is_overdrawn() {
                break;
            }
        }
        frames.len() - left.len()
    }

    /// Delivers one publication of another shard or node. Returns `false` if `budget` does not allow that.
    #[inline(always)]
    pub(crate) fn deliver_within_budget(
        &mut self,
        publication: &Publication<'_>,
        routed_at: u64,
        budget: &mut Budget,
    ) -> bool {
        let bytes =
            publication.payload.len() + publication.properties.len() + publication.topic.len();
        let dirty = self.deliverer.output.dirty_count();
        if publication.target.is_some() {
            if !budget.try_charge(1, bytes, dirty) {
                return false;
            }
            self.deliverer.deliver_directed(publication);
            return true;
        }
        let resolved;
        let route = match self.routes.cached(publication.topic) {
            Some(route) if !route.lacks_subscribers(publication.qos) => route,
            _ if !budget.is_unlimited() => return false,
            _ => {
                resolved = match publication.qos {
                    QoS::AtMostOnce => self.routes.complete(publication.topic, &mut self.deliverer),
                    _ => self.routes.get(publication.topic, &mut self.deliverer),
                };
                &resolved
            }
        };
        // A visitor cannot start the task of a sweep.
        if (route.absent.is_some() && !budget.is_unlimited())
            || !budget.try_charge(route.own.len(), bytes, dirty)
        {
            return false;
        }
        route.deliver_absent(publication, routed_at, &mut self.deliverer);
        let from = route.publisher_session(publication, self.deliverer.sessions);
        let epoch_max = Epoch::last_of(routed_at).into();
        self.deliverer
            .deliver_upto(publication, &route.own, from, epoch_max);
        true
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
