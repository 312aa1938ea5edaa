//! Keeps a session from users who may not have it, and ends a will that its user may no longer publish.
//!
//! The table knows no access rules. The proposing node judges, and the table only checks that the session is still the
//! one that was judged.

use raftmq_proto::v1;

use super::super::{Outcome, Session, Table};
use super::Run;

impl Session {
    /// The user name of its latest claim; empty: none.
    pub fn user_name(&self) -> &str {
        self.attributes.username()
    }

    /// The guard with which another user can claim the session, until it gets a new claim or other subscriptions.
    pub fn as_judged(&self) -> v1::UserGuard {
        let mut checksum = crc32fast::Hasher::new();
        for subscription in &self.subscriptions {
            let share = subscription.share().map_or("", |share| &**share);
            // Neither a filter nor a share name contains U+0000.
            for part in [
                subscription.filter.as_bytes(),
                &[0],
                share.as_bytes(),
                &[0, subscription.options],
            ] {
                checksum.update(part);
            }
        }
        v1::UserGuard {
            epoch: self.epoch.0,
            subscriptions_checksum: checksum.finalize(),
        }
    }
}

impl Table {
    /// Whether the session has another user than this one, and has not expired.
    pub fn is_of_other_user(&self, session: &Session, user_name: &str, now_ms: u64) -> bool {
        session.user_name() != user_name && !self.has_expired(session, now_ms)
    }

    pub(super) fn is_kept_from(&self, session: &Session, claim: &v1::ClaimSession) -> bool {
        let Some(guard) = &claim.user_guard else {
            return false;
        };
        let user_name = claim.attributes.as_ref().map_or("", |it| &it.username);
        self.is_of_other_user(session, user_name, claim.now_ms)
            && (guard.epoch != session.epoch.0 || *guard != session.as_judged())
    }
}

impl Run<'_> {
    pub(super) fn drop_will(&mut self, op: &v1::DropWill) -> Outcome {
        if let Err(refusal) = self.owned(&op.client_id, op.epoch) {
            return Outcome::Refused(refusal);
        }
        self.table
            .sessions
            .update(&op.client_id, |session| session.will = None);
        Outcome::WillDropped
    }
}
