//! The leader's heartbeats, one in each interval.
//!
//! openraft's own heartbeats are disabled: it checks its timer only every one and a half intervals, and uses the same
//! setting as the timeout of AppendEntries.

use std::time::Duration;

use openraft::ServerState;
use raftmq_platform::clock::until_tick;

use crate::raft::leader::LeaderLink;

/// Runs as long as the store.
pub(crate) async fn run(leader: LeaderLink, interval: Duration) {
    loop {
        tokio::time::sleep(until_tick(interval)).await;
        let leads = leader.raft.server_metrics().borrow().state == ServerState::Leader;
        // A leader sends no heartbeats during a leadership transfer.
        let speaks = leads && !leader.merger.is_closed();
        if speaks && leader.raft.trigger().heartbeat().await.is_err() {
            return;
        }
    }
}
