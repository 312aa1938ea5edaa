//! Recognises a leader that lacks an entry which this node knows to be committed.
//!
//! Raft rules that out, so the leader was elected with a log that had gone back in time. openraft assumes that committed
//! entries match: it would mix both histories, or panic. The node refuses the leader instead, and keeps its data.

use raftmq_mqtt::text::shell_word;
use tonic::Status;

use crate::raft::groups::Group;
use crate::types::{LogId, Vote};

/// Checks the ids that a request of `leader` names, before Raft sees it.
pub(crate) fn check(
    group: &Group,
    leader: Vote,
    mut ids: impl Iterator<Item = LogId>,
) -> Result<(), Status> {
    let (Some(vote), Some(committed)) = group.log.vote_and_commit() else {
        return Ok(());
    };
    // A deposed leader may differ, and Raft refuses it.
    if leader.leader_id < vote.leader_id || !ids.any(|id| contradicts(id, committed)) {
        return Ok(());
    }
    let local = &group.leader.local;
    let problem = "the other nodes have lost acknowledged data that this node still has, because a data directory went back in time";
    let advice = format!(
        "Stop this node. To save its data: raftmq export --data-dir DIR FILE. To make it the cluster's data: raftmq recover \
         --data-dir DIR. To give it up, start this node with an empty data directory, then: raftmq ctl join {} {}",
        local.node_id,
        shell_word(&local.address)
    );
    local.exclude(problem, &advice);
    Err(Status::failed_precondition(format!("{problem}. {advice}")))
}

/// Whether no log can hold both entries.
fn contradicts(id: LogId, committed: LogId) -> bool {
    match id.index.cmp(&committed.index) {
        std::cmp::Ordering::Less => id.leader_id > committed.leader_id,
        std::cmp::Ordering::Equal => id != committed,
        std::cmp::Ordering::Greater => id.leader_id < committed.leader_id,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::log_id;

    #[test]
    fn terms_never_fall_along_a_log() {
        let id = |term, index| log_id(term, 1, index);
        for fitting in [id(4, 9), id(5, 9), id(5, 10), id(5, 11), id(6, 11)] {
            assert!(!contradicts(fitting, id(5, 10)), "{fitting}");
        }
        for other in [id(6, 9), id(4, 10), id(6, 10), id(4, 11)] {
            assert!(contradicts(other, id(5, 10)), "{other}");
        }
    }
}
