//! The members of share groups whose sessions have ended here, with the jobs that wait for another member.

use raftmq_mqtt::publication::Stored;
use raftmq_store::queues::SessionId;
use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

/// How long messages may still arrive for a member after the table has removed it.
pub(crate) const IN_TRANSIT_MAX: Duration = Duration::from_secs(2);

/// Members of share groups whose sessions have ended here with their connections, by client identifier.
#[derive(Default)]
pub(crate) struct LeftMembers(HashMap<Arc<str>, LeftMember>);

#[derive(Default)]
struct LeftMember {
    /// The epoch of the ended session.
    epoch: u64,
    /// When the table removed the session.
    forgotten_at: Option<Instant>,
    /// Messages to reassign once the table has removed the session. The queue limit of a session applies.
    waiting: Vec<Stored>,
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

    pub(crate) fn leave(&mut self, client_id: Arc<str>, epoch: u64, untaken: Vec<Stored>) {
        let left = self.0.entry(client_id).or_default();
        left.epoch = epoch;
        left.forgotten_at = None;
        left.waiting.extend(untaken);
    }

    /// The messages that wait for the table to remove the member. `None` once it has done so.
    pub fn waiting_of(&mut self, client_id: &str) -> Option<&mut Vec<Stored>> {
        let left = self.0.get_mut(client_id)?;
        left.forgotten_at.is_none().then_some(&mut left.waiting)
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::publication;
    use raftmq_mqtt::codec::QoS;

    fn message() -> Stored {
        Stored::new(&publication(QoS::AtLeastOnce), 0)
    }

    #[test]
    fn messages_wait_until_the_table_has_removed_the_member_that_left() {
        let (mut left, now) = (LeftMembers::default(), Instant::now());
        left.leave("a".into(), 5, vec![message()]);
        left.waiting_of("a").expect("listed").push(message());
        assert!(left.removed("a", 4, now).is_empty(), "an earlier session");
        assert_eq!(left.removed("a", 5, now).len(), 2);
        assert!(left.waiting_of("a").is_none());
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
