//! The memory budget of a node: one [`Account`] for each [`Part`] that clients can make grow.
//!
//! An account only counts. The owner of the memory decides what happens at the limit, and reports it with
//! [`Account::count_limited`]. The budget lives in this crate because the store, the API and the engine all use it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// A part is reported from this percentage of its share on.
pub const WARNING_PERCENT: u64 = 80;

/// The budget of a system that does not report its memory.
pub const ASSUMED_BYTES: u64 = 4 << 30;

/// A kind of memory with a share of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    /// The replicated table: sessions, subscriptions, wills, retained and delayed messages, bans.
    Table,
    /// The replicated queues of persistent sessions.
    Queues,
    /// Queued messages and messages in flight of ordinary sessions.
    Sessions,
    /// The state of MQTT connections, with their incomplete packets, topic aliases and unsent bytes.
    Connections,
    /// Commands, records and messages on their way to other nodes or to the disk.
    Replication,
    /// Bodies of HTTP requests and answers.
    Http,
    /// Caches of routes.
    Caches,
}

impl Part {
    /// All parts, in the order of the documentation.
    pub const ALL: [Part; 7] = [
        Part::Table,
        Part::Queues,
        Part::Sessions,
        Part::Connections,
        Part::Replication,
        Part::Http,
        Part::Caches,
    ];

    /// The name in metrics, logs and the HTTP API.
    pub fn name(self) -> &'static str {
        match self {
            Part::Table => "table",
            Part::Queues => "queues",
            Part::Sessions => "sessions",
            Part::Connections => "connections",
            Part::Replication => "replication",
            Part::Http => "http",
            Part::Caches => "caches",
        }
    }

    /// The share of the budget. The shares leave a fifth for the program, the allocator, sockets and snapshots.
    pub fn percent(self) -> u64 {
        match self {
            Part::Table => 20,
            Part::Queues => 25,
            Part::Sessions => 8,
            Part::Connections => 15,
            Part::Replication => 6,
            Part::Http => 4,
            Part::Caches => 2,
        }
    }
}

/// The accounts of all parts. Clones share them.
#[derive(Clone, Debug)]
pub struct Budget {
    total_bytes: u64,
    accounts: [Arc<Account>; Part::ALL.len()],
}

impl Default for Budget {
    fn default() -> Budget {
        Budget::new(ASSUMED_BYTES)
    }
}

impl Budget {
    /// Divides `total_bytes` among the parts.
    pub fn new(total_bytes: u64) -> Budget {
        let account = |part: Part| Arc::new(Account::new(total_bytes / 100 * part.percent()));
        Budget {
            total_bytes,
            accounts: Part::ALL.map(account),
        }
    }

    /// Gives one part a share that the operator has chosen.
    #[must_use]
    pub fn with_share(mut self, part: Part, bytes: u64) -> Budget {
        self.accounts[part as usize] = Arc::new(Account::new(bytes));
        self
    }

    /// The memory that the node may use.
    pub fn total_bytes(&self) -> u64 {
        self.total_bytes
    }

    /// The limit for one of the four stages of [`Part::Replication`]: commands, records, links and mailboxes. More than
    /// `useful_bytes` would only add delay.
    pub fn stage_bytes(&self, useful_bytes: u64) -> u64 {
        useful_bytes.min(self.of(Part::Replication).share_bytes() / 4)
    }

    /// The account of one part.
    pub fn of(&self, part: Part) -> &Arc<Account> {
        &self.accounts[part as usize]
    }
}

/// The bytes that one part holds, and its limit. Aligned, so that threads with different accounts share no cache line.
#[derive(Debug)]
#[repr(align(64))]
pub struct Account {
    share_bytes: u64,
    limit_bytes: AtomicU64,
    used_bytes: AtomicU64,
    limited: AtomicU64,
}

impl Account {
    /// An empty account.
    pub fn new(share_bytes: u64) -> Account {
        Account {
            share_bytes,
            limit_bytes: share_bytes.into(),
            used_bytes: 0.into(),
            limited: 0.into(),
        }
    }

    /// This node's own share.
    pub fn share_bytes(&self) -> u64 {
        self.share_bytes
    }

    /// The share. For the table and the queues, which every node holds, the smallest share in the cluster.
    pub fn limit_bytes(&self) -> u64 {
        self.limit_bytes.load(Relaxed)
    }

    /// Applies the smallest share in the cluster; 0: none is known.
    pub fn follow_cluster(&self, smallest_bytes: u64) {
        let known = Some(smallest_bytes).filter(|bytes| *bytes > 0);
        let limit = known.map_or(self.share_bytes, |bytes| bytes.min(self.share_bytes));
        self.limit_bytes.store(limit, Relaxed);
    }

    /// The bytes in use. They can exceed the limit, for example after a start with less memory.
    pub fn used_bytes(&self) -> u64 {
        self.used_bytes.load(Relaxed)
    }

    /// Whether `bytes` more stay within the limit.
    pub fn has_room_for(&self, bytes: u64) -> bool {
        self.used_bytes().saturating_add(bytes) <= self.limit_bytes()
    }

    /// Whether the part has reached [`WARNING_PERCENT`] of its limit.
    pub fn is_nearly_full(&self) -> bool {
        self.used_bytes() >= self.limit_bytes() / 100 * WARNING_PERCENT
    }

    /// For a part whose only owner knows the sum.
    pub fn set_used(&self, bytes: u64) {
        self.used_bytes.store(bytes, Relaxed);
    }

    /// A holding of no bytes. It gives back all that it holds when it is dropped.
    pub fn holding(self: &Arc<Self>) -> Holding {
        Holding {
            account: self.clone(),
            bytes: 0,
        }
    }

    /// Counts that the limit took effect once: something was refused, dropped, slowed or disconnected.
    pub fn count_limited(&self) {
        self.limited.fetch_add(1, Relaxed);
    }

    /// How often the limit took effect.
    pub fn limited(&self) -> u64 {
        self.limited.load(Relaxed)
    }
}

/// The bytes of one owner in an [`Account`].
#[derive(Debug)]
pub struct Holding {
    account: Arc<Account>,
    bytes: u64,
}

impl Holding {
    /// The account.
    pub fn account(&self) -> &Arc<Account> {
        &self.account
    }

    /// The bytes held.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Holds exactly `bytes`, also beyond the limit. For memory that is allocated already.
    pub fn set(&mut self, bytes: u64) {
        if bytes != self.bytes {
            // A wrapped difference subtracts.
            let difference = bytes.wrapping_sub(self.bytes);
            self.account.used_bytes.fetch_add(difference, Relaxed);
            self.bytes = bytes;
        }
    }

    /// Adds the bytes of another holding in the same account.
    pub fn take_over(&mut self, mut other: Holding) {
        self.bytes += std::mem::take(&mut other.bytes);
    }

    /// Holds `bytes` more if the account has room for them, and returns whether it had.
    #[must_use]
    pub fn try_grow(&mut self, bytes: u64) -> bool {
        let limit = self.account.limit_bytes();
        let grown = |used: u64| used.checked_add(bytes).filter(|sum| *sum <= limit);
        let used = &self.account.used_bytes;
        let has_room = used.fetch_update(Relaxed, Relaxed, grown).is_ok();
        self.bytes += if has_room { bytes } else { 0 };
        has_room
    }
}

impl Drop for Holding {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shares_leave_a_fifth_of_the_budget() {
        let budget = Budget::new(1_000);
        let shares = Part::ALL.map(|part| budget.of(part).limit_bytes());
        assert_eq!(shares.iter().sum::<u64>(), 800);
        assert_eq!(budget.of(Part::Queues).limit_bytes(), 250);
    }

    #[test]
    fn holdings_share_the_limit_and_give_their_bytes_back() {
        let account = Arc::new(Account::new(100));
        let (mut one, mut other) = (account.holding(), account.holding());
        assert!(one.try_grow(70) && !other.try_grow(31) && other.try_grow(30));
        one.set(90);
        assert_eq!(account.used_bytes(), 120);
        one.set(10);
        drop(other);
        assert_eq!(account.used_bytes(), 10);
    }
}
