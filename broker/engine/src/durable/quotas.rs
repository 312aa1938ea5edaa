//! Gives each replicated queue the limit `queue_bytes` of its user's roles.
//!
//! A claim sets the quota, so that it holds from CONNACK on. The leader follows changes of the accounts, also for
//! offline sessions. It examines a session again after each record that sets its quota, which corrects a late one.

use raftmq_store::{
    Slice,
    queues::{Queue, Queues, Quota, Record, Records, SessionId},
    table::{Session, Table},
};
use std::sync::Arc;

/// Sessions examined per round from each of the two sources.
const PIECE_SESSIONS: usize = Slice::STEPS / 2;

/// The record that gives a session's queue the quota that the table wants, unless the queue has it.
pub(crate) fn quota_record<'t>(
    table: &Table,
    session: &'t Session,
    queue: Option<&Queue>,
) -> Option<Record<'t>> {
    let user = session.user_name();
    let permissions = (session.is_of_table_user()).then(|| table.accounts().permissions(user));
    let bytes = permissions
        .flatten()
        .map_or(0, |it| it.limits().queue_bytes);
    let quota = (bytes > 0).then_some(Quota { user, bytes });
    (queue.and_then(Queue::quota) != quota).then_some(Record::Quota {
        session: session.id,
        quota,
    })
}

/// The sessions whose quotas the leader has yet to compare with the table.
#[derive(Default)]
pub(crate) struct QuotaReview {
    pub sessions: Vec<SessionId>,
    pub users: Vec<Arc<str>>,
    /// Whether another pass over all sessions is needed. It begins when the present one is complete.
    pub needs_pass: bool,
    /// The last session that the present pass has visited.
    after: Option<Arc<str>>,
}

impl QuotaReview {
    /// Examines the next sessions. Returns whether more remain.
    pub fn advance(&mut self, queues: &Queues, table: &Table, records: &mut Records) -> bool {
        // The removal of a user ends its sessions, so no queue keeps a quota.
        if table.accounts().user_count() == 0 {
            *self = QuotaReview::default();
            return false;
        }
        let mut examine = |session: &Session| {
            let queue = queues.queue(session.id);
            if let Some(record) = queue.and_then(|_| quota_record(table, session, queue)) {
                records.push(&record);
            }
        };
        let mut slice = Slice::default();
        while slice.admit(1)
            && let Some(user) = self.users.pop()
        {
            let first = table.sessions_of(&user).take(Slice::STEPS);
            let sessions: Vec<_> = first.map(|session| session.id).collect();
            slice.spend(sessions.len());
            // A whole fleet can have one user.
            match sessions.len() < Slice::STEPS {
                true => self.sessions.extend(sessions),
                false => self.needs_pass = true,
            }
        }
        let rest = self.sessions.len().saturating_sub(PIECE_SESSIONS);
        (self.sessions.drain(rest..))
            .filter_map(|id| table.session(queues.queue(id)?.client_id()))
            .for_each(&mut examine);
        if self.after.is_some() || std::mem::take(&mut self.needs_pass) {
            let after = self.after.take();
            let piece = table.sessions_from(after.as_deref()).take(PIECE_SESSIONS);
            for (session, count) in piece.zip(1..) {
                examine(session);
                self.after = (count == PIECE_SESSIONS).then(|| session.client_id.clone());
            }
        }
        self.needs_pass
            || self.after.is_some()
            || !self.users.is_empty()
            || !self.sessions.is_empty()
    }
}
