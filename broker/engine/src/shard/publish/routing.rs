//! Routes publications that originate in this shard: from its clients, from the HTTP API, or after a delay.
//!
//! The route of a topic names its destinations: subscribers on this shard, *lanes* (other shards, and links to other
//! nodes), share groups, replicated queues, and the streams that capture the topic. To *stage* a message is to buffer
//! it for a destination until the shard's turn ends. A destination that must confirm the message adds a *condition*
//! to the publisher's acknowledgement, which is sent when all conditions are met.

use super::{
    Publishing,
    audience::Lanes,
    pending_acks::{OpenAck, Reception, ReplyTo},
    pledged_route::PledgedRoute,
    route::Route,
};
use crate::{
    node::{
        ids::{AckId, ShardId},
        metrics::counters,
        router::GroupMember,
    },
    session::{entries::SessionKey, output::Full},
};
use raftmq_mqtt::{
    codec::{QoS, ReasonCode},
    publication::{Origin, Publication, Target},
};
use raftmq_store::queues::Source;

/// Whether the answer waits until the table has the retained message, even with QoS 0. It does for an HTTP request and a
/// connector, whose further messages would otherwise pile up.
fn awaits_table(publication: &Publication<'_>, reply_to: &ReplyTo) -> bool {
    publication.retain
        && matches!(publication.origin, Origin::Admin | Origin::Bridge)
        && matches!(reply_to, ReplyTo::Admin(_))
}

impl Publishing<'_> {
    /// Sends a publication along its route. With QoS 1 and 2, answers `reply_to` once all required destinations have
    /// stored it.
    pub(crate) fn publish(
        &mut self,
        publication: &Publication<'_>,
        route: PledgedRoute,
        from: Option<SessionKey>,
        reply_to: ReplyTo,
    ) {
        // The cache lends the route until `give_back`. A pledge makes new subscribers wait for a retained message.
        let (mut borrowed, pledge) = route.into_parts();
        if borrowed.route.lacks_subscribers(publication.qos) {
            borrowed = (self.routes.complete(publication.topic, &mut self.deliverer)).into();
        }
        let route = &*borrowed.route;
        self.counters
            .add(counters::published(publication.origin), 1);
        let reason = match route.is_empty() {
            true => {
                self.counters
                    .add(counters::nonsubscribed(publication.origin), 1);
                ReasonCode::NoMatchingSubscribers
            }
            false => ReasonCode::Success,
        };
        let is_acknowledged = publication.qos != QoS::AtMostOnce;
        if is_acknowledged
            && self.needs_queues(publication.topic, publication.qos, route, &reply_to)
        {
            self.publish_replicated(publication, route, from, reply_to, pledge, reason);
            return self.routes.give_back(borrowed);
        }
        if let Some(streams) = route.streams() {
            self.capture_at_most_once(publication, streams, &reply_to);
        }
        // Only RETAIN, links and share groups can add a condition. Without one, `PendingAcks` needs no entry.
        let may_get_conditions =
            publication.retain || !route.lanes.links.is_empty() || route.has_groups();
        let client = reply_to.client();
        let mut reply_to = Some(reply_to);
        let open = reply_to
            .take_if(|reply_to| {
                may_get_conditions && (is_acknowledged || awaits_table(publication, reply_to))
            })
            .map(|reply_to| self.acknowledger().defer(reply_to));
        let ack = open.as_ref().map(OpenAck::id);
        if !route.own.is_empty() {
            self.deliverer.deliver_local(publication, &route.own, from);
        }
        route.deliver_absent(publication, self.routes.routed_at(), &mut self.deliverer);
        let delivery_ack = ack.filter(|_| is_acknowledged);
        self.stage_for_lanes(publication, &route.lanes, delivery_ack);
        if route.has_groups() {
            self.publish_to_groups(publication, route, Source::Unchecked, delivery_ack);
        }
        if publication.retain {
            self.retain(publication, client, ack, pledge);
        }
        match (open, reply_to) {
            (Some(open), _) => self.all_conditions_added(open, reason),
            (None, Some(reply_to)) => self.acknowledger().answer(reply_to, reason),
            (None, None) => {}
        }
        self.routes.give_back(borrowed);
    }

    /// Stages a publication for other shards and nodes.
    #[inline]
    pub(crate) fn stage_for_lanes(
        &mut self,
        publication: &Publication<'_>,
        lanes: &Lanes,
        ack: Option<AckId>,
    ) {
        for shard in &lanes.shards {
            self.stage_for_shard(*shard, publication);
        }
        for link in &lanes.links {
            self.stage_for_link(*link, publication, ack);
        }
    }

    pub(crate) fn publish_to_groups(
        &mut self,
        publication: &Publication<'_>,
        route: &Route,
        source: Source,
        ack: Option<AckId>,
    ) {
        for (group, member) in route.chosen_members(self.chooser(publication)) {
            let member = self.balancer(publication).member(group, member);
            self.publish_to_member(publication, &group.name, member, source, ack);
        }
    }

    pub(crate) fn publish_to_member(
        &mut self,
        publication: &Publication<'_>,
        group: &str,
        member: &GroupMember,
        source: Source,
        ack: Option<AckId>,
    ) {
        let is_queued = member.is_queued() && publication.qos != QoS::AtMostOnce;
        if is_queued {
            let mut draft = self.deliverer.records.draft(publication);
            draft.add_member(group, member);
            draft.stage(source, self.clock.steady_ms());
        }
        if let Some(ack) = ack {
            let receiver = std::iter::once(member.recipient);
            let is_awaited = is_queued
                && (!member.recipient.in_memory || self.may_all_drop(publication, receiver, ack));
            if is_awaited {
                self.defer_to_queues(ack);
            } else {
                self.pending_acks.note_reception(ack, Reception::Taken);
            }
        }
        if is_queued {
            return;
        }
        let packed_ids = [member.subscription_id.to_le_bytes()];
        self.send_to_member(publication, (group, member), &packed_ids, ack);
    }

    /// Sends a publication to the shard of a member that does not get it from a replicated queue.
    #[inline]
    pub(crate) fn send_to_member(
        &mut self,
        publication: &Publication<'_>,
        (group, member): (&str, &GroupMember),
        packed_ids: &[[u8; 4]],
        ack: Option<AckId>,
    ) {
        let target = Target {
            client_id: &member.client_id,
            group,
            options: member.options,
            packed_ids,
        };
        let directed = Publication {
            target: Some(target),
            ..*publication
        };
        let node: u64 = member.node.into();
        if node == self.engine.node_id {
            let shard = crate::node::ids::shard_of(&member.client_id, self.engine.mailboxes.len());
            if shard == self.deliverer.id {
                self.deliverer.deliver_directed(&directed);
            } else {
                self.stage_for_shard(shard, &directed);
            }
        } else if !member.is_stranded {
            let link = self.deliverer.output.link_to(node, &self.engine.links);
            self.stage_for_link(link, &directed, ack);
        }
    }

    #[inline]
    fn stage_for_shard(&mut self, shard: ShardId, publication: &Publication<'_>) {
        let routed_at = self.routes.routed_at();
        if let Err(Full(reason)) =
            self.deliverer
                .output
                .stage_for_shard(shard, publication, routed_at)
        {
            self.deliverer.drop_unaddressed(publication, reason);
        }
    }

    /// Stages a publication for another node, whose confirmation becomes a condition of the acknowledgement `ack`.
    #[inline]
    fn stage_for_link(&mut self, link: usize, publication: &Publication<'_>, ack: Option<AckId>) {
        let routed_at = self.routes.routed_at();
        match (
            self.deliverer
                .output
                .stage_for_link(link, publication, routed_at),
            ack,
        ) {
            (Ok(position), Some(ack)) if !self.deliverer.output.links()[link].is_standby() => {
                self.deliverer.output.await_link(link);
                self.pending_acks.add_link(ack, link, position);
            }
            (Ok(_), _) => {}
            (Err(Full(reason)), _) => self.deliverer.drop_unaddressed(publication, reason),
        }
    }
}
