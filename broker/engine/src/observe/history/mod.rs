//! The recent history of the shard's clients, for their pages, the doctor and `explain`.
//!
//! Each client identifier has one bounded [`Record`], which outlives its session. The records of each [`Class`] form a
//! list in the order of their last events. At the memory limit, the largest class loses its oldest record. So a client
//! that takes a new identifier for each attempt cannot push the other classes below its own size.
//!
//! Each event also waits in [`Unsaved`] for the node's files, which hold far more clients, and their lost messages.

pub(crate) mod record;
mod recording;
pub(crate) mod stored;
#[cfg(test)]
mod tests;
pub(crate) mod unsaved;

pub(crate) use record::{Class, Entry, Record};

use raftmq_mqtt::budget::{Account, Holding};
use rustc_hash::FxHashMap;
use slab::Slab;
use std::{
    hash::{BuildHasher, Hash, RandomState},
    sync::{Arc, LazyLock},
};
use unsaved::Unsaved;

/// The percentage of the budget's part `caches` that the route caches leave free.
const CACHES_PERCENT: u64 = 30;
/// The limit for a node with much memory. Changing identifiers fill any limit in the end.
const NODE_BYTES_MAX: u64 = 64 << 20;
/// The memory of a record in the slab and in the index, which can both be half empty.
const SLOT_BYTES: usize = 2 * (size_of::<Slot>() + size_of::<(u64, u32)>());

/// A hash whose key stays in this process, so that no client can cause collisions.
pub(crate) fn keyed_hash(value: impl Hash) -> u64 {
    static KEY: LazyLock<RandomState> = LazyLock::new(RandomState::new);
    KEY.hash_one(value)
}

struct Slot {
    record: Record,
    class: Class,
    bytes: u32,
    older: Option<u32>,
    newer: Option<u32>,
}

#[derive(Default)]
struct List {
    oldest: Option<u32>,
    newest: Option<u32>,
    bytes: u64,
}

/// The records of one shard. All times are steady.
pub(crate) struct History {
    slots: Slab<Slot>,
    /// By the [`keyed_hash`] of the client identifier.
    index: FxHashMap<u64, u32>,
    lists: [List; Class::COUNT],
    limit_bytes: u64,
    holding: Holding,
    /// The latest event of all evicted records.
    forgotten_ms: u64,
    pub unsaved: Unsaved,
}

impl History {
    pub fn new(caches: &Arc<Account>, shards: usize) -> History {
        let node_bytes = (caches.limit_bytes() / 100 * CACHES_PERCENT).min(NODE_BYTES_MAX);
        let limit_bytes = node_bytes / shards.max(1) as u64;
        History {
            unsaved: Unsaved::new(limit_bytes),
            slots: Slab::new(),
            index: FxHashMap::default(),
            lists: Default::default(),
            limit_bytes,
            holding: caches.holding(),
            forgotten_ms: 0,
        }
    }

    pub fn get(&self, client_id: &str) -> Option<&Record> {
        let at = *self.index.get(&keyed_hash(client_id))?;
        Some(&self.slots[at as usize].record)
    }

    /// The time of the latest event of this client that may be forgotten; 0: none.
    pub fn forgotten_ms(&self, client_id: &str) -> u64 {
        self.get(client_id)
            .map_or(self.forgotten_ms, |record| record.forgotten_ms)
    }

    /// The same for the clients without a record.
    pub fn evicted_ms(&self) -> u64 {
        self.forgotten_ms
    }

    pub fn add(&mut self, client_id: &Arc<str>, entry: Entry) {
        self.unsaved.add(client_id, entry.clone());
        self.change(client_id, |record| record.add(entry));
    }

    /// Creates or changes a record, and makes it the newest of its class.
    pub fn change(&mut self, client_id: &Arc<str>, change: impl FnOnce(&mut Record)) {
        let at = self.unlinked_slot(client_id);
        change(&mut self.slots[at as usize].record);
        self.link(at);
        self.evict();
    }

    /// The records of a class, the newest first.
    pub fn newest(&self, class: Class) -> impl Iterator<Item = &Record> {
        let newest = self.lists[class as usize].newest;
        std::iter::successors(newest, |at| self.slots[*at as usize].older)
            .map(|at| &self.slots[at as usize].record)
    }

    /// A slice of a walk over all records, or `None` behind its end.
    pub fn slice(&self, from: usize, count: usize) -> Option<impl Iterator<Item = &Record>> {
        let records = (from..from + count).filter_map(|at| Some(&self.slots.get(at)?.record));
        (from < self.slots.capacity()).then_some(records)
    }

    /// Reports the memory to the budget. Runs once a second.
    pub fn report_memory(&mut self) {
        self.holding.set(self.bytes() + self.unsaved.bytes());
    }

    fn bytes(&self) -> u64 {
        self.lists.iter().map(|list| list.bytes).sum()
    }

    fn unlinked_slot(&mut self, client_id: &Arc<str>) -> u32 {
        let hash = keyed_hash(&**client_id);
        if let Some(&at) = self.index.get(&hash) {
            self.unlink(at);
            return at;
        }
        let at = self.slots.insert(Slot {
            record: Record::new(client_id.clone(), self.forgotten_ms),
            class: Class::Refused,
            bytes: 0,
            older: None,
            newer: None,
        }) as u32;
        self.index.insert(hash, at);
        at
    }

    fn link(&mut self, at: u32) {
        let slot = &mut self.slots[at as usize];
        slot.class = slot.record.class();
        slot.bytes = (SLOT_BYTES + slot.record.heap_bytes()) as u32;
        let list = &mut self.lists[slot.class as usize];
        list.bytes += u64::from(slot.bytes);
        slot.newer = None;
        slot.older = list.newest.replace(at);
        match slot.older {
            Some(older) => self.slots[older as usize].newer = Some(at),
            None => list.oldest = Some(at),
        }
    }

    fn unlink(&mut self, at: u32) {
        let Slot {
            class,
            bytes,
            older,
            newer,
            ..
        } = self.slots[at as usize];
        let list = &mut self.lists[class as usize];
        list.bytes -= u64::from(bytes);
        match older {
            Some(older) => self.slots[older as usize].newer = newer,
            None => list.oldest = newer,
        }
        match newer {
            Some(newer) => self.slots[newer as usize].older = older,
            None => list.newest = older,
        }
    }

    fn evict(&mut self) {
        while self.bytes() > self.limit_bytes
            && let Some(largest) = self.lists.iter().max_by_key(|list| list.bytes)
            && let Some(at) = largest.oldest
        {
            self.unlink(at);
            let record = self.slots.remove(at as usize).record;
            self.index.remove(&keyed_hash(&*record.client_id));
            self.forgotten_ms = self.forgotten_ms.max(record.last_ms());
        }
    }
}
