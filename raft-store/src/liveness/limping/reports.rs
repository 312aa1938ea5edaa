//! Compares the pings of all nodes.
//!
//! To a limping node, every peer looks slow. So a node is only as slow as its kindest observer finds it, and one
//! observer alone proves nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use raftmq_proto::v1::PeerDelay;

/// A node is named as slow from this delay on.
const SLOW: Duration = Duration::from_millis(10);
/// A slow node limps from this delay on. A CONNECT waits two to three times as long.
pub(super) const LIMPING: Duration = Duration::from_millis(20);
/// Both also need this multiple of the majority's delay, because the cluster would be no faster without the node.
const MAJORITY_FACTOR: u32 = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pace {
    Normal,
    Slow,
    Limping,
}

/// The recent results of each node's pings.
#[derive(Debug)]
pub(super) struct Reports {
    pub(super) members: Vec<u64>,
    pub(super) by_observer: BTreeMap<u64, Vec<PeerDelay>>,
}

impl Reports {
    /// The delay that is the node's own fault. Zero if fewer than two nodes observe it.
    pub(super) fn delay(&self, node: u64) -> Duration {
        let least = self
            .observed(node)
            .map(|report| Duration::from_micros(report.delay_us))
            .min();
        least
            .filter(|_| self.observed(node).count() > 1)
            .unwrap_or_default()
    }

    pub(super) fn pace(&self, node: u64) -> Pace {
        let others = self.members.iter().filter(|other| **other != node);
        let mut others = Vec::from_iter(others.filter_map(|other| {
            self.observed(*other)
                .map(|report| Duration::from_micros(report.high_delay_us))
                .min()
        }));
        others.sort_unstable();
        let Some(of_majority) = others.get(self.members.len() / 2) else {
            return Pace::Normal;
        };
        match self.delay(node) {
            delay if delay < SLOW || delay / MAJORITY_FACTOR < *of_majority => Pace::Normal,
            delay if delay < LIMPING => Pace::Slow,
            _ => Pace::Limping,
        }
    }

    /// Whether the leader is to blame for a node that it has not heard for `silence`: that node belongs to a majority
    /// whose members reach it well, and all have trouble with the leader.
    pub(super) fn blames_leader(&self, leader: u64, silent: u64, silence: Duration) -> bool {
        let has_stalled = |from, to, within| {
            let ago_ms = self
                .report(from, to)
                .and_then(|report| report.stalled_ms_ago);
            ago_ms.is_some_and(|ago_ms| Duration::from_millis(ago_ms) <= within)
        };
        let has_trouble =
            |node| has_stalled(leader, node, silence * 3) || has_stalled(node, leader, silence * 3);
        let agrees = |other: &&u64| {
            has_trouble(**other)
                && self.report(**other, silent).is_some()
                && !has_stalled(**other, silent, silence / 2)
        };
        has_trouble(silent)
            && 1 + self.members.iter().filter(agrees).count() > self.members.len() / 2
    }

    pub(super) fn report(&self, observer: u64, node: u64) -> Option<&PeerDelay> {
        let reports = self.by_observer.get(&observer)?;
        reports.iter().find(|report| report.node_id == node)
    }

    fn observed(&self, node: u64) -> impl Iterator<Item = &PeerDelay> {
        self.members
            .iter()
            .filter_map(move |observer| self.report(*observer, node))
    }
}
