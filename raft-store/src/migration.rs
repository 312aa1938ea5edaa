//! Brings the data of an older release to the oldest protocol that this program speaks.
//!
//! Older data differs only in the rules by which its log is applied (`raftmq_state::rules`). One command,
//! `UseProtocol`, ends these rules for all later entries. So all other code may rely on that protocol:
//!
//! 1. The command shares a log entry with the node's `NodeUp`, and a node proposes nothing else before it is up.
//! 2. It needs only a majority, unlike [`Store::use_protocol`](crate::Store::use_protocol). The nodes of that majority
//!    have a version in common with this one, and a member that returns with an older program is refused.
//! 3. Until it is applied, the node writes no snapshot, because the older program could not read one. So a node that
//!    was upgraded alone can go back.
//!
//! A new cluster takes the same way, to the newest version that all its founders speak.

use raftmq_proto::v1::{Op, UseProtocol, op::Kind};

use crate::network::peer_versions::PeerVersions;

/// Whether this node has applied the command. That is final, and precedes serving.
pub(crate) fn is_done(versions: &PeerVersions) -> bool {
    versions.is_in_use(versions.oldest())
}

/// The command for the entry of this node's `NodeUp`, unless the cluster has it already.
pub(crate) fn command(versions: &PeerVersions, founding_version: u32) -> Option<Op> {
    let version = versions.oldest().max(founding_version);
    if versions.is_in_use(version) {
        return None;
    }
    let kind = Some(Kind::UseProtocol(UseProtocol { version }));
    Some(Op { kind })
}
