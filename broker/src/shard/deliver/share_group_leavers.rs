//! Reassigns the messages of a share group member whose session has ended to another member (§4.8.2).
//!
//! The publisher's shard chooses a member from the table. When a session ends with its connection, the table lists it
//! for a few more milliseconds. Messages for such a member wait here until the table has removed it, and then go to a
//! remaining member. The member's queued messages and unacknowledged QoS 1 messages are reassigned too. For a
//! persistent member, `queues/forwarding` does that.
//!
//! The publishers already have their acknowledgements, so a crash loses the waiting messages. A session that ends with
//! its connection has no guarantee against crashes.

use crate::{
    router::ShareGroup,
    shard::{Shard, sessions::SessionKey},
};
use raftmq_api::counters::Metric;
use raftmq_mqtt::{
    codec::QoS,
    publication::{Publication, Stored},
    session::Session,
};
use raftmq_store::{
    queues::{SessionId, Source},
    table::Table,
};
use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

/// How long messages may still arrive for a member after the table has removed it.
const IN_TRANSIT_MAX: Duration = Duration::from_secs(2);

/// Members of share groups whose sessions have ended here with their connections, by client identifier.
pub(in crate::shard) type LeftMembers = HashMap<Arc<str>, LeftMember>;

#[derive(Default)]
pub(in crate::shard) struct LeftMember {
    /// The epoch of the ended session.
    epoch: u64,
    /// When the table removed the session.
    forgotten_at: Option<Instant>,
    /// Messages to reassign once the table has removed the session. The queue limit of a session applies.
    waiting: Vec<Stored>,
}

impl Shard {
    /// Sets aside the undelivered share group messages of a session that ends with its connection.
    pub(in crate::shard) fn leave_groups(&mut self, key: SessionKey) {
        let Some(entry) = self.sessions.get_mut(key) else {
            return;
        };
        let (client_id, epoch) = (entry.client_id.clone(), entry.epoch);
        if !is_member(&self.engine.store.table().read(), &client_id) {
            return;
        }
        let untaken = take_untaken(&mut entry.session);
        let left = self.left_members.entry(client_id).or_default();
        left.epoch = epoch;
        left.forgotten_at = None;
        left.waiting.extend(untaken);
    }

    /// Reassigns the undelivered share group messages of a session that the table has already ended.
    pub(in crate::shard) fn reassign_undelivered(&mut self, key: SessionKey) {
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

    /// Whether this ordinary session was a member that ended on this shard.
    pub(super) fn has_left_here(&self, client_id: &str, session: SessionId) -> bool {
        self.left_members
            .get(client_id)
            .is_some_and(|left| left.epoch == session.0)
    }

    /// Intercepts a publication for a member that has left. Returns `false` if the caller should deliver it as usual.
    pub(super) fn intercept_for_left_member(
        &mut self,
        client_id: &str,
        publication: &Publication<'_>,
    ) -> bool {
        if !self.left_members.contains_key(client_id) {
            return false;
        }
        let entry = self
            .sessions
            .find(client_id)
            .and_then(|key| self.sessions.get(key));
        if entry.is_some_and(|entry| entry.connection.is_some() || entry.expiry_seconds > 0) {
            let table = self.engine.store.table().read();
            let has_come_back_without = !is_in_target_group(&table, client_id, publication);
            if has_come_back_without {
                self.reassign_later(client_id, publication);
            }
            return has_come_back_without;
        }
        let Some(left) = self.left_members.get_mut(client_id) else {
            return false;
        };
        let queue_max = self.engine.settings.outbound_limits.queue_messages_max;
        if left.forgotten_at.is_some() {
            self.reassign_later(client_id, publication);
        } else if left.waiting.len() < queue_max as usize {
            let now_ms = self.clock.unix_ms();
            left.waiting.push(Stored::new(publication, now_ms));
        } else {
            self.lose(client_id, publication);
        }
        true
    }

    /// Reassigns the waiting messages once the table has ended the session with this `epoch`.
    pub(in crate::shard) fn member_removed(&mut self, client_id: &str, epoch: u64) {
        let left = self.left_members.get_mut(client_id);
        let Some(left) = left.filter(|left| left.epoch == epoch) else {
            return;
        };
        left.forgotten_at = Some(Instant::now());
        let waiting = std::mem::take(&mut left.waiting);
        self.begin_turn();
        for message in waiting {
            self.reassign(client_id, &message.publication());
        }
    }

    /// Reassigns a message in a later turn, to avoid recursion: the next member may also have left while the table
    /// still lists it.
    fn reassign_later(&self, client_id: &str, publication: &Publication<'_>) {
        let (me, client_id) = (self.me.clone(), client_id.to_owned());
        let message = Stored::new(publication, self.clock.unix_ms());
        tokio::task::spawn_local(async move {
            if let Some(shard) = me.upgrade() {
                let mut shard = shard.borrow_mut();
                shard.begin_turn();
                shard.reassign(&client_id, &message.publication());
            }
        });
    }

    fn reassign(&mut self, client_id: &str, publication: &Publication<'_>) {
        let route = self.route(publication.topic);
        let name = publication.target.map_or("", |target| target.group);
        let group = route.others.groups.iter().find(|g| *g.name == *name);
        let another = |group: &'_ ShareGroup| {
            let (turn, publisher) = (route.advance_round_robin(), publication.publisher);
            let member = self.chosen_member(group, turn, publisher, publication.topic)?;
            (*member.client_id != *client_id).then(|| member.clone())
        };
        let (expiry, now_ms) = (publication.expiry, self.clock.unix_ms());
        let has_expired = expiry.is_some_and(|expiry| expiry.remaining_seconds(now_ms).is_none());
        let group = group.filter(|_| !has_expired);
        let member = group.and_then(|group| group.members.iter().find_map(|_| another(group)));
        let Some(member) = member else {
            self.lose(client_id, publication);
            return;
        };
        let undirected = Publication {
            target: None,
            ..*publication
        };
        self.publish_to_member(&undirected, name, &member, Source::Unchecked, None);
    }

    /// Counts and reports a message that has expired, or that no session can receive.
    pub(in crate::shard) fn lose(&mut self, client_id: &str, publication: &Publication<'_>) {
        self.counters.add(Metric::MessagesDropped, 1);
        self.report_drop_of(client_id, publication, "no_session");
        self.notify_lost(Some(client_id), publication, "no_session");
    }

    /// Like `lose`, for a message whose subscriber is no longer known.
    pub(crate) fn lose_unaddressed(&mut self, publication: &Publication<'_>) {
        self.counters.add(Metric::MessagesDropped, 1);
        self.report_drop_of(publication.publisher, publication, "no_session");
        self.notify_lost(None, publication, "no_session");
    }

    /// Forgets members that the table removed at least `IN_TRANSIT_MAX` ago.
    pub(in crate::shard) fn forget_left_members(&mut self) {
        let now = self.clock.now;
        self.left_members.retain(|_, left| {
            let age = left.forgotten_at.map(|at| now.duration_since(at));
            age.is_none_or(|age| age < IN_TRANSIT_MAX)
        });
    }
}

/// Whether the client is in the group for which it was chosen.
fn is_in_target_group(table: &Table, client_id: &str, publication: &Publication<'_>) -> bool {
    let group = publication.target.map_or("", |target| target.group);
    let Some((share, filter)) = group.split_once('/') else {
        return true;
    };
    let mut held = table.subscriptions_of(client_id);
    held.any(|held| held.share().is_some_and(|known| **known == *share) && *held.filter == *filter)
}

fn is_member(table: &Table, client_id: &str) -> bool {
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

fn is_shared(message: &Stored) -> bool {
    let target = message.publication().target;
    target.is_some_and(|target| !target.group.is_empty())
}
