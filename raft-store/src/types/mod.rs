//! The types that openraft is parameterized with. They stay inside this crate.
//!
//! | module | concern |
//! | --- | --- |
//! | `runtime`, `snapshot_file` | openraft's runtime; its handle of a snapshot |
//! | `wire` | the types as protobuf messages, for disk and network |
//! | `replicated` | the interface of the state that a group replicates |

pub(crate) mod replicated;
mod runtime;
pub(crate) mod snapshot_file;
pub(crate) mod wire;

use std::collections::BTreeSet;

use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use self::runtime::RaftRuntime;
use self::snapshot_file::SnapshotFile;

openraft::declare_raft_types!(
    /// The type parameters of this node's Raft groups.
    pub(crate) TypeConfig:
        D = Command,
        R = (),
        NodeId = u64,
        Node = Member,
        Entry = openraft::Entry<TypeConfig>,
        SnapshotData = SnapshotFile,
        AsyncRuntime = RaftRuntime,
);

pub(crate) type Raft = openraft::Raft<TypeConfig>;
pub(crate) type LogId = openraft::LogId<u64>;
pub(crate) type Vote = openraft::Vote<u64>;
pub(crate) type LogEntry = openraft::Entry<TypeConfig>;
pub(crate) type Membership = openraft::Membership<u64, Member>;
pub(crate) type StoredMembership = openraft::StoredMembership<u64, Member>;
pub(crate) type SnapshotMeta = openraft::SnapshotMeta<u64, Member>;
pub(crate) type Snapshot = openraft::Snapshot<TypeConfig>;
pub(crate) type StorageError = openraft::StorageError<u64>;
pub(crate) type RaftMetrics = openraft::RaftMetrics<u64, Member>;
pub(crate) type ServerMetrics = openraft::metrics::RaftServerMetrics<u64, Member>;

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

/// A member of the Raft group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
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

// openraft asks for serde, although entries are stored and sent as protobuf (`wire`).
impl Serialize for Command {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (self.only_in_term, &self.entry[..]).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Command {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (only_in_term, entry) = <(u64, Vec<u8>)>::deserialize(deserializer)?;
        Ok(Self {
            only_in_term,
            entry: entry.into(),
        })
    }
}
