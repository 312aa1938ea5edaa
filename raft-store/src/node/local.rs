//! This node's identity and status flags, shared by all tasks.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use raftmq_proto::v1 as proto;
use raftmq_proto::versions::Speaker;

use crate::clock::Moment;
use crate::config::WantedMembers;
use crate::health::{NodeHealth, NodeState};
use crate::network::peer_versions::PeerVersions;
use crate::node::doubt::{Doubt, unreachable_floor};
use crate::node::peer_timings::PeerTimings;
use crate::storage::identity::{DataDir, Identity, is_of_node};
use crate::types::{LogId, Member, TABLE_GROUP};

/// Values of `LocalNode::dismissed`, in the order in which they follow each other.
const MEMBER: u8 = 0;
const GOING: u8 = 1;
const REMOVED: u8 = 2;

#[derive(Debug)]
pub(crate) struct LocalNode {
    pub(crate) node_id: u64,
    pub(crate) raft_id: u64,
    pub(crate) name: String,
    pub(crate) version: String,
    pub(crate) address: String,
    pub(crate) server_reference: String,
    pub(crate) disk_id: String,
    pub(crate) peers_hash: u64,
    pub(crate) peer_versions: Arc<PeerVersions>,
    pub(crate) doubt: Doubt,
    pub(crate) peer_timings: PeerTimings,
    /// `None`: the operator changes the members.
    pub(crate) wanted: tokio::sync::watch::Sender<Option<WantedMembers>>,
    cluster_id: OnceLock<String>,
    incarnation: AtomicU64,
    /// The life that disconnects its clients because the node stops; 0: none.
    closing: AtomicU64,
    /// The life that the table shows for this data directory, unless it is the present one. Otherwise 0.
    other_life: AtomicU64,
    /// The last life that this process has announced; 0: none.
    announced: AtomicU64,
    /// The table shows the present life as up.
    up: AtomicBool,
    /// The last life that has stopped renewing its lease in order to be declared down; 0: none.
    given_up: AtomicU64,
    /// The node is shutting down and begins no new life.
    leaving: AtomicBool,
    /// The cluster is about to remove the node, or has removed it.
    dismissed: AtomicU8,
    /// Why the node has excluded itself, with the remedy. It then counts as removed until it restarts.
    exclusion: OnceLock<NodeHealth>,
    /// The node that has last called an earlier directory of this node, and when.
    last_caller: Mutex<Option<(u64, Moment)>>,
    dir: Mutex<DataDir>,
}

impl LocalNode {
    pub(crate) fn new(dir: DataDir, config: &crate::config::StoreConfig) -> Self {
        let identity = dir.identity().clone();
        let speaker = Speaker {
            node_id: identity.node_id,
            versions: config.protocol,
            program: config.version.clone(),
        };
        Self {
            node_id: identity.node_id,
            raft_id: identity.raft_id,
            name: identity.node_name,
            version: config.version.clone(),
            address: config.own_address().to_owned(),
            server_reference: config.server_reference.clone(),
            disk_id: identity.disk_id,
            peers_hash: config.peers_hash(),
            peer_versions: Arc::new(PeerVersions::new(speaker)),
            cluster_id: identity
                .cluster_id
                .map_or_else(OnceLock::new, OnceLock::from),
            incarnation: AtomicU64::new(identity.incarnation),
            closing: AtomicU64::new(0),
            other_life: AtomicU64::new(0),
            announced: AtomicU64::new(0),
            doubt: Doubt::default(),
            peer_timings: PeerTimings::default(),
            wanted: tokio::sync::watch::Sender::new(None),
            exclusion: OnceLock::new(),
            up: AtomicBool::new(false),
            given_up: AtomicU64::new(0),
            leaving: AtomicBool::new(false),
            dismissed: AtomicU8::new(MEMBER),
            last_caller: Mutex::default(),
            dir: Mutex::new(dir),
        }
    }

    /// The fields `wanted_hash` and `is_drained` of the answer to `Hello`.
    pub(crate) fn wanted_hash(&self) -> (u64, bool) {
        let wanted = self.wanted.borrow();
        let told = wanted
            .as_ref()
            .map(|it| (crate::config::hash_of(&it.peers), it.is_drained));
        told.unwrap_or_default()
    }

    pub(crate) fn identity(&self) -> Identity {
        self.dir.lock().identity().clone()
    }

    pub(crate) fn cluster_id(&self) -> Option<&str> {
        self.cluster_id.get().map(String::as_str)
    }

    /// Joins a cluster permanently, unless the node is already in one. Returns whether its cluster is `cluster_id`.
    pub(crate) fn join_cluster(&self, cluster_id: &str) -> io::Result<bool> {
        let mut dir = self.dir.lock();
        if self.cluster_id.get().is_none() {
            dir.join_cluster(cluster_id)?;
            let _ = self.cluster_id.set(cluster_id.to_owned());
        }
        Ok(self.cluster_id() == Some(cluster_id))
    }

    pub(crate) fn incarnation(&self) -> u64 {
        self.incarnation.load(Ordering::Acquire)
    }

    /// The latest life that has lost its clients.
    pub(crate) fn ended_incarnation(&self) -> u64 {
        let previous = self.incarnation().saturating_sub(1);
        let closing = self.closing.load(Ordering::Acquire);
        previous
            .max(closing)
            .max(self.other_life.load(Ordering::Acquire))
    }

    /// Notes the life that the table shows for this data directory. An older copy of the directory does not know the
    /// numbers of its later lives, and must still report their end.
    pub(crate) fn note_listed_life(&self, incarnation: Option<u64>) {
        let is_present = |listed: &u64| *listed == self.incarnation() && self.has_announced();
        let other = incarnation.filter(|listed| !is_present(listed));
        self.other_life.store(other.unwrap_or(0), Ordering::Release);
    }

    pub(crate) fn begin_closing(&self) {
        self.closing.store(self.incarnation(), Ordering::Release);
    }

    /// Begins a new life, later than `after`; it is not up yet.
    pub(crate) fn begin_life(&self, after: u64) -> io::Result<u64> {
        let incarnation = self.dir.lock().begin_life(after)?;
        self.up.store(false, Ordering::Release);
        self.incarnation.store(incarnation, Ordering::Release);
        Ok(incarnation)
    }

    /// Call this before proposing the `NodeUp` of the present life.
    pub(crate) fn announces(&self) {
        self.announced.store(self.incarnation(), Ordering::Release);
    }

    /// Whether a life with the present number is that of this process. After a rollback, the table can show the same
    /// number for an earlier process.
    pub(crate) fn has_announced(&self) -> bool {
        self.announced.load(Ordering::Acquire) == self.incarnation()
    }

    pub(crate) fn is_up(&self) -> bool {
        self.up.load(Ordering::Acquire)
    }

    /// Records whether the table shows this life as up. Returns the previous value.
    pub(crate) fn set_up(&self, up: bool) -> bool {
        self.up.swap(up, Ordering::AcqRel)
    }

    pub(crate) fn give_up(&self, incarnation: u64) {
        self.given_up.store(incarnation, Ordering::Release);
    }

    /// Whether the present life waits to be declared down.
    pub(crate) fn has_given_up(&self) -> bool {
        self.given_up.load(Ordering::Acquire) == self.incarnation()
    }

    pub(crate) fn is_leaving(&self) -> bool {
        self.leaving.load(Ordering::Acquire)
    }

    pub(crate) fn set_leaving(&self) {
        self.leaving.store(true, Ordering::Release);
    }

    /// Whether the node has been removed or is about to be. It then begins no new life.
    pub(crate) fn is_dismissed(&self) -> bool {
        self.dismissed.load(Ordering::Acquire) != MEMBER
    }

    /// Whether the cluster has removed this data directory, for good.
    pub(crate) fn is_removed(&self) -> bool {
        self.dismissed.load(Ordering::Acquire) == REMOVED
    }

    /// The cluster is about to remove the node.
    pub(crate) fn dismiss(&self) {
        self.dismissed.fetch_max(GOING, Ordering::AcqRel);
    }

    /// Undoes `dismiss` after a removal that did not complete. Returns whether it did.
    pub(crate) fn recall(&self) -> bool {
        let from_going = (Ordering::AcqRel, Ordering::Relaxed);
        self.dismissed
            .compare_exchange(GOING, MEMBER, from_going.0, from_going.1)
            .is_ok()
    }

    /// The cluster has removed this data directory, which is final.
    pub(crate) fn set_removed(&self) {
        if self.dismissed.swap(REMOVED, Ordering::AcqRel) != REMOVED {
            tracing::error!("this node was removed from the cluster: stop it");
        }
    }

    /// Ends the node's part in the cluster, and leaves its data as it is.
    pub(crate) fn exclude(&self, problem: &str, advice: &str) {
        let health = NodeHealth::new(NodeState::Failed, problem).advising(advice);
        let reason = health.to_string();
        if self.exclusion.set(health).is_ok() {
            self.dismissed.store(REMOVED, Ordering::Release);
            tracing::error!(reason, "this node stays out of the cluster");
        }
    }

    pub(crate) fn exclusion(&self) -> Option<&NodeHealth> {
        self.exclusion.get()
    }

    /// A candidate in `group` needs a log that ends here or later, whatever this node's own log holds.
    pub(crate) fn votes_from(&self, group: u32) -> Option<LogId> {
        match self.is_removed() {
            true => unreachable_floor(),
            false => self.doubt.floor(group),
        }
    }

    /// Whether a member of some cluster has sent this request to another directory with this node's id.
    pub(crate) fn is_for_predecessor(&self, header: &proto::RaftHeader) -> bool {
        header.to != self.raft_id
            && is_of_node(header.to, self.node_id)
            && !header.to_disk_id.is_empty()
    }

    pub(crate) fn note_caller(&self, node_id: u64) {
        *self.last_caller.lock() = Some((node_id, Moment::now()));
    }

    pub(crate) fn last_caller(&self) -> Option<(u64, Moment)> {
        *self.last_caller.lock()
    }

    /// Unlocks the data directory.
    pub(crate) fn release(&self) {
        self.dir.lock().release();
    }

    pub(crate) fn member(&self) -> Member {
        Member {
            node_id: self.node_id,
            name: self.name.clone(),
            address: self.address.clone(),
            disk_id: self.disk_id.clone(),
            address_is_fixed: false,
            founding_version: self.peer_versions.own().newest_version,
        }
    }

    /// The header of a request to a member; an empty `to_disk_id` means that it is not known.
    pub(crate) fn header(&self, to: u64, to_disk_id: &str) -> proto::RaftHeader {
        let speaker = self.peer_versions.own();
        proto::RaftHeader {
            protocol_version: speaker.newest_version,
            cluster_id: self.cluster_id().unwrap_or_default().to_owned(),
            group_id: TABLE_GROUP,
            from: self.raft_id,
            to,
            to_disk_id: to_disk_id.to_owned(),
            to_incarnation: 0,
            speaker: Some(speaker),
        }
    }
}
