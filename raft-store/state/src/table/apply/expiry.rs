//! `Tick`: the work that time makes due. One command does one slice of it, and the leader proposes the next.

use raftmq_proto::v1::{self, op::Kind};

use super::super::{EndReason, Epoch, Outcome, Session, Table};
use super::Run;
use crate::Slice;

/// The steps that a will adds to the end of its connection or session.
const WILL_STEPS: usize = 4;

/// The steps that the end of a session or of its connection takes.
pub(super) fn steps_to_end(session: &Session) -> usize {
    1 + session.subscription_count() + session.will().map_or(0, |_| WILL_STEPS)
}

/// The time of a command that starts an expiry interval, or can find that one has ended.
pub(super) fn time_for_sessions(op: &v1::Op) -> Option<u64> {
    match op.kind.as_ref()? {
        Kind::ClaimSession(op) => Some(op.now_ms),
        Kind::ReleaseSession(op) => Some(op.now_ms),
        Kind::NodeUp(op) => Some(op.now_ms),
        Kind::NodeDown(op) => Some(op.now_ms),
        Kind::Restore(op) => Some(op.now_ms),
        Kind::Tick(op) => Some(op.now_ms),
        _ => None,
    }
}

impl Table {
    /// Whether the deadline of a session has passed. It stays in the table until the next `Tick`.
    pub(super) fn has_expired(&self, session: &Session, now_ms: u64) -> bool {
        let deadline_ms = self.expires_at_ms(session);
        deadline_ms.is_some_and(|at_ms| at_ms <= now_ms)
    }

    /// Whether a new connection can resume the session. With an expiry interval of 0 it ends at the takeover (§3.1.4).
    pub(super) fn outlives(&self, session: &Session, now_ms: u64) -> bool {
        session.expiry_seconds > 0 && !self.has_expired(session, now_ms)
    }

    /// Makes the leader owe a `Tick` while an outage could matter to a session.
    pub(in crate::table) fn expect_tick(&mut self, now_ms: u64) {
        if self.tick_owed_ms().is_none() {
            self.session_clock.rest();
            return;
        }
        let next_expiry_ms = self.sessions.first_expiry_ms(self.session_clock.lag_ms());
        self.session_clock.expect_tick(now_ms, next_expiry_ms);
    }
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
        if self.table.rules().discounts_outages() {
            if op.is_after_outage {
                self.table.session_clock.end_outage(now_ms);
            }
            self.table.session_clock.note_service(now_ms);
        }
        self.end_lost_connections(now_ms, self.slice());
        self.expire_sessions(now_ms, op.default_expiry_seconds);
        if let Some(order) = op.end_abandoned {
            self.end_abandoned(now_ms, order);
        }
        let slice = self.slice();
        self.table.retained.expire(now_ms, slice);
        self.expire_bans(now_ms);
        self.expire_suspensions(now_ms);
        self.expire_old_passwords(epoch, now_ms);
        self.assign_due_delayed(now_ms);
        self.announce_older_connections(now_ms);
        Outcome::Ticked
    }

    /// Chooses the sessions anew, because a client can have returned since the leader counted them.
    fn end_abandoned(&mut self, now_ms: u64, order: v1::EndAbandoned) {
        let mut slice = self.slice();
        let abandoned = self.table.abandoned(now_ms, order.offline_seconds_min);
        let client_ids: Vec<_> = abandoned
            .take(order.sessions_max as usize)
            .take_while(|session| slice.admit(steps_to_end(session)))
            .map(|session| session.client_id.clone())
            .collect();
        for client_id in client_ids {
            let why = "the session was abandoned";
            self.end_session(&client_id, now_ms, why, EndReason::Abandoned);
            let ended = self.table.ended_as_abandoned.get_or_insert_default();
            ended.count += 1;
            ended.last_ms = now_ms;
        }
    }

    /// Ends sessions and publishes delayed wills, in the order of their deadlines.
    fn expire_sessions(&mut self, now_ms: u64, default_seconds: u32) {
        let mut slice = self.slice();
        let lag_ms = self.table.session_clock.lag_ms();
        while let Some(client_id) = self.table.sessions.first_due(now_ms, lag_ms) {
            let session = self.table.sessions.get(&client_id);
            let Some(session) = session.filter(|session| slice.admit(steps_to_end(session))) else {
                break;
            };
            if let Some(seconds) = self.table.raised_expiry(session, default_seconds) {
                self.extend(&client_id, seconds);
                continue;
            }
            if self.table.has_expired(session, now_ms) {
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
