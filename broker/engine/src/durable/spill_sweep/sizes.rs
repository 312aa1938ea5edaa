//! The sizes of the spills in one pass of the sweep. They decide which spills are full, and which give way.

use super::notes::Space;
use raftmq_store::{
    queues::{Ceiling, DropPolicy, Queue, Queues, SessionId, Spill, SpillId},
    table::Table,
};
use std::{cmp::Reverse, collections::BinaryHeap};

/// The most spills that lose messages in one step.
const VICTIMS_MAX: usize = 1_024;
/// One step for smaller spills frees this part of the limit, or one file. A change of the ceiling by less than this part
/// needs no record.
const STEP_PARTS: u64 = 64;
/// Smaller spills get space once their messages take this part of the memory, well before it is full.
const WAITING_PARTS: u64 = 8;

/// The bytes that a spill has waiting on disk, whether its client is connected, and its session.
type Victim = (u64, bool, SessionId);

pub(super) struct Sizes {
    /// The ceiling in force.
    ceiling_bytes: u64,
    largest_bytes: u64,
    /// The largest spills that refuse no publisher.
    victims: BinaryHeap<Reverse<Victim>>,
    evictable_bytes: u64,
    /// Offline sessions that have no subscription, and only denied messages in their spills; each with their size.
    denied: Vec<(SessionId, u64)>,
    /// The memory of the queues below the ceiling.
    small_bytes: u64,
    oldest_spill: SpillId,
}

impl Sizes {
    pub fn new(queues: &Queues) -> Sizes {
        Sizes {
            ceiling_bytes: queues.ceiling().spill_bytes,
            largest_bytes: 0,
            victims: BinaryHeap::new(),
            evictable_bytes: 0,
            denied: Vec::new(),
            small_bytes: 0,
            oldest_spill: queues.last_spill(),
        }
    }

    pub fn add(&mut self, session: SessionId, queue: &Queue, (queues, table): (&Queues, &Table)) {
        let bytes = queues.bytes_of(queue);
        let on_disk = queue.spill().map_or(0, |it| it.waiting_bytes_on_disk());
        if bytes < self.ceiling_bytes && (queue.has_spill() || !queue.is_connected()) {
            self.small_bytes += bytes - on_disk;
        }
        if queue.has_spill() {
            self.largest_bytes = self.largest_bytes.max(bytes);
        }
        if let Some(spill) = queue.spill() {
            self.oldest_spill = self.oldest_spill.min(spill.id());
        }
        // The count of denied messages is an estimate once a subscription has added others.
        if on_disk > 0
            && queue.spill().is_some_and(Spill::is_all_denied)
            && !queue.is_connected()
            && table.subscriptions_of(queue.client_id()).next().is_none()
            && self.denied.len() < VICTIMS_MAX
        {
            self.denied.push((session, on_disk));
        }
        // The state drops nothing of an import.
        if on_disk > 0 && queue.limits().policy != DropPolicy::Refuse && queue.epoch() != 0 {
            self.evictable_bytes += on_disk;
            (self.victims).push(Reverse((on_disk, queue.is_connected(), session)));
            if self.victims.len() > VICTIMS_MAX {
                self.victims.pop();
            }
        }
    }

    pub fn oldest_spill(&self) -> SpillId {
        self.oldest_spill
    }

    /// The bytes that can give way. A shared message counts in full for each of its queues.
    pub fn evictable_bytes(&self) -> u64 {
        self.evictable_bytes
    }

    /// The spills from half of the largest on count as large. An equal part would be too small among a million.
    pub fn ceiling_bytes(&self) -> u64 {
        self.largest_bytes / 2
    }

    /// The denied spills that give way now, each with its bytes. They do so before any spill is full.
    pub fn denied_victims(&self, space: Space, queues: &Queues) -> Vec<(SessionId, u64)> {
        if space == Space::Ample {
            return Vec::new();
        }
        let denied_bytes: u64 = self.denied.iter().map(|(_, bytes)| bytes).sum();
        let part = step_bytes(queues) as f64 / denied_bytes.min(queues.spilled_file_bytes()) as f64;
        let step = |own_bytes: u64| ((own_bytes as f64 * part) as u64).max(1);
        Vec::from_iter(self.denied.iter().map(|it| (it.0, step(it.1))))
    }

    /// The other spills that give way now, each with its bytes. The streams and logs lack `missing_bytes`.
    pub fn victims(&self, missing_bytes: Option<u64>, queues: &Queues) -> Vec<(SessionId, u64)> {
        let limits = queues.spill_limits().unwrap_or_default();
        let all = Vec::from_iter(self.victims.iter().map(|Reverse(victim)| *victim));
        let largest_bytes = all.iter().map(|victim| victim.0).max().unwrap_or(0);
        let (bytes, least_bytes) = match missing_bytes {
            Some(bytes) => (bytes, largest_bytes / 2),
            None if queues.is_disk_full()
                && self.ceiling_bytes < u64::MAX
                && self.small_bytes > limits.memory_bytes / WAITING_PARTS =>
            {
                (step_bytes(queues), self.ceiling_bytes / 2)
            }
            None => return Vec::new(),
        };
        let mut large = Vec::from_iter(all.into_iter().filter(|it| it.0 >= least_bytes));
        // A client that reads is the last victim.
        if large.iter().any(|(_, is_connected, _)| !is_connected) {
            large.retain(|(_, is_connected, _)| !is_connected);
        }
        large.sort_unstable();
        // Spills that share their messages free a file only if each gives up its part of it.
        let part = bytes as f64 / self.evictable_bytes.min(queues.spilled_file_bytes()) as f64;
        let each_bytes = bytes / large.len().max(1) as u64;
        let step = |own_bytes: u64| each_bytes.max((own_bytes as f64 * part) as u64).max(1);
        Vec::from_iter(large.into_iter().map(|it| (it.2, step(it.0))))
    }
}

fn step_bytes(queues: &Queues) -> u64 {
    let limits = queues.spill_limits().unwrap_or_default();
    (limits.disk_bytes / STEP_PARTS).max(limits.file_bytes())
}

/// Whether a ceiling is worth a record.
pub(super) fn differs(ceiling: Ceiling, queues: &Queues) -> bool {
    let present = queues.ceiling();
    let limits = queues.spill_limits().unwrap_or_default();
    let least_bytes = ceiling.spill_bytes.min(present.spill_bytes);
    ceiling.spill_bytes.abs_diff(present.spill_bytes) > least_bytes / STEP_PARTS
        || ceiling.dead_bytes.abs_diff(present.dead_bytes) > limits.disk_bytes / STEP_PARTS
        || (ceiling.dead_bytes == 0 && present.dead_bytes != 0)
}
