//! `Tick`: the work that time makes due. One command does one slice of it, and the leader proposes the next.

use raftmq_proto::v1;

use super::super::{EndReason, Epoch, Outcome, Session};
use super::Run;
use crate::Slice;

/// The steps that a will adds to the end of its connection or session.
const WILL_STEPS: usize = 4;

/// The steps that the end of a session or of its connection takes.
pub(super) fn steps_to_end(session: &Session) -> usize {
    1 + session.subscription_count() + session.will().map_or(0, |_| WILL_STEPS)
}

impl Run<'_> {
    /// The work that one entry may do.
    pub(super) fn slice(&self) -> Slice {
        if self.table.rules().works_in_slices() {
            Slice::default()
        } else {
            Slice::unlimited()
        }
    }

    /// Each kind of work has a slice of its own, so that a large amount of one does not hold up the others.
    pub(super) fn tick(&mut self, epoch: Epoch, op: &v1::Tick) -> Outcome {
        let now_ms = op.now_ms;
        self.end_lost_connections(now_ms, self.slice());
        self.expire_sessions(now_ms, op.default_expiry_seconds);
        let slice = self.slice();
        self.table.retained.expire(now_ms, slice);
        self.expire_bans(now_ms);
        self.expire_suspensions(now_ms);
        self.expire_old_passwords(epoch, now_ms);
        self.assign_due_delayed(now_ms);
        self.announce_older_connections(now_ms);
        Outcome::Ticked
    }

    /// Ends sessions and publishes delayed wills, in the order of their deadlines.
    fn expire_sessions(&mut self, now_ms: u64, default_seconds: u32) {
        let mut slice = self.slice();
        while let Some(client_id) = self.table.sessions.first_due(now_ms) {
            let session = self.table.sessions.get(&client_id);
            let Some(session) = session.filter(|session| slice.admit(steps_to_end(session))) else {
                break;
            };
            if self.table.extends(session, default_seconds) {
                self.extend(&client_id, default_seconds);
                continue;
            }
            if session.expires_at_ms().is_some_and(|at| at <= now_ms) {
                let why = "the session expired";
                self.end_session(&client_id, now_ms, why, EndReason::Expired);
                continue;
            }
            let claim = (session.node, session.epoch);
            if let Some(will) = self.allowed_will(session) {
                self.publish_will(&will, claim, now_ms);
            }
            self.table.sessions.update(&client_id, |session| {
                session.will = None;
            });
        }
    }
}
