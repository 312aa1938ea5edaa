//! Concurrent access to the table.
//!
//! One writer applies entries; publishers read. A reader that caches routes asks [`SharedTable::changes_since`] which
//! filters have changed, and invalidates only those.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{Mutex, RwLock, RwLockWriteGuard};
use raftmq_proto::v1::Entry;

use super::guard::{self, TableGuard};
use super::outcome::Changed;
use super::{Applied, Drain, Frozen, NodeId, Table};
use raftmq_mqtt::budget::{Account, Budget, Holding, Part};

/// Number of changed filters that are kept for lagging readers.
const CHANGES_MAX: usize = 16 * 1024;
/// The length of these filters together. They can outlive their subscriptions.
const CHANGES_BYTES_MAX: usize = 2 << 20;

/// The newest generation of the table's routes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Newest {
    /// Number of changes so far.
    pub generation: u64,
    /// Index of the log entry that made the last of them.
    pub index: u64,
}

/// The change history does not reach back far enough; the reader must clear its whole cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Overflowed {
    /// The newest generation.
    pub newest: Newest,
}

/// The state of a node's life.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeLife {
    /// The node.
    pub node_id: u64,
    /// The Raft id of its data directory.
    pub raft_id: u64,
    /// Its current or last life.
    pub incarnation: u64,
    /// Whether that life is up.
    pub is_up: bool,
    /// Set while the node is drained.
    pub drain: Option<Drain>,
}

/// The table with its lock and its generations.
pub struct SharedTable {
    table: RwLock<Table>,
    /// Number of route changes so far. Incremented after the table is updated, so a read that follows a load of this
    /// value is at least as new as that generation.
    generation: AtomicU64,
    changes: Mutex<Changes>,
    account: Arc<Account>,
    /// [`Table::bytes`] in the account.
    held: Mutex<Holding>,
    /// The highest [`Table::bytes`] since [`SharedTable::forget_peak`].
    peak_bytes: AtomicU64,
}

impl Default for SharedTable {
    fn default() -> Self {
        Self::new(&Budget::default())
    }
}

#[derive(Default)]
struct Changes {
    /// The generation of the first element of `filters`.
    first: u64,
    /// Index of the log entry that made the last change.
    index: u64,
    filters: VecDeque<Arc<str>>,
    filters_bytes: usize,
}

impl Changes {
    fn newest(&self) -> Newest {
        Newest {
            generation: self.first + self.filters.len() as u64,
            index: self.index,
        }
    }
}

impl SharedTable {
    /// An empty table that counts its memory in `budget`.
    pub fn new(budget: &Budget) -> Self {
        let account = budget.of(Part::Table).clone();
        Self {
            table: RwLock::default(),
            generation: AtomicU64::default(),
            changes: Mutex::default(),
            held: Mutex::new(account.holding()),
            account,
            peak_bytes: AtomicU64::default(),
        }
    }

    /// See [`Table::set_broadcast_sizes`]. The sizes stay when the table is replaced.
    #[must_use]
    pub fn with_broadcast_sizes(mut self, sizes: super::BroadcastSizes) -> Self {
        self.table.get_mut().set_broadcast_sizes(sizes);
        self
    }

    pub(super) fn account(&self) -> &Arc<Account> {
        &self.account
    }

    /// For a method that takes the read lock only in a rare case, so that the usual case checks its callers, too.
    pub(super) fn debug_assert_not_held(&self) {
        guard::debug_assert_not_held(&self.table);
    }

    /// The memory of the table now, and its peak. A restart replays the log, and so needs the peak again.
    pub fn bytes_and_peak(&self) -> (u64, u64) {
        let bytes = self.held.lock().bytes();
        (bytes, self.peak_bytes.load(Ordering::Relaxed))
    }

    /// Call this when a snapshot begins.
    pub fn forget_peak(&self) {
        let held = self.held.lock();
        self.peak_bytes.store(held.bytes(), Ordering::Relaxed);
    }

    fn count_bytes(&self, table: &Table) {
        let mut held = self.held.lock();
        held.set(table.bytes());
        self.peak_bytes.fetch_max(held.bytes(), Ordering::Relaxed);
    }

    /// Takes the read lock. Hold it briefly, because it blocks applying. Its thread must not take it again, and so
    /// must not propose a command meanwhile.
    pub fn read(&self) -> TableGuard<'_> {
        TableGuard::new(&self.table)
    }

    /// Number of changes of routes so far.
    pub fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    /// The newest generation and its log index.
    pub fn newest(&self) -> Newest {
        self.changes.lock().newest()
    }

    /// Visits the filters that have changed since `generation`, and returns the newest generation.
    ///
    /// # Errors
    /// [`Overflowed`]: anything may have changed.
    pub fn changes_since(
        &self,
        generation: u64,
        mut visit: impl FnMut(&str),
    ) -> Result<Newest, Overflowed> {
        let changes = self.changes.lock();
        let newest = changes.newest();
        let Some(skip) = generation.checked_sub(changes.first) else {
            return Err(Overflowed { newest });
        };
        changes
            .filters
            .iter()
            .skip(skip as usize)
            .for_each(|filter| visit(filter));
        Ok(newest)
    }

    /// Applies one log entry.
    pub fn apply(&self, index: u64, entry: &Entry) -> Applied {
        let mut table = self.table.write();
        let mut applied = table.apply(index, entry);
        self.count_bytes(&table);
        self.note(index, std::mem::take(&mut applied.changed));
        // Otherwise the next entry takes the lock before a waiting reader has woken, for as long as entries follow.
        RwLockWriteGuard::unlock_fair(table);
        applied
    }

    /// Invalidates the cached routes for `filters`, because this node has pending subscriptions that are not in the
    /// table yet.
    pub fn announce(&self, filters: &[Arc<str>]) {
        if filters.is_empty() {
            return;
        }
        // The read lock blocks applying, so the applied index stays consistent with the change history.
        let table = self.read();
        let changed = Changed {
            filters: filters.to_vec(),
            everything: false,
        };
        self.note(table.applied_index(), changed);
    }

    /// Replaces the whole table. Returns the old one, which can take long to free.
    pub fn replace(&self, table: Table) -> Table {
        let mut current = self.table.write();
        let index = table.applied_index();
        let outdated = std::mem::replace(&mut *current, table);
        current.broadcast_sizes = outdated.broadcast_sizes;
        self.count_bytes(&current);
        let everything = Changed {
            filters: Vec::new(),
            everything: true,
        };
        self.note(index, everything);
        outdated
    }

    /// A point-in-time view, for a snapshot.
    pub fn freeze(&self) -> Frozen {
        self.read().freeze()
    }

    /// The nodes with their lives.
    pub fn nodes(&self) -> Vec<NodeLife> {
        let table = self.read();
        let life = |(NodeId(node_id), entry): (NodeId, &super::NodeEntry)| NodeLife {
            node_id,
            raft_id: entry.raft_id,
            incarnation: entry.incarnation,
            is_up: entry.is_up,
            drain: entry.drain,
        };
        table.nodes().map(life).collect()
    }

    fn note(&self, index: u64, changed: Changed) {
        if !changed.everything && changed.filters.is_empty() {
            return;
        }
        let mut changes = self.changes.lock();
        changes.filters_bytes += changed.filters.iter().map(|it| it.len()).sum::<usize>();
        changes.filters.extend(changed.filters);
        let mut excess = 0;
        while (changed.everything
            || changes.filters.len() > CHANGES_MAX
            || changes.filters_bytes > CHANGES_BYTES_MAX)
            && let Some(filter) = changes.filters.pop_front()
        {
            changes.filters_bytes -= filter.len();
            excess += 1;
        }
        // One more than was dropped, so that a reader of the newest generation notices, too.
        changes.first += excess + u64::from(changed.everything);
        changes.index = index;
        self.generation
            .store(changes.newest().generation, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicBool;
    use std::thread;
    use std::time::{Duration, Instant};

    use super::*;

    /// Only guards against a hang.
    const DEADLINE: Duration = Duration::from_secs(60);

    #[test]
    fn readers_that_overlap_do_not_starve_applying() {
        let table = SharedTable::default();
        let is_done = AtomicBool::new(false);
        let started = Instant::now();
        let read_on = || {
            while !is_done.load(Ordering::Relaxed) && started.elapsed() < DEADLINE {
                let _guard = table.read();
                thread::sleep(Duration::from_millis(2));
            }
        };
        thread::scope(|scope| {
            for _ in 0..8 {
                scope.spawn(read_on);
            }
            for index in 1..=50 {
                // Lets the readers return.
                thread::sleep(Duration::from_millis(1));
                table.apply(index, &Entry::default());
            }
            is_done.store(true, Ordering::Relaxed);
        });
        assert!(started.elapsed() < DEADLINE, "the readers gave up first");
    }

    /// Starts a reader while the first of two entries is applied, and returns the index that it sees.
    fn index_seen_by_reader(head_start: Duration) -> u64 {
        let table = SharedTable::default();
        thread::scope(|scope| {
            // The first entry stops at this lock, while it has that of the table.
            let held = table.held.lock();
            scope.spawn(|| {
                table.apply(1, &Entry::default());
                table.apply(2, &Entry::default());
            });
            while !table.table.is_locked_exclusive() {
                thread::yield_now();
            }
            let reader = scope.spawn(|| table.read().applied_index());
            thread::sleep(head_start);
            drop(held);
            reader.join().expect("no panic")
        })
    }

    #[test]
    fn a_waiting_reader_gets_in_between_two_entries() {
        // On a busy machine, the reader needs longer to reach the lock.
        let head_starts = [10, 100, 1_000, 5_000].map(Duration::from_millis);
        let always_gets_in = |head_start| (0..10).all(|_| index_seen_by_reader(head_start) == 1);
        assert!(head_starts.into_iter().any(always_gets_in));
    }

    #[test]
    fn a_thread_may_read_several_tables_and_each_again_later() {
        let tables = [SharedTable::default(), SharedTable::default()];
        let first = tables[0].read();
        let second = tables[1].read();
        drop(first);
        assert_eq!(tables[0].read().hash(), second.hash());
    }

    #[test]
    #[cfg(debug_assertions)]
    #[should_panic = "reads the table already"]
    fn a_second_read_on_one_thread_is_found() {
        let table = SharedTable::default();
        let _guard = table.read();
        table.nodes();
    }

    #[test]
    #[cfg(debug_assertions)]
    #[should_panic = "reads the table already"]
    fn a_proposal_under_the_lock_is_found_although_the_table_has_room() {
        let table = SharedTable::default();
        let _guard = table.read();
        _ = table.admit(&raftmq_proto::v1::Op::default());
    }

    #[test]
    #[cfg(debug_assertions)]
    #[should_panic = "reads the table already"]
    fn a_check_of_a_message_under_the_lock_is_found_although_the_table_has_room() {
        let table = SharedTable::default();
        let _guard = table.read();
        _ = table.check_room_for_message(None, 1);
    }
}
