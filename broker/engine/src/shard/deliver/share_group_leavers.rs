//! Reassigns the messages of a share group member whose session has ended to another member (§4.8.2).
//!
//! The publisher's shard chooses a member from the table. When a session ends with its connection, the table lists it
//! for a few more milliseconds. Messages for such a member wait here until the table has removed it, and then go to a
//! remaining member. The member's queued messages and unacknowledged QoS 1 messages are reassigned too. For a
//! persistent member, `queues/forwarding` does that.
//!
//! The publishers already have their acknowledgements, so a crash loses the waiting messages. A session that ends with
//! its connection has no guarantee against crashes.

use super::Deliverer;
use crate::{scheduler, shard::sessions::SessionKey, stored::is_shared};
use raftmq_mqtt::{
    codec::QoS,
    publication::{Publication, Stored},
    session::Session,
};
use raftmq_store::{queues::SessionId, table::Table};
use raftmq_telemetry::counters::LossReason;
use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

/// How long messages may still arrive for a member after the table has removed it.
const IN_TRANSIT_MAX: Duration = Duration::from_secs(2);

/// Members of share groups whose sessions have ended here with their connections, by client identifier.
#[derive(Default)]
pub(in crate::shard) struct LeftMembers(HashMap<Arc<str>, LeftMember>);

#[derive(Default)]
struct LeftMember {
    /// The epoch of the ended session.
    epoch: u64,
    /// When the table removed the session.
    forgotten_at: Option<Instant>,
    /// Messages to reassign once the table has removed the session. The queue limit of a session applies.
    waiting: Vec<Stored>,
}

/// The next step for a message whose member has left.
#[derive(Debug, PartialEq, Eq)]
#[must_use]
enum Offered {
    /// It waits until the table has removed the member.
    Kept,
    /// The caller chooses another member.
    Reassign,
    /// The caller reports the loss.
    Full,
}

impl LeftMembers {
    pub fn contains(&self, client_id: &str) -> bool {
        self.0.contains_key(client_id)
    }

    /// Whether this ordinary session was a member that ended on this shard.
    pub fn has_left(&self, client_id: &str, session: SessionId) -> bool {
        self.0
            .get(client_id)
            .is_some_and(|left| left.epoch == session.0)
    }

    fn leave(&mut self, client_id: Arc<str>, epoch: u64, untaken: Vec<Stored>) {
        let left = self.0.entry(client_id).or_default();
        left.epoch = epoch;
        left.forgotten_at = None;
        left.waiting.extend(untaken);
    }

    fn offer(
        &mut self,
        client_id: &str,
        queue_max: usize,
        message: impl FnOnce() -> Stored,
    ) -> Offered {
        match self
            .0
            .get_mut(client_id)
            .filter(|left| left.forgotten_at.is_none())
        {
            None => Offered::Reassign,
            Some(left) if left.waiting.len() >= queue_max => Offered::Full,
            Some(left) => {
                left.waiting.push(message());
                Offered::Kept
            }
        }
    }

    /// The table has ended the session with this `epoch`. Returns the messages that the caller must reassign.
    #[must_use]
    pub fn removed(&mut self, client_id: &str, epoch: u64, now: Instant) -> Vec<Stored> {
        let Some(left) = self.0.get_mut(client_id).filter(|left| left.epoch == epoch) else {
            return Vec::new();
        };
        left.forgotten_at = Some(now);
        std::mem::take(&mut left.waiting)
    }

    /// Forgets members that the table removed at least `IN_TRANSIT_MAX` ago.
    pub fn forget_old(&mut self, now: Instant) {
        self.0.retain(|_, left| {
            let age = left.forgotten_at.map(|at| now.duration_since(at));
            age.is_none_or(|age| age < IN_TRANSIT_MAX)
        });
    }
}

impl Deliverer<'_> {
    /// Sets aside the undelivered share group messages of a session that ends with its connection.
    pub(in crate::shard) fn leave_groups(&mut self, key: SessionKey) {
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

    /// Intercepts a publication for a member that has left. Returns `false` if the caller should deliver it as usual.
    pub(super) fn intercept_for_left_member(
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
        let queue_max = self.engine.settings.outbound_limits.queue_messages_max as usize;
        let message = || Stored::new(publication, self.clock.steady_ms());
        match self.left_members.offer(client_id, queue_max, message) {
            Offered::Kept => {}
            Offered::Reassign => self.reassign_later(client_id, publication),
            Offered::Full => self.lose(client_id, publication),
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
                    .reassign(&client_id, &message.publication())
            });
        });
    }

    /// Counts and reports a message that has expired, or that no session can receive.
    pub(in crate::shard) fn lose(&mut self, client_id: &str, publication: &Publication<'_>) {
        let reason = LossReason::NoSession;
        self.count_loss(client_id, Some(publication.topic), reason, 1);
        self.reporter()
            .notify_lost(Some(client_id), publication, reason.name());
    }

    /// Like `lose`, for a message whose subscriber is no longer known.
    pub(crate) fn lose_unaddressed(&mut self, publication: &Publication<'_>) {
        self.drop_unaddressed(publication, LossReason::NoSession);
    }

    /// Counts and reports a message that has arrived after its publisher moved to another node.
    pub(crate) fn lose_late(&mut self, publication: &Publication<'_>) {
        self.drop_unaddressed(publication, LossReason::PublisherMoved);
    }

    /// Counts and reports a message that was dropped before it reached the shard of its subscribers.
    #[cold]
    pub(in crate::shard) fn drop_unaddressed(
        &mut self,
        publication: &Publication<'_>,
        reason: LossReason,
    ) {
        self.count_loss(publication.publisher, Some(publication.topic), reason, 1);
        self.reporter()
            .notify_lost(None, publication, reason.name());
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

pub(super) fn is_member(table: &Table, client_id: &str) -> bool {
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shard::testing::publication;

    fn message() -> Stored {
        Stored::new(&publication(QoS::AtLeastOnce), 0)
    }

    #[test]
    fn messages_wait_until_the_table_has_removed_the_member_that_left() {
        let (mut left, now) = (LeftMembers::default(), Instant::now());
        left.leave("a".into(), 5, vec![message()]);
        assert_eq!(left.offer("a", 2, message), Offered::Kept);
        assert_eq!(left.offer("a", 2, message), Offered::Full);
        assert!(left.removed("a", 4, now).is_empty(), "an earlier session");
        assert_eq!(left.removed("a", 5, now).len(), 2);
        assert_eq!(left.offer("a", 2, message), Offered::Reassign);
    }

    #[test]
    fn a_member_is_remembered_while_messages_can_be_in_transit() {
        let (mut left, removal) = (LeftMembers::default(), Instant::now() + IN_TRANSIT_MAX * 9);
        left.leave("a".into(), 5, Vec::new());
        left.forget_old(removal);
        assert!(left.removed("a", 5, removal).is_empty());
        left.forget_old(removal + IN_TRANSIT_MAX / 2);
        assert!(left.has_left("a", SessionId(5)));
        left.forget_old(removal + IN_TRANSIT_MAX);
        assert!(!left.contains("a"));
    }
}
