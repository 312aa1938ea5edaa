//! Hints for the task of the queues' leader, `runtime/leader_duties`.

use super::chosen_ends::ChosenEnds;
use parking_lot::Mutex;
use raftmq_store::{
    queues::SessionId,
    table::{Countable, TableEvent, accounts::Concerned},
};
use std::sync::Arc;
use tokio::sync::Notify;

/// Hints that save the task from comparing all sessions in each round.
#[derive(Default)]
pub struct Duties {
    pub(crate) hints: Mutex<Hints>,
    pub(crate) wake: Notify,
    pub chosen_ends: ChosenEnds,
    /// The bytes of the spills that can give way, as the sweep has last found them. `None`: it has not looked yet.
    pub(crate) evictable_spill_bytes: Mutex<Option<u64>>,
    /// The size of the unsent messages of all connectors, in the leader's last round.
    pub(crate) unsent_bytes: std::sync::atomic::AtomicU64,
    /// See [`limits::await_room`].
    pub(super) room_awaited: tokio::sync::OnceCell<()>,
}

#[derive(Default)]
pub(crate) struct Hints {
    pub(crate) sessions: Vec<SessionId>,
    pub(crate) all: bool,
    /// The sessions and the users whose quotas may be outdated.
    pub(crate) quota_sessions: Vec<SessionId>,
    pub(crate) quota_users: Vec<Arc<str>>,
    pub(crate) all_quotas: bool,
    /// Whether jobs have come from a spill, so that the search for other members should not pause.
    pub has_loaded_jobs: bool,
}

impl Duties {
    /// Notes the work that an event of the table causes.
    pub fn follow(&self, event: &TableEvent) {
        match event {
            TableEvent::Counted {
                what: Countable::SessionTerminated { session, reason },
                ..
            } if session.is_persistent => {
                self.chosen_ends.note(session, *reason);
                self.examine(session.id);
            }
            TableEvent::NodeUp { .. } | TableEvent::NodeDown { .. } => self.examine_all(),
            TableEvent::AccountsChanged(Concerned::Users(users)) => {
                self.hints.lock().quota_users.extend_from_slice(users);
            }
            TableEvent::AccountsChanged(Concerned::Everybody) => {
                self.hints.lock().all_quotas = true
            }
            TableEvent::Outgoing | TableEvent::StreamsChanged => {}
            _ => return,
        }
        self.wake();
    }

    pub(super) fn note_loaded_jobs(&self) {
        self.hints.lock().has_loaded_jobs = true;
        self.wake();
    }

    /// Has the next rounds compare all queues with the table.
    pub fn examine_all(&self) {
        self.hints.lock().all = true;
    }

    pub(super) fn examine(&self, session: SessionId) {
        self.hints.lock().sessions.push(session);
    }

    pub(super) fn examine_quota(&self, session: SessionId) {
        self.hints.lock().quota_sessions.push(session);
    }

    pub(crate) fn wake(&self) {
        self.wake.notify_one();
    }
}
