//! A node's view of its cluster, for listings and metrics.

use std::time::Duration;

/// A node's Raft role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Not a voter (yet).
    Learner,
    /// Follows a leader, or waits for one. So does a leader that has lost its majority.
    Follower,
    /// Stands for election.
    Candidate,
    /// Leads the cluster.
    Leader,
    /// Raft has stopped.
    Stopped,
}

/// A member of the cluster as this node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    /// Node id of the configuration.
    pub node_id: u64,
    /// Its name.
    pub name: String,
    /// "host:port" of its RPC service.
    pub address: String,
    /// Whether it votes.
    pub is_voter: bool,
    /// Whether the table shows it as up.
    pub is_up: bool,
    /// The log index that it is known to have applied.
    pub applied_index: u64,
    /// Only on the leader: the last log index that it is known to hold.
    pub replicated_index: Option<u64>,
    /// Only on the leader: time since it last acknowledged a heartbeat or entries.
    pub last_contact: Option<Duration>,
}

/// A node has two Raft members while its data directory is being replaced. It has no usable vote until then.
pub(crate) fn one_for_each_node(mut members: Vec<MemberStatus>) -> Vec<MemberStatus> {
    members.sort_unstable_by_key(|member| (member.node_id, !member.is_voter));
    members.dedup_by(|later, kept| {
        let is_same = later.node_id == kept.node_id;
        kept.is_voter &= !is_same;
        is_same
    });
    members
}

/// A node's view of its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterStatus {
    /// `None` until the node is part of a cluster.
    pub cluster_id: Option<String>,
    /// Node id of the leader, if one is known and has recently reached a majority.
    pub leader: Option<u64>,
    /// Raft's term.
    pub term: u64,
    /// This node's role.
    pub role: Role,
    /// Index of the last entry in this node's log.
    pub last_log_index: u64,
    /// The last index that this node knows to be committed.
    pub committed_index: u64,
    /// The last index that this node's table shows.
    pub applied_index: u64,
    /// The last index in the latest snapshot.
    pub snapshot_index: Option<u64>,
    /// Bytes of the entries in the log.
    pub log_bytes: u64,
    /// All members, by node id.
    pub members: Vec<MemberStatus>,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member((node_id, is_voter): (u64, bool)) -> MemberStatus {
        MemberStatus {
            node_id,
            name: String::new(),
            address: String::new(),
            is_voter,
            is_up: true,
            applied_index: 0,
            replicated_index: None,
            last_contact: None,
        }
    }

    /// An operator who saw a voter would replace the next disk, and lose the majority.
    #[test]
    fn a_node_is_no_voter_while_its_lost_directory_is_a_member() {
        for successor_votes in [false, true] {
            let members = [(3, true), (2, true), (1, true), (2, successor_votes)];
            assert_eq!(
                one_for_each_node(members.map(member).into()),
                [(1, true), (2, false), (3, true)].map(member)
            );
        }
    }
}
