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

/// The fixed costs of connections may take this percentage of the budget before the table and the queues lend them room.
const UNBORROWED_PERCENT: u64 = 20;
/// The most that they can borrow.
const BORROWED_PERCENT_MAX: u64 = 40;
/// They borrow in steps of this percentage, so that the limits of the cluster seldom change.
const BORROWING_STEP_PERCENT: u64 = 2;
/// A lender stays below this percentage of its reduced share, so that lending causes no warning.
pub const LENDER_FILL_PERCENT: u64 = 70;
/// The share of [`Part::Readers`] is that of [`Part::Queues`], divided by this.
pub const QUEUES_PER_READERS: u64 = 5;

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
    /// The messages that persistent sessions have taken from streams, and have not acknowledged.
    Readers,
    /// The batches and buffers of connectors.
    Connectors,
}

impl Part {
    /// All parts, in the order of the documentation.
    pub const ALL: [Part; 9] = [
        Part::Table,
        Part::Queues,
        Part::Sessions,
        Part::Connections,
        Part::Replication,
        Part::Http,
        Part::Caches,
        Part::Readers,
        Part::Connectors,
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
            Part::Readers => "readers",
            Part::Connectors => "connectors",
        }
    }

    /// The share of the budget. The shares leave a tenth for the program, the allocator, sockets and snapshots.
    pub fn percent(self) -> u64 {
        match self {
            Part::Table => 20,
            Part::Queues => 25,
            Part::Sessions => 8,
            Part::Connections => 15,
            Part::Replication => 6,
            Part::Http => 4,
            Part::Caches => 2,
            Part::Readers => Part::Queues.percent() / QUEUES_PER_READERS,
            Part::Connectors => 5,
        }
    }
}

/// The accounts of all parts. Clones share them.
#[derive(Clone, Debug)]
pub struct Budget {
    total_bytes: u64,
    spare_bytes: u64,
    accounts: [Arc<Account>; Part::ALL.len()],
    fixed: Arc<Account>,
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
        let fixed_percent = UNBORROWED_PERCENT + BORROWED_PERCENT_MAX;
        Budget {
            total_bytes,
            spare_bytes: 0,
            accounts: Part::ALL.map(account),
            fixed: Arc::new(Account::new(total_bytes / 100 * fixed_percent)),
        }
    }

    /// Gives one part a share that the operator has chosen.
    #[must_use]
    pub fn with_share(mut self, part: Part, bytes: u64) -> Budget {
        self.accounts[part as usize] = Arc::new(Account::new(bytes));
        match part {
            Part::Queues => self.with_share(Part::Readers, bytes / QUEUES_PER_READERS),
            _ => self,
        }
    }

    /// Sets [`Budget::spare_bytes`].
    #[must_use]
    pub fn with_spare(self, spare_bytes: u64) -> Budget {
        Budget {
            spare_bytes,
            ..self
        }
    }

    /// Memory of the machine outside the budget, which the kernel's sockets and one large password hash may take.
    pub fn spare_bytes(&self) -> u64 {
        self.spare_bytes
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

    /// The fixed costs of all connections. They also count as [`Part::Connections`], and can exceed its share.
    pub fn fixed_of_connections(&self) -> &Arc<Account> {
        &self.fixed
    }

    /// The share of the table or of the queues, less the room that this node's connections have borrowed.
    pub fn unlent_bytes(&self, part: Part) -> u64 {
        let used_percent = self.fixed.used_bytes().div_ceil(self.percent_bytes());
        let borrowed_percent = used_percent.saturating_sub(UNBORROWED_PERCENT);
        let lent_percent = borrowed_percent.next_multiple_of(BORROWING_STEP_PERCENT);
        let share = self.of(part).share_bytes();
        share - share / lenders_percent() * lent_percent.min(BORROWED_PERCENT_MAX)
    }

    /// Lets the connections have the room that the table and the queues leave free at present.
    pub fn lend_to_connections(&self) {
        let kept_percent = |part: Part| {
            let (used, share) = (self.of(part).used_bytes(), self.of(part).share_bytes());
            let most = (share / 100 * LENDER_FILL_PERCENT).max(1);
            used.saturating_mul(lenders_percent()).div_ceil(most)
        };
        let kept_percent = kept_percent(Part::Table).max(kept_percent(Part::Queues));
        let free_percent = lenders_percent().saturating_sub(kept_percent);
        let steps = free_percent.min(BORROWED_PERCENT_MAX) / BORROWING_STEP_PERCENT;
        let fixed_max =
            self.percent_bytes() * (UNBORROWED_PERCENT + steps * BORROWING_STEP_PERCENT);
        self.fixed.limit_bytes.store(fixed_max, Relaxed);
        // Half of the share always remains for buffers.
        let connections = self.of(Part::Connections);
        let buffers = connections.share_bytes / 2;
        let limit = match self.fixed.used_bytes() > buffers {
            true => fixed_max + buffers,
            false => connections.share_bytes,
        };
        connections.limit_bytes.store(limit, Relaxed);
    }

    fn percent_bytes(&self) -> u64 {
        (self.total_bytes / 100).max(1)
    }
}

fn lenders_percent() -> u64 {
    Part::Table.percent() + Part::Queues.percent()
}

/// The bytes that one part holds, and its limit. Aligned, so that threads with different accounts share no cache line.
#[derive(Debug)]
#[repr(align(64))]
pub struct Account {
    share_bytes: u64,
    limit_bytes: AtomicU64,
    cluster_bytes: AtomicU64,
    used_bytes: AtomicU64,
    limited: AtomicU64,
}

impl Account {
    /// An empty account.
    pub fn new(share_bytes: u64) -> Account {
        Account {
            share_bytes,
            limit_bytes: share_bytes.into(),
            cluster_bytes: 0.into(),
            used_bytes: 0.into(),
            limited: 0.into(),
        }
    }

    /// This node's own share.
    pub fn share_bytes(&self) -> u64 {
        self.share_bytes
    }

    /// The share. For the table and the queues, which every node holds, the smallest share in the cluster. For the
    /// connections, it includes the room that they can borrow.
    pub fn limit_bytes(&self) -> u64 {
        self.limit_bytes.load(Relaxed)
    }

    /// The cluster's limit, which exceeds the share of a node that is too small; 0: none is known.
    pub fn cluster_bytes(&self) -> u64 {
        self.cluster_bytes.load(Relaxed)
    }

    /// Applies the cluster's limit; 0: none is known.
    pub fn follow_cluster(&self, smallest_bytes: u64) {
        self.cluster_bytes.store(smallest_bytes, Relaxed);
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
        let has_room = used.try_update(Relaxed, Relaxed, grown).is_ok();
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
    fn the_shares_leave_a_tenth_of_the_budget() {
        let budget = Budget::new(1_000);
        let shares = Part::ALL.map(|part| budget.of(part).limit_bytes());
        assert_eq!(shares.iter().sum::<u64>(), 900);
        assert_eq!(budget.of(Part::Queues).limit_bytes(), 250);
    }

    #[test]
    fn connections_borrow_only_the_room_that_table_and_queues_leave_free() {
        const GB: u64 = 1_000_000_000;
        let budget = Budget::new(16 * GB);
        let (table, connections) = (budget.of(Part::Table), budget.of(Part::Connections));
        let mut fixed = budget.fixed_of_connections().holding();
        assert!(fixed.try_grow(3 * GB));
        assert_eq!(budget.unlent_bytes(Part::Queues), 4 * GB);

        // A million devices, and half of their connections with TLS.
        table.set_used(GB);
        budget.lend_to_connections();
        assert!(fixed.try_grow(2 * GB));
        connections.set_used(fixed.bytes());
        assert!(!connections.is_nearly_full());
        while fixed.try_grow(GB / 100) {}
        let unlent = [Part::Table, Part::Queues].map(|part| budget.unlent_bytes(part));
        assert!(unlent[0] / 100 * LENDER_FILL_PERCENT >= GB);
        assert!(fixed.bytes() + unlent[0] + unlent[1] <= 16 * GB / 100 * 66);

        fixed.set(0);
        table.set_used(3 * GB);
        budget.lend_to_connections();
        assert!(!fixed.try_grow(4 * GB));
        assert_eq!(budget.unlent_bytes(Part::Table), table.share_bytes());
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
