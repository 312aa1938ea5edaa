//! Chooses the members of share groups for this shard's messages, and again when a member has left or is busy.
//! [`raftmq_mqtt::share`] has the strategies.

use super::balance::Balancer;
use crate::{
    node::{
        router::{Chooser, GroupMember},
        strikes::Subscriber,
    },
    shard::{deliver::set_aside::Screened, publish::Publishing},
};
use raftmq_mqtt::{codec::QoS, publication::Publication};
use raftmq_store::queues::Source;

impl<'s> Publishing<'s> {
    #[inline]
    pub(crate) fn balancer(&self, publication: &Publication<'_>) -> Balancer<'s> {
        let (engine, clock) = (self.engine, self.clock);
        Balancer {
            engine,
            now_ms: clock.steady_ms(),
            is_pinned: publication.qos == QoS::AtMostOnce || self.extensions.share_strategy.pins(),
        }
    }

    #[inline]
    pub(crate) fn chooser<'p>(&self, publication: &Publication<'p>) -> Chooser<'p> {
        Chooser {
            strategy: self.extensions.share_strategy,
            node: self.engine.node_id.into(),
            publisher: publication.publisher,
            topic: publication.topic,
        }
    }

    /// Reassigns the waiting messages of a member once the table has ended its session with this `epoch`.
    pub(crate) fn member_removed(&mut self, client_id: &str, epoch: u64) {
        for message in self
            .deliverer
            .left_members
            .removed(client_id, epoch, self.clock.now)
        {
            self.pass_to_successor(client_id, &message.publication());
        }
    }

    /// Passes a job that its busy member has handed on to the next member, where it arrives with this count of `hops`.
    pub(crate) fn pass_to_next_member(&mut self, job: &Publication<'_>, hops: usize) {
        let Some(from) = job.target else { return };
        let route = self.route(job.topic);
        let group = route.groups().iter().find(|g| *g.name == *from.group);
        let Some(member) = group.and_then(|g| self.balancer(job).next(g, from)) else {
            return self.deliverer.lose(from.client_id, job);
        };
        let owned_at = self.deliverer.output.begin_relay();
        if member.is_queued() && job.qos != QoS::AtMostOnce {
            let job = Publication {
                target: None,
                ..*job
            };
            self.publish_to_member(&job, from.group, member, Source::Unchecked, None);
        } else {
            self.send_after_hops(job, (from.group, member), hops);
        }
        self.deliverer.output.owns_clients_at(owned_at);
    }

    /// Sends a job to the shard of a member, where it arrives with this count of `hops`.
    pub(super) fn send_after_hops(
        &mut self,
        job: &Publication<'_>,
        (group, member): (&str, &GroupMember),
        hops: usize,
    ) {
        let mut packed_ids = vec![[0; 4]; hops + 1];
        packed_ids[0] = member.subscription_id.to_le_bytes();
        self.send_to_member(job, (group, member), &packed_ids, None);
    }

    /// Passes a message for a member that has left to another member.
    pub(crate) fn pass_to_successor(&mut self, client_id: &str, publication: &Publication<'_>) {
        let route = self.route(publication.topic);
        let name = publication.target.map_or("", |target| target.group);
        if self
            .deliverer
            .screen(Subscriber::Group(name), client_id, publication)
            == Screened::SetAside
        {
            return;
        }
        let group = route.groups().iter().find(|g| *g.name == *name);
        let chooser = self.chooser(publication);
        let (expiry, now_ms) = (publication.expiry, self.clock.steady_ms());
        let has_expired = expiry.is_some_and(|expiry| expiry.remaining_seconds(now_ms).is_none());
        let group = group.filter(|_| !has_expired);
        let member = group
            .and_then(|group| chooser.successor(group, client_id, || route.advance_round_robin()));
        let Some(member) = member else {
            self.deliverer.lose(client_id, publication);
            return;
        };
        let member = group.map_or(member, |group| {
            self.balancer(publication).member(group, member)
        });
        let undirected = Publication {
            target: None,
            ..*publication
        };
        let owned_at = self.deliverer.output.begin_relay();
        self.publish_to_member(&undirected, name, member, Source::Unchecked, None);
        self.deliverer.output.owns_clients_at(owned_at);
    }
}
