//! Chooses the members of share groups for this shard's messages, and again when a member has left.
//! [`raftmq_mqtt::share`] has the strategies.

use super::Publishing;
use crate::router::Chooser;
use raftmq_mqtt::publication::Publication;
use raftmq_store::queues::Source;

impl Publishing<'_> {
    #[inline]
    pub(super) fn chooser<'p>(&self, publication: &Publication<'p>) -> Chooser<'p> {
        Chooser {
            strategy: self.extensions.share_strategy,
            node: self.engine.node_id.into(),
            publisher: publication.publisher,
            topic: publication.topic,
        }
    }

    /// Reassigns the waiting messages of a member once the table has ended its session with this `epoch`.
    pub(in crate::shard) fn member_removed(&mut self, client_id: &str, epoch: u64) {
        for message in self
            .deliverer
            .left_members
            .removed(client_id, epoch, self.clock.now)
        {
            self.reassign(client_id, &message.publication());
        }
    }

    /// Passes a message for a member that has left to another member.
    pub(in crate::shard) fn reassign(&mut self, client_id: &str, publication: &Publication<'_>) {
        let route = self.route(publication.topic);
        let name = publication.target.map_or("", |target| target.group);
        let group = route.groups().iter().find(|g| *g.name == *name);
        let chooser = self.chooser(publication);
        let (expiry, now_ms) = (publication.expiry, self.clock.unix_ms());
        let has_expired = expiry.is_some_and(|expiry| expiry.remaining_seconds(now_ms).is_none());
        let group = group.filter(|_| !has_expired);
        let member = group
            .and_then(|group| chooser.successor(group, client_id, || route.advance_round_robin()));
        let Some(member) = member else {
            self.deliverer.lose(client_id, publication);
            return;
        };
        let undirected = Publication {
            target: None,
            ..*publication
        };
        let owned_at = self.deliverer.output.begin_relay();
        self.publish_to_member(&undirected, name, member, Source::Unchecked, None);
        self.deliverer.output.owns_clients_at(owned_at);
    }
}
