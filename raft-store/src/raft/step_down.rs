//! Ends the leadership of a node whose removal is committed (Raft §6).
//!
//! openraft has a task for that, but on a follower it wakes with each request. This one waits for [`Roles`].
//!
//! [`Roles`]: super::roles::Roles

use super::leader::{LeaderLink, leads};
use crate::types::ServerMetrics;

/// Runs as long as the group's Raft.
pub(crate) async fn run(group: LeaderLink) {
    let mut roles = group.roles.clone();
    loop {
        let now = roles.borrow_and_update().clone();
        if is_removed_leader(&now) {
            // Raft ignores this if its vote or its members have changed since. An error means that it has stopped.
            let members = *now.membership_config.log_id();
            let trigger = group.raft.trigger();
            let _ = trigger.refresh_server_state(Some(now.vote), members).await;
        }
        if roles.changed().await.is_err() {
            return;
        }
    }
}

fn is_removed_leader(metrics: &ServerMetrics) -> bool {
    let members = &metrics.membership_config;
    let is_committed = members.log_id() == metrics.committed_membership_config.log_id();
    leads(metrics) && members.get_node(&metrics.id).is_none() && is_committed
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::fixtures::group::start_leading;
    use crate::fixtures::peer::{PEER, Peer};
    use crate::fixtures::waiting::{TestResult, until};
    use crate::raft::merger::EncodedBatch;
    use crate::types::ChangeMembers;

    #[tokio::test]
    async fn a_leader_commits_its_own_removal_and_then_steps_down() -> TestResult {
        let mut peer = Peer::start().await?;
        let (_dir, group) = start_leading(&peer).await?;
        let leader = &group.leader;
        tokio::spawn(run(leader.clone()));
        let batch = EncodedBatch {
            entry: bytes::Bytes::new(),
            ops: 1,
            may_wait: false,
            from: None,
        };
        // A new leader changes no members before its first commit.
        let written = peer.follow_during(leader.merger.submit(batch, 0)).await?;
        assert!(written.is_ok());
        let removal = ChangeMembers::ReplaceAllVoters(BTreeSet::from([PEER]));
        let removing = leader.raft.change_membership(removal, false);
        peer.follow_during(removing).await??;
        until(|| leader.leadership().is_none()).await
    }
}
