//! Reassigns the messages of a share group member whose session has ended to another member (§4.8.2).
//!
//! The publisher's shard chooses a member from the table. When a session ends with its connection, the table lists it
//! for a few more milliseconds. Messages for such a member wait here until the table has removed it, and then go to a
//! remaining member. The member's queued messages and unacknowledged QoS 1 messages are reassigned too. For a
//! persistent member, `orphans` does that.
//!
//! The publishers already have their acknowledgements, so a crash loses the waiting messages. A session that ends with
//! its connection has no guarantee against crashes.

use super::reassign::{Job, Member, Step, reassign};
use crate::{
    node::stored::is_shared, scheduler, session::entries::SessionKey, shard::deliver::Deliverer,
};
use raftmq_mqtt::{
    codec::QoS,
    publication::{Publication, Stored},
    session::Session,
};
use raftmq_store::table::Table;

impl Deliverer<'_> {
    /// Sets aside the undelivered share group messages of a session that ends with its connection.
    pub(crate) fn leave_groups(&mut self, key: SessionKey) {
        let Some(entry) = self.sessions.get_mut(key) else {
            return;
        };
        let (client_id, epoch) = (entry.client_id.clone(), entry.ownership.epoch());
        if !is_member(&self.engine.store.table().read(), &client_id) {
            return;
        }
        let untaken = take_untaken(&mut entry.session);
        self.left_members.leave(client_id, epoch, untaken);
    }

    /// Reassigns the undelivered share group messages of a session that the table has already ended.
    pub(crate) fn reassign_undelivered(&mut self, key: SessionKey) {
        // A node that is catching up has no members to choose from yet.
        let is_serving = self.engine.lease.is_held();
        let Some(entry) = self.sessions.get_mut(key).filter(|_| is_serving) else {
            return;
        };
        let (client_id, untaken) = (entry.client_id.clone(), take_untaken(&mut entry.session));
        for message in untaken {
            self.reassign_later(&client_id, &message.publication());
        }
    }

    /// Intercepts a publication for a member that has left. Returns `false` if the caller should deliver it as usual.
    pub(crate) fn intercept_for_left_member(
        &mut self,
        client_id: &str,
        publication: &Publication<'_>,
    ) -> bool {
        if !self.left_members.contains(client_id) {
            return false;
        }
        let entry = self.sessions.of_client(client_id);
        if entry.is_some_and(|entry| entry.connection.is_some() || entry.expiry_seconds > 0) {
            let table = self.engine.store.table().read();
            let has_come_back_without = !is_in_target_group(&table, client_id, publication);
            if has_come_back_without {
                self.reassign_later(client_id, publication);
            }
            return has_come_back_without;
        }
        let waiting = self.left_members.waiting_of(client_id);
        let member = waiting.as_ref().map_or(Member::Gone, |_| Member::Leaving);
        let queue_max = self.engine.settings.outbound_limits.queue_messages_max as usize;
        match (reassign(member, Job::default()), waiting) {
            (Step::Wait, Some(waiting)) if waiting.len() < queue_max => {
                waiting.push(Stored::new(publication, self.clock.steady_ms()));
            }
            (Step::Move(_), _) => self.reassign_later(client_id, publication),
            _ => self.lose(client_id, publication),
        }
        true
    }

    /// Reassigns a message in a later turn, to avoid recursion: the next member may also have left while the table
    /// still lists it.
    fn reassign_later(&self, client_id: &str, publication: &Publication<'_>) {
        let (me, client_id) = (self.me.clone(), client_id.to_owned());
        let message = Stored::new(publication, self.clock.steady_ms());
        scheduler::spawn(async move {
            me.enter(|shard| {
                shard
                    .publishing()
                    .pass_to_successor(&client_id, &message.publication())
            });
        });
    }
}

/// Whether the client is in the group for which it was chosen.
pub(super) fn is_in_target_group(
    table: &Table,
    client_id: &str,
    publication: &Publication<'_>,
) -> bool {
    let group = publication.target.map_or("", |target| target.group);
    let Some((share, filter)) = group.split_once('/') else {
        return true;
    };
    let session = table.session(client_id);
    session.is_some_and(|session| session.is_subscribed(filter, Some(share)))
}

pub(crate) fn is_member(table: &Table, client_id: &str) -> bool {
    let mut held = table.subscriptions_of(client_id);
    held.any(|held| held.share().is_some())
}

/// Takes the share group messages that may be reassigned. QoS 2 deliveries in flight may not [MQTT-4.8.2-5].
fn take_untaken(session: &mut Session) -> Vec<Stored> {
    let outbound = &mut session.outbound;
    let queued = outbound.take_queued(|waiting| is_shared(waiting.message()));
    let sent = outbound
        .unacknowledged()
        .filter(|sent| sent.qos() == QoS::AtLeastOnce && sent.number() == 0);
    let untaken = sent.chain(&queued).map(|waiting| waiting.message().clone());
    untaken.filter(is_shared).collect()
}
