//! Decides whether the disks have space for more messages, how much memory the cluster may use, and whether this
//! replica is behind or stalled.
//!
//! The facts travel with the requests for leases and their answers, so an idle group needs no timer or request for them.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raftmq_proto::v1::{MemoryShares, QueuesReport};
use raftmq_telemetry::log_limit::LogLimit;

use super::leadership::HEARTBEAT;
use super::memory_limit;
use super::replica::Replica;
use crate::clock::Moment;
use crate::config::Timing;
use crate::raft::abdication::QueueHealth;
use crate::raft::groups::Group;
use crate::storage::log::FlushTimes;
use crate::storage::reserve::Reserve;
use crate::stream_files::MajoritySpace;
use raftmq_mqtt::budget::{Budget, Part};

/// Older reports do not count. With long leases the limit is two leases, so that it outlasts an election.
const REPORT_AGE_MAX: Duration = Duration::from_secs(2);
/// The log cannot take this much between two measurements.
const AMPLE_BYTES: i64 = 1 << 30;
/// A shorter log is not worth waiting for its compaction.
const COMPACTION_GAIN_BYTES_MIN: u64 = 4 << 20;
/// After this time compaction is taken to be impossible. The node then goes on, because later entries may free space.
const COMPACTION_WAIT_MAX: Duration = Duration::from_secs(10);

/// Spills stop growing at this multiple of the margin at which streams are refused, and so well before they give way.
const SPILL_MARGINS: i64 = 4;

/// The disk of one voter, as the leader has heard of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Disk {
    /// `None`: the file system has no size.
    pub total_bytes: Option<u64>,
    /// The free space that neither the logs nor the streams need soon; negative if some is missing.
    pub usable_bytes: i64,
    /// The free space that `usable_bytes` leaves out, without that for a snapshot.
    pub reserved_bytes: u64,
    /// The running voters that have their data on this disk, as with compose.
    pub nodes: u64,
}

/// The facts about a node's disk that seldom change.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DiskFacts {
    /// Its size, if it is known.
    pub(crate) bytes: Option<u64>,
    /// See [`raftmq_platform::disk::identity`].
    pub(crate) id: Option<u64>,
}

pub(crate) struct Health {
    group: Group,
    replica: Arc<Replica>,
    reserve: Reserve,
    disk_id: Option<u64>,
    budget: Budget,
    age_max: Duration,
    /// 3 s by default: longer than a failover, and shorter than a CONNECT waits for its queue.
    stall: Duration,
    /// When this node began to send its present batch.
    uncommitted_since: Mutex<Option<Moment>>,
    is_behind: AtomicBool,
    has_ample_space: AtomicBool,
    /// The part of the allowance that messages for streams leave to the queues.
    stream_margin_bytes: AtomicI64,
    /// See [`QueueLog::stream_shortfall_bytes`](super::QueueLog::stream_shortfall_bytes).
    stream_shortfall_bytes: AtomicI64,
    /// See [`QueueLog::spill_shortfall_bytes`](super::QueueLog::spill_shortfall_bytes).
    spill_shortfall_bytes: AtomicI64,
    /// See [`QueueLog::snapshot_shortfall_bytes`](super::QueueLog::snapshot_shortfall_bytes).
    snapshot_shortfall_bytes: AtomicI64,
    reports: Mutex<Reports>,
    disk_warnings: LogLimit,
    pause_warnings: LogLimit,
}

#[derive(Default)]
struct Reports {
    /// The leader's applied indexes, oldest first.
    applied: VecDeque<(Moment, u64)>,
    /// Only on the leader: the spare bytes of each node.
    spare_bytes: BTreeMap<u64, (Moment, i64)>,
    /// Only on the leader: the disk of each node.
    disks: BTreeMap<u64, DiskFacts>,
    majority_spare_bytes: Option<i64>,
    /// When this node asked for that figure.
    asked_at: Option<Moment>,
    /// Only on the leader: the memory of each running member.
    shares: BTreeMap<u64, (Moment, MemoryShares)>,
    /// When the first of these reports came.
    collects_since: Option<Moment>,
    /// Only on the leader: its last answer, if that had the figures of a majority, with the time of the oldest.
    latest: Option<(Moment, QueuesReport)>,
    /// See [`Health::awaits_compaction`].
    waits_since: Option<Moment>,
}

impl Health {
    pub(crate) fn new(
        group: Group,
        replica: Arc<Replica>,
        reserve: Reserve,
        budget: Budget,
        timing: &Timing,
    ) -> Self {
        let health = Self {
            group,
            stall: (timing.answer() * 5 / 2).max(HEARTBEAT * 4),
            uncommitted_since: Mutex::default(),
            replica,
            disk_id: reserve.disk_id(),
            reserve,
            budget,
            age_max: REPORT_AGE_MAX.max(timing.lease * 2),
            is_behind: AtomicBool::new(true),
            has_ample_space: AtomicBool::new(false),
            stream_margin_bytes: AtomicI64::new(0),
            stream_shortfall_bytes: AtomicI64::new(0),
            spill_shortfall_bytes: AtomicI64::new(0),
            snapshot_shortfall_bytes: AtomicI64::new(0),
            reports: Mutex::default(),
            disk_warnings: LogLimit::new(1),
            pause_warnings: LogLimit::new(1),
        };
        health.measure();
        health
    }

    pub(super) fn is_behind(&self) -> bool {
        self.is_behind.load(Ordering::Relaxed)
    }

    /// Notes when the sender began with a batch; `None` after its commit.
    pub(super) fn set_uncommitted(&self, since: Option<Moment>) {
        *self.uncommitted_since.lock() = since;
    }

    /// Updates both findings. Returns the bytes that this node's disk can spare for messages.
    pub(crate) fn measure(&self) -> i64 {
        let own = self.reserve.spare_bytes(self.replica.snapshot_bytes());
        self.has_ample_space
            .store(own >= AMPLE_BYTES, Ordering::Relaxed);
        let (mut reports, now) = (self.reports.lock(), Moment::now());
        let spare = own.min(reports.majority_spare_bytes.unwrap_or(own));
        // All nodes may propose at once. A byte is written to the log, and again to the next snapshot.
        self.replica
            .proposals
            .allow(spare.div_euclid(2 * self.voters() as i64));
        if spare < 0 && self.disk_warnings.admit(Instant::now()).is_some() {
            tracing::warn!(
                missing_bytes = spare.unsigned_abs(),
                on = if own < 0 { "this node" } else { "other nodes" },
                "there is too little disk space, so this node refuses messages for persistent sessions; free some space"
            );
        }
        self.judge_lag(&mut reports, now);
        self.judge_streams(own, &reports);
        own
    }

    fn judge_streams(&self, own_bytes: i64, reports: &Reports) {
        let (streams, voters) = (&self.replica.streams, self.voters());
        let majority_bytes = match voters {
            1 => Some(own_bytes),
            _ => reports
                .majority_spare_bytes
                .filter(|_| !reports.applied.is_empty()),
        };
        let space = streams.space();
        // The writer of the only node is always needed, also between two measurements.
        let asked_ago = reports.asked_at.map(|at| Moment::now().since(at));
        let elsewhere = majority_bytes.map(|spare| MajoritySpace {
            spare_bytes: if voters == 1 { i64::MIN } else { spare },
            age: asked_ago.unwrap_or_default() + self.age_max,
        });
        space.judge(self.replica.snapshot_bytes(), own_bytes, elsewhere);
        let margin = space
            .margin_bytes()
            .saturating_add_unsigned(streams.backlog_bytes());
        self.stream_margin_bytes
            .store(margin / (2 * voters as i64), Ordering::Relaxed);
        // Trimming begins one reserve before the refusals, so that it usually prevents them.
        let wanted = margin.saturating_add(space.margin_bytes() / 2);
        let reported_bytes = match voters {
            1 => Some(own_bytes),
            _ => {
                let recent = self.spare_bytes_of_voters(reports).into_values();
                at_most_of_majority(recent.collect(), voters)
            }
        };
        // Spills give way one reserve before the streams.
        let of_spills = wanted.saturating_add(space.margin_bytes() / 2);
        for (shortfall, wanted) in [
            (&self.stream_shortfall_bytes, wanted),
            (&self.spill_shortfall_bytes, of_spills),
            (&self.snapshot_shortfall_bytes, 0),
        ] {
            let bytes = reported_bytes.map_or(0, |spare| wanted.saturating_sub(spare));
            shortfall.store(bytes, Ordering::Relaxed);
        }
        if own_bytes < space.margin_bytes().saturating_mul(SPILL_MARGINS) {
            streams.break_pins();
        }
    }

    /// On the leader: the recent reports of the voters.
    fn spare_bytes_of_voters(&self, reports: &Reports) -> BTreeMap<u64, i64> {
        let (membership, now) = (self.group.leader.membership(), Moment::now());
        let votes = |node_id: u64| {
            let mut members = membership.nodes();
            members
                .any(|(id, it)| it.node_id == node_id && membership.voter_ids().any(|it| it == *id))
        };
        let all = reports.spare_bytes.iter();
        let recent = all.filter(|(node, (at, _))| now.since(*at) <= self.age_max && votes(**node));
        recent.map(|(node, (_, bytes))| (*node, *bytes)).collect()
    }

    /// See [`QueueLog::disks`](super::QueueLog::disks).
    pub(super) fn disks(&self) -> Vec<Disk> {
        let reports = self.reports.lock();
        let recent = self.spare_bytes_of_voters(&reports);
        let margin = self.replica.streams.space().margin_bytes();
        let facts_of = |node: &u64| reports.disks.get(node).copied().unwrap_or_default();
        let nodes_on = |id| {
            recent
                .keys()
                .filter(|it| facts_of(it).id == Some(id))
                .count()
        };
        let disks = recent.iter().map(|(node, spare_bytes)| Disk {
            total_bytes: facts_of(node).bytes,
            reserved_bytes: margin.saturating_mul(SPILL_MARGINS + 1).unsigned_abs(),
            nodes: facts_of(node).id.map_or(1, nodes_on) as u64,
            usable_bytes: spare_bytes.saturating_sub(margin.saturating_mul(SPILL_MARGINS)),
        });
        disks.filter(|_| recent.len() > self.voters() / 2).collect()
    }

    pub(crate) fn disk(&self) -> DiskFacts {
        DiskFacts {
            bytes: self.reserve.total_bytes(),
            id: self.disk_id,
        }
    }

    pub(super) fn spill_shortfall_bytes(&self) -> u64 {
        let bytes = self.spill_shortfall_bytes.load(Ordering::Relaxed);
        bytes.try_into().unwrap_or(0)
    }

    pub(super) fn snapshot_shortfall_bytes(&self) -> u64 {
        let bytes = self.snapshot_shortfall_bytes.load(Ordering::Relaxed);
        bytes.try_into().unwrap_or(0)
    }

    pub(super) fn stream_shortfall_bytes(&self) -> u64 {
        let bytes = self.stream_shortfall_bytes.load(Ordering::Relaxed);
        bytes.try_into().unwrap_or(0)
    }

    pub(super) fn lacks_space_for_streams(&self) -> bool {
        let margin = self.stream_margin_bytes.load(Ordering::Relaxed);
        self.replica.proposals.allows_less_than(margin) || self.replica.streams.space().refuses()
    }

    /// This node's memory for the table and the queues.
    pub(crate) fn shares(&self) -> MemoryShares {
        let table_bytes = self.budget.unlent_bytes(Part::Table);
        MemoryShares {
            table_bytes,
            queues_bytes: self.budget.unlent_bytes(Part::Queues),
            is_lending: table_bytes < self.budget.of(Part::Table).share_bytes(),
        }
    }

    /// On the leader: records the result of a node's [`Health::measure`], and returns the answer for that node.
    pub(crate) fn report_to(
        &self,
        node_id: u64,
        (spare_bytes, disk): (i64, DiskFacts),
        shares: Option<MemoryShares>,
    ) -> QueuesReport {
        let (mut reports, now) = (self.reports.lock(), Moment::now());
        reports
            .shares
            .retain(|_, (at, _)| now.since(*at) <= self.age_max);
        if reports.shares.is_empty() {
            reports.collects_since = Some(now);
        }
        reports
            .shares
            .extend(shares.map(|shares| (node_id, (now, shares))));
        let smallest_shares = Some(self.memory_limits(&reports, now));
        reports.disks.insert(node_id, disk);
        let nodes = &mut reports.spare_bytes;
        nodes.insert(node_id, (now, spare_bytes));
        nodes.retain(|_, (at, _)| now.since(*at) <= self.age_max);
        let spare = nodes.values().map(|(_, bytes)| *bytes).collect();
        let report = QueuesReport {
            applied_index: self.replica.applied_index(),
            majority_spare_bytes: of_majority(spare, self.voters()),
            smallest_shares,
        };
        let is_of_majority = nodes.len() > self.voters() / 2;
        let oldest = nodes.values().map(|(at, _)| *at).min();
        reports.latest = oldest.filter(|_| is_of_majority).map(|at| (at, report));
        report
    }

    /// On the leader: the answer for a node that is not up. It tells that node whether the others have space.
    pub(crate) fn latest_report(&self) -> Option<QueuesReport> {
        let (at, report) = self.reports.lock().latest?;
        (Moment::now().since(at) <= self.age_max).then_some(report)
    }

    /// Whether the log must not take entries of this size now, for lack of disk space.
    pub(crate) fn postpones(&self, entry_bytes: u64) -> bool {
        if self.has_ample_space.load(Ordering::Relaxed) {
            return false;
        }
        let snapshot_bytes = self.replica.snapshot_bytes();
        let awaits_others = self.replica.streams.space().awaits_others();
        let kept_snapshot_bytes = awaits_others.then_some(snapshot_bytes);
        if self.reserve.admits(entry_bytes, kept_snapshot_bytes) {
            return self.awaits_compaction();
        }
        if self.pause_warnings.admit(Instant::now()).is_some() {
            tracing::warn!(
                "the disk has no space for the log of the queues, so this node pauses; start all nodes, or free some space"
            );
        }
        true
    }

    /// Whether the log should take no entries until compaction has freed space. The other nodes accept messages as fast as
    /// their own disks allow, and would fill this one between two snapshots.
    fn awaits_compaction(&self) -> bool {
        let is_short = self.reserve.spare_bytes(self.replica.snapshot_bytes()) < 0;
        let can_gain = is_short && self.group.log.disk_bytes() >= COMPACTION_GAIN_BYTES_MIN;
        let (mut reports, now) = (self.reports.lock(), Moment::now());
        // Without a majority that has space, all nodes refuse messages, and the remaining entries free space.
        let waits = can_gain && reports.majority_spare_bytes.is_some_and(|spare| spare >= 0);
        reports.waits_since = waits.then(|| reports.waits_since.unwrap_or(now));
        reports
            .waits_since
            .is_some_and(|since| now.since(since) < COMPACTION_WAIT_MAX)
    }

    /// On the leader: the cluster's limits for the table and the queues.
    fn memory_limits(&self, reports: &Reports, now: Moment) -> MemoryShares {
        let voters = self.voters();
        // A new leader cannot tell yet whether a silent member is down.
        let is_early = reports.shares.len() < voters
            && reports
                .collects_since
                .is_some_and(|at| now.since(at) < self.age_max);
        let limit = |part, used_bytes, share: fn(&MemoryShares) -> u64| {
            let in_force = self.budget.of(part).cluster_bytes();
            if is_early && in_force > 0 {
                return in_force;
            }
            let members = reports.shares.values().map(|(_, shares)| shares);
            let chosen = memory_limit::choose(
                members.clone().map(share).collect(),
                voters,
                used_bytes,
                in_force,
            );
            // A member lends only room that was free, and cannot take it back when the data grows.
            members
                .filter(|shares| shares.is_lending)
                .map(share)
                .fold(chosen, u64::min)
        };
        let table_bytes = self.budget.of(Part::Table).used_bytes();
        MemoryShares {
            table_bytes: limit(Part::Table, table_bytes, |shares| shares.table_bytes),
            queues_bytes: limit(Part::Queues, self.replica.bytes(), |shares| {
                shares.queues_bytes
            }),
            is_lending: false,
        }
    }

    /// Records the leader's answer.
    pub(crate) fn heard(&self, report: QueuesReport, asked_at: Moment) {
        let mut reports = self.reports.lock();
        reports.majority_spare_bytes = Some(report.majority_spare_bytes);
        reports.asked_at = Some(asked_at);
        drop(reports);
        let smallest = report.smallest_shares.unwrap_or_default();
        self.budget
            .of(Part::Table)
            .follow_cluster(smallest.table_bytes);
        self.budget
            .of(Part::Queues)
            .follow_cluster(smallest.queues_bytes);
        const PARTS: u64 = crate::queues::QUEUES_PER_READERS;
        const _: () = assert!(PARTS == raftmq_mqtt::budget::QUEUES_PER_READERS);
        self.budget
            .of(Part::Readers)
            .follow_cluster(smallest.queues_bytes / PARTS);
        self.leader_has_applied(report.applied_index);
    }

    pub(super) fn leader_has_applied(&self, index: u64) {
        let (mut reports, now) = (self.reports.lock(), Moment::now());
        reports.applied.push_back((now, index));
        self.judge_lag(&mut reports, now);
    }

    fn judge_lag(&self, reports: &mut Reports, now: Moment) {
        reports
            .applied
            .retain(|(at, _)| now.since(*at) <= self.age_max);
        let own = self.replica.applied_index();
        let is_behind = reports.applied.iter().all(|(_, index)| own < *index);
        self.is_behind.store(is_behind, Ordering::Relaxed);
    }

    fn voters(&self) -> usize {
        let metrics = self.group.leader.raft.server_metrics();
        let voters = metrics.borrow().membership_config.voter_ids().count();
        voters.max(1)
    }
}

impl QueueHealth for Health {
    fn is_stalled(&self) -> bool {
        let now = Moment::now();
        let batch = *self.uncommitted_since.lock();
        let is_old = |at: Moment| now.since(at) > self.stall;
        let contact = self.group.contact_in_any_role();
        batch.is_some_and(is_old) || contact.is_none_or(is_old)
    }

    fn flush_times(&self) -> FlushTimes {
        self.group.log.flush_times()
    }
}

/// The bytes that a majority of the voters can spare; with fewer reports, the bytes that all reporting nodes can.
fn of_majority(mut spare_bytes: Vec<i64>, voters: usize) -> i64 {
    spare_bytes.sort_unstable();
    let best = spare_bytes.into_iter().rev().take(voters / 2 + 1);
    best.min().unwrap_or(0)
}

/// A majority of the voters has reported this many bytes or fewer. A missing report is no evidence of a full disk.
fn at_most_of_majority(mut spare_bytes: Vec<i64>, voters: usize) -> Option<i64> {
    spare_bytes.sort_unstable();
    spare_bytes.get(voters / 2).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_reports_of_a_majority_prove_a_lack_of_space() {
        assert_eq!(at_most_of_majority(vec![9, -1, -2], 3), Some(-1));
        assert_eq!(at_most_of_majority(vec![9, -1], 3), Some(9));
        assert_eq!(at_most_of_majority(vec![-1], 3), None);
        assert_eq!(at_most_of_majority(vec![-1, -2, 9, 8], 5), Some(8));
    }

    #[test]
    fn a_full_disk_counts_when_the_majority_needs_it() {
        assert_eq!(of_majority(vec![9, -1, 5], 3), 5);
        assert_eq!(of_majority(vec![9, -1, -2], 3), -1);
        assert_eq!(of_majority(vec![9, -1], 3), -1, "the third node is down");
        assert_eq!(of_majority(vec![9], 3), 9, "the leader is new");
    }
}
