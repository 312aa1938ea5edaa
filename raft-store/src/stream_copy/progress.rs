//! How much of the streams this node lacks, and the same for the other nodes.
//!
//! A node that copies is not up, so no query reaches it. Its progress travels with its requests for a lease, and the
//! leader's answers pass it on to all nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raftmq_proto::v1 as proto;

use super::StreamCopy;
use crate::clock::Moment;
use crate::config::Timing;
use crate::health::{NodeHealth, NodeState};
use crate::stream_files::SegmentKey;

/// An older report does not count. With long leases the limit is two leases, so that it outlasts an election.
const REPORT_AGE_MAX: Duration = Duration::from_secs(3);

/// A node that lacks segments of streams, and fetches them from the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamCopyProgress {
    /// The node.
    pub node_id: u64,
    /// The part of `total_bytes` that it has.
    pub done_bytes: u64,
    /// The size of all streams; during a repair, that of the damaged segments.
    pub total_bytes: u64,
}

/// The damage to the files of streams on this node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StreamRepairs {
    /// The segments that are damaged or missing at present.
    pub damaged_segments: u64,
    /// Those of them that no member has intact.
    pub lost_segments: u64,
    /// The segments that this process has found damaged or missing.
    pub damaged_total: u64,
    /// The bytes that this process has fetched from other nodes.
    pub fetched_bytes_total: u64,
}

/// The copier's account of its work.
#[derive(Default)]
pub(super) struct Findings {
    /// The bytes that this node has of a waiting snapshot, and all its bytes.
    pub(super) snapshot: Option<(u64, u64)>,
    /// Why the copy for a snapshot does not advance.
    pub(super) obstacle: Option<String>,
    /// The number of snapshots that were installed without segments that the log drops later.
    pub(super) skips: u64,
    /// The bytes that were repaired since the node last had no damage.
    pub(super) repaired_bytes: u64,
    /// Whether each segment that was missing at the start has had one attempt.
    pub(super) has_tried_all: bool,
    pub(super) lost: BTreeSet<SegmentKey>,
    pub(super) fetched_bytes: u64,
}

pub(super) struct Reports {
    age_max: Duration,
    by_node: BTreeMap<u64, (Moment, proto::CopyProgress)>,
}

impl Reports {
    pub(super) fn new(timing: &Timing) -> Self {
        Self {
            age_max: REPORT_AGE_MAX.max(timing.lease * 2),
            by_node: BTreeMap::new(),
        }
    }
}

impl StreamCopy {
    /// `None`: this node has all segments that any member has.
    pub(crate) fn own_progress(&self) -> Option<proto::CopyProgress> {
        let damaged = self.files.damaged();
        let findings = self.findings.lock();
        let repairable = damaged.iter().filter(|it| !findings.lost.contains(&it.key));
        let (missing, repaired) = (
            repairable.map(|it| it.bytes).sum::<u64>(),
            findings.repaired_bytes,
        );
        let repair = (missing > 0).then_some((repaired, repaired + missing));
        let (done_bytes, total_bytes) = findings.snapshot.or(repair)?;
        Some(proto::CopyProgress {
            node_id: self.node_id,
            done_bytes,
            total_bytes,
        })
    }

    /// All nodes that lack segments, by ascending id.
    pub(crate) fn all_progress(&self) -> Vec<proto::CopyProgress> {
        self.note(self.node_id, self.own_progress());
        let (mut reports, now) = (self.reports.lock(), Moment::now());
        let age_max = reports.age_max;
        reports
            .by_node
            .retain(|_, (at, _)| now.since(*at) <= age_max);
        reports.by_node.values().map(|(_, it)| *it).collect()
    }

    pub(crate) fn is_lost(&self, key: SegmentKey) -> bool {
        self.findings.lock().lost.contains(&key)
    }

    pub(crate) fn is_incomplete(&self, node_id: u64) -> bool {
        self.all_progress().iter().any(|it| it.node_id == node_id)
    }

    /// On the leader: records the report of a node.
    pub(crate) fn note(&self, node_id: u64, progress: Option<proto::CopyProgress>) {
        let by_node = &mut self.reports.lock().by_node;
        match progress {
            Some(progress) => by_node.insert(node_id, (Moment::now(), progress)),
            None => by_node.remove(&node_id),
        };
    }

    /// Records the leader's answer.
    pub(crate) fn heard(&self, all: Vec<proto::CopyProgress>) {
        let all = all.into_iter().map(|it| (it.node_id, (Moment::now(), it)));
        self.reports.lock().by_node = all.collect();
    }

    /// Changes when a snapshot is installed without segments that later entries drop.
    pub(crate) fn skips(&self) -> u64 {
        self.findings.lock().skips
    }

    pub(crate) fn repairs(&self) -> StreamRepairs {
        let (damaged, damaged_total) = (self.files.damaged(), self.files.damaged_total());
        let findings = self.findings.lock();
        let lost = damaged.iter().filter(|it| findings.lost.contains(&it.key));
        StreamRepairs {
            damaged_segments: damaged.len() as u64,
            lost_segments: lost.count() as u64,
            damaged_total,
            fetched_bytes_total: findings.fetched_bytes,
        }
    }

    /// A reason against readiness. Damage that appears later is none: it must not take a node from its clients.
    pub(crate) fn why_not_ready(&self) -> Option<NodeHealth> {
        let proto::CopyProgress {
            done_bytes,
            total_bytes,
            ..
        } = self.own_progress()?;
        let findings = self.findings.lock();
        if findings.snapshot.is_none() && findings.has_tried_all {
            return None;
        }
        let reason =
            format!("this node is copying the streams: {done_bytes} of {total_bytes} bytes");
        let copying = NodeHealth::new(NodeState::Behind, reason);
        Some(match &findings.obstacle {
            Some(obstacle) => copying.advising(format!("The copy waits: {obstacle}")),
            None => copying,
        })
    }
}

impl From<proto::CopyProgress> for StreamCopyProgress {
    fn from(progress: proto::CopyProgress) -> Self {
        Self {
            node_id: progress.node_id,
            done_bytes: progress.done_bytes,
            total_bytes: progress.total_bytes,
        }
    }
}
