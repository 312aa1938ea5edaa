//! Log compaction: takes a snapshot when a group's log has grown enough, then purges the entries that the snapshot
//! covers. A tail is kept, so that a lagging follower can still catch up from the log.
//!
//! openraft's own policy counts entries, whatever their size, and knows only one group.
//!
//! The groups share the segments, and a segment is removed when neither needs it. So a group also *vacates* old
//! segments, however short its log is: when they hold little else than purged entries of the other group, and when the
//! disk is nearly full.
//!
//! A state that has shrunk gets a snapshot, too. A restart would otherwise load all that was deleted.
//!
//! Nothing is compacted before the [migration](crate::migration) is done.

use std::sync::Arc;
use std::time::Duration;

use crate::clock::Moment;
use crate::config::Limits;
use crate::migration;
use crate::node::live_nodes::LivesView;
use crate::queue_log::replica::Replica;
use crate::raft::groups::Group;
use crate::storage::failure::Failure;
use crate::storage::reserve::Reserve;
use crate::table::SharedTable;
use crate::types::RaftMetrics;
use raftmq_mqtt::budget::Part;
use raftmq_platform::clock::until_tick;

const LOOK: Duration = Duration::from_millis(500);
/// The interval while the disk is tight.
const LOOK_TIGHT: Duration = Duration::from_millis(100);
/// A disk is tight when it can spare less than this beside the next snapshots.
const TIGHT_BYTES: i64 = 128 << 20;
/// Even on a full disk, a smaller gain is not worth the snapshots.
const GAIN_BYTES_MIN: u64 = 1 << 20;
/// A table that has shrunk by less than this needs no snapshot.
const SHRUNK_BYTES_MIN: u64 = 16 << 20;
/// The queues drain while they shrink by at least this much from one look to the next.
const DRAINED_BYTES_MIN: u64 = 1 << 20;
/// Multiples of [`Limits::log_keep_bytes`] that the leader keeps for a follower that needs them. A node that is up gets
/// more, because a snapshot would end its life. So does one that catches up.
const KEEP_FOR_DOWN: u64 = 8;
const KEEP_FOR_UP: u64 = 128;
/// Such a node also gets this multiple of both states. If its line is faster than the load, the log grows by less than
/// their size during the transfer. The rest covers the age of the snapshots, and the time to load them.
const STATES_FOR_UP: u64 = 4;
/// A follower that has been silent for this long no longer catches up. With the default timing, two requests have
/// timed out by then.
const SILENCE_MAX: Duration = Duration::from_secs(3);

pub(crate) struct Compaction {
    pub(crate) table: Group,
    pub(crate) queues: Group,
    pub(crate) replica: Arc<Replica>,
    pub(crate) state: Arc<SharedTable>,
    pub(crate) lives: LivesView,
    pub(crate) limits: Limits,
    pub(crate) reserve: Reserve,
    pub(crate) failure: Failure,
}

/// The rules for one group at one moment.
struct Policy {
    /// The growth of the log that causes a snapshot; `u64::MAX`: none does.
    growth_bytes: u64,
    /// The size of a snapshot of this group, and of both groups.
    state_bytes: u64,
    both_states_bytes: u64,
    /// The part of `horizon` that a tight disk demands.
    urgent_horizon: u64,
    /// The segments before this one are to be vacated.
    horizon: u64,
    /// Whether the disk has space for a snapshot that vacates them.
    has_space: bool,
    /// Whether a restart would need much more memory than the state has now.
    has_shrunk: bool,
}

/// The size of the queues, except that it stays up while they drain. A falling size would soon be below that of the
/// log, and all nodes would write a snapshot of a backlog that is gone a moment later.
#[derive(Default)]
struct Level {
    bytes: u64,
    last_bytes: u64,
}

impl Level {
    fn follow(&mut self, queue_bytes: u64) -> u64 {
        if queue_bytes + DRAINED_BYTES_MIN > self.last_bytes {
            self.bytes = queue_bytes;
        }
        self.last_bytes = queue_bytes;
        self.bytes
    }
}

impl Compaction {
    pub(crate) async fn run(self) {
        let (mut pause, mut horizon, mut level) = (LOOK, 0, Level::default());
        loop {
            tokio::time::sleep(until_tick(pause)).await;
            if self.failure.reason().is_some() {
                return;
            }
            // Other writers can fill the disk while the log is idle.
            if let Err(full) = self.reserve.check() {
                self.failure.set(&full);
                return;
            }
            if migration::is_done(&self.table.leader.local.peer_versions) {
                pause = self.tick(&mut horizon, &mut level).await;
            }
        }
    }

    /// Returns the time until the next call. Both groups vacate the segments before `horizon`.
    async fn tick(&self, horizon: &mut u64, level: &mut Level) -> Duration {
        let (table, queues) = (&self.table, &self.queues);
        let (table_bytes, queue_bytes) = (table.snapshot.bytes(), self.replica.snapshot_bytes());
        // The table has grown by no more than its log.
        let grown_bytes = table
            .log
            .bytes_after(table.metrics().snapshot.map(|id| id.index));
        // A snapshot of the queues waits until the backlog of the streams is written.
        let needed_bytes =
            table_bytes + grown_bytes + queue_bytes + self.replica.streams.backlog_bytes();
        let spare_bytes = self.reserve.spare_bytes(needed_bytes);
        let has_space = self.reserve.allows_snapshots(spare_bytes);
        let gain_bytes = (table.log.disk_bytes() + self.replica.last_snapshot_bytes())
            .saturating_sub(queue_bytes);
        let is_vacated = [table, queues]
            .iter()
            .all(|group| group.log.entries_before(*horizon).is_none());
        if has_space
            && is_vacated
            && is_worth_vacating(gain_bytes, table_bytes + queue_bytes, spare_bytes)
        {
            // A failed write ends the store.
            *horizon = table.log.begin_segment().await.unwrap_or(*horizon);
        }
        // Stagger the nodes' snapshots, which would otherwise coincide because all logs grow at the same rate.
        let staggered =
            |bytes: u64| bytes.saturating_add(bytes / 8 * (table.leader.local.node_id % 4));
        let growth_bytes = self.limits.snapshot_log_bytes;
        let (memory_bytes, peak_bytes) = self.state.bytes_and_peak();
        let queues_limit = self.limits.budget.of(Part::Queues).limit_bytes();
        let level_bytes = level.follow(queue_bytes);
        let of_table = Policy {
            has_shrunk: peak_bytes > memory_bytes + (memory_bytes / 2).max(SHRUNK_BYTES_MIN),
            growth_bytes: staggered(growth_bytes),
            state_bytes: table_bytes,
            both_states_bytes: table_bytes + queue_bytes,
            urgent_horizon: *horizon,
            horizon: self.pinned_until(table, queues, table_bytes).max(*horizon),
            has_space,
        };
        let of_queues = Policy {
            // Queues fill and empty all the time, so only a snapshot above their limit counts.
            has_shrunk: self.replica.last_snapshot_bytes() > queues_limit.max(2 * queue_bytes),
            // Each logged byte costs at most one more in a snapshot.
            growth_bytes: if has_space {
                staggered(growth_bytes.max(level_bytes))
            } else {
                u64::MAX
            },
            state_bytes: queue_bytes,
            both_states_bytes: table_bytes + queue_bytes,
            urgent_horizon: *horizon,
            horizon: self.pinned_until(queues, table, queue_bytes).max(*horizon),
            has_space,
        };
        self.compact(table, &of_table).await;
        self.compact(queues, &of_queues).await;
        if spare_bytes < TIGHT_BYTES {
            LOOK_TIGHT
        } else {
            LOOK
        }
    }

    /// The first segment of `other`, if `group` alone pins more waste before it than its snapshot costs. Otherwise 0.
    fn pinned_until(&self, group: &Group, other: &Group, snapshot_bytes: u64) -> u64 {
        let (Some(first), Some(end)) = (group.log.first_segment(), other.log.first_segment())
        else {
            return 0;
        };
        let used_bytes = group.log.entries_before(end).map_or(0, |(_, bytes)| bytes);
        let waste_bytes =
            (end.saturating_sub(first) * self.limits.segment_bytes).saturating_sub(used_bytes);
        if waste_bytes > snapshot_bytes.max(self.limits.log_keep_bytes) {
            end
        } else {
            0
        }
    }

    /// Ignores Raft's errors: they mean that Raft has stopped, which ends the store.
    async fn compact(&self, group: &Group, policy: &Policy) {
        let metrics = group.metrics();
        let [applied, snapshot, purged] = [metrics.last_applied, metrics.snapshot, metrics.purged]
            .map(|id| id.map(|id| id.index));
        let vacated = group
            .log
            .entries_before(policy.horizon)
            .map(|(last, _)| last);
        if let Some(upto) = self.purgeable(group, policy, &metrics, vacated.min(snapshot))
            && purged < Some(upto)
        {
            let _ = group.leader.raft.trigger().purge_log(upto).await;
        }
        let vacates = policy.has_space && snapshot < vacated && vacated <= applied;
        let has_grown = group.log.bytes() > policy.growth_bytes
            && group.log.bytes_after(snapshot) > policy.growth_bytes;
        let repairs = policy.has_space && group.snapshot.is_damaged();
        let has_grown = has_grown || (policy.has_space && policy.has_shrunk);
        if vacates || repairs || (has_grown && snapshot < applied) {
            let _ = group.leader.raft.trigger().snapshot().await;
        }
    }

    /// The index to purge up to. Only a follower that is up or catches up can keep it below `vacated`.
    fn purgeable(
        &self,
        group: &Group,
        policy: &Policy,
        metrics: &RaftMetrics,
        vacated: Option<u64>,
    ) -> Option<u64> {
        let snapshot = metrics.snapshot?.index;
        let keeping = |bytes| group.log.purgeable_index(snapshot, bytes);
        let keep_bytes = self.limits.log_keep_bytes;
        let for_down_bytes = keep_bytes
            .saturating_mul(KEEP_FOR_DOWN)
            .max(policy.state_bytes);
        let for_up_bytes = keep_bytes
            .saturating_mul(KEEP_FOR_UP)
            .max(policy.both_states_bytes * STATES_FOR_UP);
        let mut upto = keeping(keep_bytes).max(vacated);
        let lives = self.lives.get();
        for (id, replicated) in metrics.replication.iter().flatten() {
            let replicated = replicated.map(|id| id.index);
            if replicated >= upto {
                continue;
            }
            let member = metrics.membership_config.membership().get_node(id);
            let life = member.and_then(|member| lives.get(&member.node_id));
            let given_up = if life.is_some_and(|life| life.is_up) {
                keeping(for_up_bytes)
            } else if is_catching_up(group, *id) {
                let urgent = group.log.entries_before(policy.urgent_horizon);
                keeping(for_up_bytes).max(urgent.map(|(last, _)| last))
            } else if replicated.is_some() && replicated < metrics.purged.map(|id| id.index) {
                // It needs a snapshot anyway.
                continue;
            } else {
                keeping(for_down_bytes).max(vacated)
            };
            upto = upto.min(replicated.max(given_up));
        }
        debug_assert!(
            upto <= Some(snapshot),
            "the snapshot covers each purged entry"
        );
        upto
    }
}

/// Whether a follower takes entries or a snapshot. The table counts it as down until it is current.
fn is_catching_up(group: &Group, raft_id: u64) -> bool {
    let last = group
        .contact
        .last_of(raft_id)
        .max(group.receivers.last_of(raft_id));
    last.is_some_and(|last| Moment::now().since(last) < SILENCE_MAX)
}

/// Whether to replace the whole log with snapshots of `cost_bytes`. The fuller the disk, the smaller a gain suffices.
fn is_worth_vacating(gain_bytes: u64, cost_bytes: u64, spare_bytes: i64) -> bool {
    let least_bytes = u64::try_from(spare_bytes).map_or(0, |spare| spare.max(cost_bytes) / 4);
    spare_bytes < TIGHT_BYTES && gain_bytes >= least_bytes.max(GAIN_BYTES_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backlog_keeps_its_level_until_it_has_stopped_draining() {
        let mut level = Level::default();
        let levels = [300, 900, 600, 200, 200, 0, 0].map(|mib| level.follow(mib << 20) >> 20);
        assert_eq!(levels, [300, 900, 900, 900, 200, 200, 0]);
    }

    #[test]
    fn a_fuller_disk_is_vacated_for_a_smaller_gain() {
        let in_mib = |gain: u64, cost: u64, spare: i64| {
            is_worth_vacating(gain << 20, cost << 20, spare << 20)
        };
        assert!(!in_mib(500, 0, 1_000));
        assert!(in_mib(30, 0, 100) && !in_mib(20, 0, 100));
        assert!(!in_mib(30, 400, 100));
        assert!(in_mib(1, 400, -1) && !in_mib(0, 0, -1));
    }
}
