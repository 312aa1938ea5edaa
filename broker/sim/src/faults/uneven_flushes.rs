//! Cuts the power in the middle of a commit, while the disks differ in speed. Every run with faults has this one.
//!
//! A slow leader sends entries during its own flush, so its followers have them first. A fast one sends them after its
//! flush, and announces their commit to followers that have yet to flush them.

use crate::{
    client::STIR_MS,
    cluster::{Cluster, Ending},
    machine::now_ms,
};
use rand::{RngExt, rngs::StdRng};
use std::ops::Range;

/// The first turn ends within the shortest time of faults, which is 10 s.
const FIRST_MS: Range<u64> = 500..8000;
const INTERVAL_MS: Range<u64> = 8000..16_000;
const FLUSH_MS: Range<u64> = 15..60;
/// The time in which a leader adapts its send order to the slow disk.
const ADAPTATION_MS: u64 = 400;
/// The longest wait for a commit.
const WAIT_MS: u64 = 500;

pub struct UnevenFlushes {
    /// The disks turn slow at this time.
    begin_ms: u64,
    slow: Vec<usize>,
}

impl UnevenFlushes {
    pub fn new(dice: &mut StdRng) -> UnevenFlushes {
        UnevenFlushes {
            begin_ms: now_ms() + dice.random_range(FIRST_MS),
            slow: Vec::new(),
        }
    }

    pub fn is_imminent(&self) -> bool {
        now_ms() == self.begin_ms + ADAPTATION_MS
    }

    /// Adds the disks that it slows down to `bad_disks`, each with the end of that.
    pub fn step(&mut self, cluster: &mut Cluster, bad_disks: &mut Vec<(u64, usize)>) {
        let armed_ms = self.begin_ms + ADAPTATION_MS + STIR_MS;
        let end_ms = armed_ms + WAIT_MS;
        if now_ms() == self.begin_ms {
            self.slow_down(cluster);
            bad_disks.extend(self.slow.iter().map(|id| (end_ms, *id)));
        }
        let is_due = now_ms() >= armed_ms && cluster.history.copies.is_amid_commit();
        if is_due || now_ms() >= end_ms {
            self.cut_power(cluster);
            self.begin_ms = now_ms() + cluster.dice.random_range(INTERVAL_MS);
        }
    }

    /// Either the leader's disk, or all others.
    fn slow_down(&mut self, cluster: &mut Cluster) {
        let leader = cluster.leader().unwrap_or(1);
        let is_leader_slow: bool = cluster.dice.random();
        let is_slow = |id: &usize| (*id == leader) == is_leader_slow;
        self.slow = cluster.ids().filter(is_slow).collect();
        for id in &self.slow {
            let flush_ms = cluster.dice.random_range(FLUSH_MS);
            let condition = &mut cluster.node(*id).condition;
            condition.flush_ms = condition.flush_ms.max(flush_ms);
        }
    }

    /// Of the slow nodes, of the fast ones, or of all.
    fn cut_power(&self, cluster: &mut Cluster) {
        let spared = [Some(true), Some(false), None][cluster.dice.random_range(0..3)];
        let is_amid_commit = cluster.history.copies.is_amid_commit();
        tracing::info!(slow = ?self.slow, is_amid_commit, "fault: a power cut beside uneven flushes");
        cluster.history.faults += 1;
        for id in cluster.ids() {
            if spared != Some(self.slow.contains(&id)) {
                let down_ms = cluster.dice.random_range(50..1200);
                cluster.end(id, Ending::PowerCut, down_ms);
            }
        }
    }
}
