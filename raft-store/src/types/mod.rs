//! The types that openraft is parameterized with. They stay inside this crate.
//!
//! | module | concern |
//! | --- | --- |
//! | `runtime`, `watch` | openraft's runtime, and the channel on which it spends most time |
//! | `snapshot_file` | openraft's handle of a snapshot |
//! | `wire` | the types as protobuf messages, for disk and network |
//! | `replicated` | the interface of the state that a group replicates |

pub(crate) mod replicated;
mod runtime;
pub(crate) mod snapshot_file;
pub(crate) mod watch;
pub(crate) mod wire;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use openraft::impls::leader_id_adv;
use openraft::type_config::alias;

use self::runtime::RaftRuntime;
use self::snapshot_file::SnapshotFile;

openraft::declare_raft_types!(
    /// The type parameters of this node's Raft groups.
    pub(crate) TypeConfig:
        D = Command,
        R = (),
        NodeId = u64,
        // openraft compares the members after each step. Shared ones compare by their address in memory.
        Node = Arc<Member>,
        LeaderId = LeaderId,
        AsyncRuntime = RaftRuntime,
);

/// Votes and log ids compare by term, then by node. All stored logs and all peers rely on that order.
pub(crate) type LeaderId = leader_id_adv::LeaderId<u64, u64>;
pub(crate) type LogId = openraft::LogId<LeaderId>;
pub(crate) type Vote = openraft::Vote<LeaderId>;
pub(crate) type LogEntry = openraft::Entry<LeaderId, openraft::EntryPayload<Command, Membership>>;
pub(crate) type Membership = openraft::Membership<u64, Arc<Member>>;
pub(crate) type ChangeMembers = openraft::ChangeMembers<u64, Arc<Member>>;
pub(crate) type StoredMembership = alias::StoredMembershipOf<TypeConfig>;
pub(crate) type SnapshotMeta = alias::SnapshotMetaOf<TypeConfig>;
pub(crate) type Snapshot = alias::SnapshotOf<TypeConfig, SnapshotFile>;
pub(crate) type AppendRequest = openraft::raft::AppendEntriesRequest<TypeConfig>;
/// The last entry that a follower has flushed of a request, or its refusal.
pub(crate) type AppendResult = openraft::raft::AppendResult<TypeConfig>;
pub(crate) type RaftMetrics = openraft::RaftMetrics<TypeConfig>;
pub(crate) type ServerMetrics = openraft::metrics::RaftServerMetrics<TypeConfig>;

/// The Raft group of the replicated table.
pub(crate) const TABLE_GROUP: u32 = 0;
/// The Raft group of the queues of persistent sessions.
pub(crate) const QUEUES_GROUP: u32 = 1;

/// The payload of a log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Command {
    /// If not 0, the command takes effect only in a log entry of this term. A leader's `NodeDown` must not take effect
    /// after another leader has renewed the node's lease.
    pub(crate) only_in_term: u64,
    /// An encoded [`raftmq_proto::v1::Entry`] or [`raftmq_proto::v1::QueueEntry`].
    pub(crate) entry: Bytes,
}

/// For openraft's log lines, which must not show the messages of clients.
impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.entry.len())
    }
}

/// A member of the Raft group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Member {
    /// The node id of the configuration.
    pub(crate) node_id: u64,
    pub(crate) name: String,
    /// "host:port" of its RPC service.
    pub(crate) address: String,
    /// The id of the member's data directory. A different directory is a different member.
    pub(crate) disk_id: String,
    /// Whether an operator set the address at run time. It then overrides the configured lists of peers.
    pub(crate) address_is_fixed: bool,
    /// The newest protocol version that all first members of the cluster spoke. 0: unknown, or this one joined later.
    pub(crate) founding_version: u32,
}

/// The voters after any joint consensus has completed.
pub(crate) fn voters(membership: &Membership) -> BTreeSet<u64> {
    let configs = membership.get_joint_config();
    configs.last().cloned().unwrap_or_default()
}

/// The id of the entry at `index` that the node `node_id` has written as the leader of `term`.
pub(crate) fn log_id(term: u64, node_id: u64, index: u64) -> LogId {
    LogId::new(LeaderId { term, node_id }, index)
}
