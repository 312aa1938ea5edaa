//! Tells a shard that the accounts have changed, before this node reports the entry as applied.
//!
//! Mail would be too late, because a shard can read a socket before it opens its mail. So the shard looks at a flag when
//! a turn begins, and again after it has taken new messages from a socket, a queue or the table.

use parking_lot::Mutex;
use raftmq_store::table::accounts::Concerned;
use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU64, Ordering},
};

/// More names than this count as a change for everybody.
const USERS_MAX: usize = 50_000;

/// The changes that one shard has not yet applied to its clients.
#[derive(Default)]
pub(crate) struct AccountNews {
    is_pending: AtomicBool,
    changes: Mutex<AccountChanges>,
    /// Counts the shard's walks through all offline sessions. A later walk ends an earlier one.
    pub walks: AtomicU64,
}

/// The clients that some changes concern.
#[derive(Default)]
pub(crate) struct AccountChanges {
    pub concern_everybody: bool,
    pub users: Vec<Arc<str>>,
    /// Whether the node was up. Otherwise the other nodes have judged its offline sessions.
    pub are_live: bool,
}

impl AccountNews {
    /// Adds a change of the table.
    pub fn add(&self, concerned: &Concerned, phase: raftmq_store::Phase) {
        let mut changes = self.changes.lock();
        match concerned {
            Concerned::Nobody => return,
            Concerned::Users(users) if changes.users.len() + users.len() <= USERS_MAX => {
                changes.users.extend(users.iter().cloned());
            }
            _ => changes.concern_everybody = true,
        }
        changes.are_live |= phase == raftmq_store::Phase::Live;
        self.is_pending.store(true, Ordering::SeqCst);
    }

    #[inline(always)]
    pub fn is_pending(&self) -> bool {
        self.is_pending.load(Ordering::SeqCst)
    }

    /// The caller must read the table afterwards.
    pub fn take(&self) -> AccountChanges {
        let mut changes = self.changes.lock();
        self.is_pending.store(false, Ordering::SeqCst);
        std::mem::take(&mut changes)
    }
}
