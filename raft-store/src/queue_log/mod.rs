//! Raft group 1, which replicates the [queues](crate::queues).
//!
//! | module | concern |
//! | --- | --- |
//! | `proposals`, `sender` | from a proposal to the leader |
//! | `cadence`, `gathering` | the waits that let proposals share a commit |
//! | `state`, `offline` | the effect of a batch; snapshots and hashes; the same for a stopped node |
//! | `replica` | applying on this node: the observer, answers, received snapshots |
//! | `leadership`, `candidates` | forming the group, elections, heartbeats |
//! | `health` | disk space, and the lag of this replica |
//!
//! The group's members are changed in `membership`, and its log is shortened in `compaction`.

mod cadence;
pub(crate) mod candidates;
mod gathering;
pub(crate) mod health;
pub(crate) mod leadership;
mod memory_limit;
pub(crate) mod offline;
pub(crate) mod proposals;
pub(crate) mod replica;
pub(crate) mod sender;
mod state;

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

pub use self::cadence::Urgency;
pub(crate) use self::candidates::describe;
pub use self::health::Disk;
use self::health::Health;
pub use self::proposals::{Proposer, RecordsLost, RecordsProposal};
pub use self::replica::QueueObserver;
use self::replica::Replica;
pub(crate) use self::state::read_streams;
use crate::commands::checkpoints::NoTableHash;
use crate::queues::Queues;
use crate::raft::groups::Group;
use crate::raft::leader::{Leader, LeaderLink};
use crate::raft::read_index::{CATCH_UP_ROUND, Scope};
use crate::stream_copy::{StreamCopy, StreamCopyProgress, StreamRepairs};
use crate::stream_files::StreamFiles;
use crate::types::QUEUES_GROUP;

const PROBE_TIMEOUT: Duration = Duration::from_millis(200);

/// A node's view of the group of the queues.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QueuesStatus {
    /// Node id of the leader, if one is known.
    pub leader: Option<u64>,
    /// Raft's term.
    pub term: u64,
    /// Index of the last entry in this node's log.
    pub last_log_index: u64,
    /// The last index that this node's queues show.
    pub applied_index: u64,
    /// Bytes of the entries in the log.
    pub log_bytes: u64,
    /// Node ids of the voters, ascending.
    pub voters: Vec<u64>,
}

/// This node's replica of the queues. Clones are handles to the same replica.
#[derive(Clone)]
pub struct QueueLog {
    pub(crate) group: Group,
    /// The link to the leader of the table, which also leads this group.
    pub(crate) table: LeaderLink,
    pub(crate) replica: Arc<Replica>,
    pub(crate) health: Arc<Health>,
    pub(crate) copy: Arc<StreamCopy>,
    pub(crate) is_leader: Arc<AtomicBool>,
    /// The backlog of proposals at which this node counts as congested.
    pub(crate) waiting_bytes_max: u64,
    /// See [`Limits::spill_memory_bytes`](crate::Limits::spill_memory_bytes).
    pub spill_memory_bytes: Option<u64>,
}

impl QueueLog {
    /// The queues as this node has applied them. Applying waits for the guard, so a thread must not take two. It may
    /// lock the table while it holds the guard, but not the other way round.
    pub fn read(&self) -> impl Deref<Target = Queues> {
        self.replica.queues()
    }

    /// Begins an ordered series of proposals.
    pub fn proposer(&self) -> Proposer {
        Proposer::new(Arc::clone(&self.replica.proposals))
    }

    /// Sets the observer. It is called only while this node is up.
    pub fn observe(&self, observer: Box<dyn QueueObserver>) {
        *self.replica.observer.lock() = Some(observer);
    }

    /// The index in the table's log at which this node's present life began. `None`: the node is not up.
    pub fn life_began_at(&self) -> Option<u64> {
        self.replica.proposals.life_began_at()
    }

    /// Whether so many proposed bytes wait that the node should stop reading messages.
    pub fn is_congested(&self) -> bool {
        self.waiting_bytes() > self.waiting_bytes_max
    }

    /// Whether QoS 0 messages must stay out of the log. Their publishers never pause, so they would otherwise keep it
    /// [congested](QueueLog::is_congested) for all others.
    pub fn is_half_congested(&self) -> bool {
        self.waiting_bytes() > self.waiting_bytes_max / 2
    }

    /// The bytes of this node's proposals that are not applied yet.
    pub fn waiting_bytes(&self) -> u64 {
        self.replica.proposals.waiting_bytes()
    }

    /// Whether this replica is more than two seconds behind the leader, or is cut off. An election takes less time.
    pub fn is_behind(&self) -> bool {
        self.health.is_behind()
    }

    /// Whether new messages must be refused, because this node or a majority has no space for them.
    pub fn lacks_disk_space(&self) -> bool {
        self.replica.proposals.exceeds_allowance()
    }

    /// Whether new messages for streams must be refused. Streams stop earlier than the queues, and leave them space.
    pub fn lacks_disk_space_for_streams(&self) -> bool {
        self.health.lacks_space_for_streams()
    }

    /// The bytes that streams should drop, so that a majority of the disks has space for further messages.
    pub fn stream_shortfall_bytes(&self) -> u64 {
        self.health.stream_shortfall_bytes()
    }

    /// The bytes that spills should drop, so that the streams need not.
    pub fn spill_shortfall_bytes(&self) -> u64 {
        self.health.spill_shortfall_bytes()
    }

    /// The bytes that a majority of the disks lacks for a snapshot, without which the logs cannot be compacted.
    pub fn snapshot_shortfall_bytes(&self) -> u64 {
        self.health.snapshot_shortfall_bytes()
    }

    /// On the leader: the disks of the voters that run. Empty until a majority has reported.
    pub fn disks(&self) -> Vec<Disk> {
        self.health.disks()
    }

    /// Waits until this node has applied the entry with this index.
    pub async fn reached(&self, index: u64) {
        self.replica.reached(index).await;
    }

    /// The messages of the streams and spills on this node. They are never behind [`QueueLog::read`].
    pub fn streams(&self) -> &StreamFiles {
        &self.replica.streams
    }

    /// The nodes of the cluster that lack segments of streams and fetch them, by ascending id.
    pub fn stream_copies(&self) -> Vec<StreamCopyProgress> {
        let all = self.copy.all_progress();
        all.into_iter().map(Into::into).collect()
    }

    /// If no member has the segment of this message intact: the sequence number behind that segment.
    pub fn lost_until(&self, stream: crate::streams::StreamId, sequence: u64) -> Option<u64> {
        let segment = *self.read().stream(stream)?.segment_of(sequence)?;
        let first = segment.first;
        let is_lost = self
            .copy
            .is_lost(crate::stream_files::SegmentKey { stream, first });
        is_lost.then(|| segment.end())
    }

    /// The damage to the files of streams on this node.
    pub fn stream_repairs(&self) -> StreamRepairs {
        self.copy.repairs()
    }

    /// Waits until this node has applied all that was acknowledged before the call. It needs a majority, so the caller
    /// sets a deadline.
    pub async fn caught_up(&self) {
        loop {
            match self.group.read_index.ask(Scope::Cluster).await {
                Ok(index) if index <= self.replica.applied_index() => return,
                _ if self.catch_up(&self.table).await => return,
                _ => tokio::time::sleep(PROBE_TIMEOUT / 4).await,
            }
        }
    }

    /// The [`applied_index`](Self::applied_index) from which this node has all that was acknowledged before the call. It
    /// takes a round trip to the leader, and no flush. `None`: no leader can say.
    pub async fn acknowledged_index(&self) -> Option<u64> {
        self.group.read_index.ask(Scope::Cluster).await.ok()
    }

    /// [`Queues::bytes`], without the lock.
    pub fn bytes(&self) -> u64 {
        self.replica.bytes()
    }

    /// [`Queues::fed_bytes`], without the lock.
    pub fn fed_bytes(&self) -> u64 {
        self.replica
            .fed_bytes
            .load(std::sync::atomic::Ordering::Relaxed)
    }

    /// [`Queues::unreleased_max`], without the lock.
    pub fn unreleased_max(&self) -> u64 {
        self.replica.unreleased_max.load(Ordering::Relaxed)
    }

    /// [`Queues::may_refuse`], without the lock.
    #[inline]
    pub fn may_refuse(&self) -> bool {
        self.replica.may_refuse.load(Ordering::Relaxed)
    }

    /// Whether this node is up and considers itself the group's leader.
    pub fn leads(&self) -> bool {
        self.is_leader.load(Ordering::Relaxed) && self.replica.proposals.is_up()
    }

    /// The index of the last entry that this node has applied.
    pub fn applied_index(&self) -> u64 {
        self.replica.applied_index()
    }

    /// This node's view of the group.
    pub fn status(&self) -> QueuesStatus {
        let metrics = self.group.metrics();
        let membership = metrics.membership_config.membership();
        let node_of = |id: u64| membership.get_node(&id).map(|member| member.node_id);
        let mut voters: Vec<u64> = membership.voter_ids().filter_map(node_of).collect();
        voters.sort_unstable();
        voters.dedup();
        QueuesStatus {
            leader: metrics.current_leader.and_then(node_of),
            term: metrics.current_term,
            last_log_index: metrics.last_log_index.unwrap_or(0),
            applied_index: self.replica.applied_index(),
            log_bytes: self.group.log.bytes(),
            voters,
        }
    }

    /// Writes an entry at which all nodes that are up hash their queues, and returns its index.
    ///
    /// # Errors
    /// [`RecordsLost`].
    pub async fn checkpoint(&self) -> Result<u64, RecordsLost> {
        self.proposer().checkpoint().await
    }

    /// The hash of this node's queues at a [checkpoint](QueueLog::checkpoint). Waits until this node has applied that
    /// entry; the caller sets a deadline.
    ///
    /// # Errors
    /// [`NoTableHash`].
    pub async fn hash_at(&self, index: u64) -> Result<u64, NoTableHash> {
        self.replica.reached(index).await;
        self.replica.checkpoints.at(index).await
    }

    /// Waits until this node has applied all entries that the leader knew to be committed. `false`: try again.
    pub(crate) async fn catch_up(&self, table: &LeaderLink) -> bool {
        // The group's heartbeats are rare, so a node that has just started asks for one.
        if let Some(Leader::Other(id, member)) = table.current() {
            table.probe(QUEUES_GROUP, id, &member, PROBE_TIMEOUT).await;
        }
        let skips = self.copy.skips();
        let Ok(index) = self.group.read_index.ask(Scope::Cluster).await else {
            return false;
        };
        let reached = tokio::time::timeout(CATCH_UP_ROUND, self.replica.reached(index)).await;
        self.health.leader_has_applied(index);
        // A segment that the copy has skipped may be dropped only behind this index.
        let has_caught_up = reached.is_ok() && skips == self.copy.skips();
        if has_caught_up {
            self.replica.streams.settle();
        }
        has_caught_up
    }

    /// Fails the waiting proposals and stops Raft.
    pub(crate) async fn stop(&self) {
        self.replica.proposals.end_life();
        let _ = self.group.leader.raft.shutdown().await;
        // The observer may own a handle of the store.
        let observer = self.replica.observer.lock().take();
        drop(observer);
    }
}
