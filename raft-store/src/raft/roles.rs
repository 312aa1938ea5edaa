//! Wakes the tasks that wait for a change of role, vote, leader or members.
//!
//! openraft's server metrics have these, but also the time of the leader's last request. On a follower they change with
//! each request, and would wake every waiting task. So one task watches them, and passes on the changes that matter.
//! It lags by a moment, so a decision reads `Raft::server_metrics` itself.

use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::watch;

use super::Raft;
use crate::types::ServerMetrics;

/// The server metrics as of their last change that matters. The channel closes when Raft ends.
pub(crate) type Roles = watch::Receiver<ServerMetrics>;

/// Starts the task, which ends with Raft.
pub(super) fn publish(raft: &Raft) -> Roles {
    let mut metrics = raft.server_metrics();
    let (sender, roles) = watch::channel(metrics.borrow_and_update().clone());
    tokio::spawn(async move {
        while metrics.changed().await.is_ok() {
            let latest = metrics.borrow_and_update();
            if differ(&sender.borrow(), &latest) {
                sender.send_replace(latest.clone());
            }
        }
    });
    roles
}

fn differ(old: &ServerMetrics, new: &ServerMetrics) -> bool {
    old.state != new.state
        || old.vote != new.vote
        || old.current_leader != new.current_leader
        || old.membership_config.log_id() != new.membership_config.log_id()
        || old.committed_membership_config.log_id() != new.committed_membership_config.log_id()
}
