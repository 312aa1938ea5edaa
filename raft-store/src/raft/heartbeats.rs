//! The leader's heartbeats, one in each interval.
//!
//! openraft's own heartbeats are disabled: it checks its timer only every one and a half intervals, and uses the same
//! setting as the timeout of AppendEntries.

use openraft::ServerState;
use raftmq_platform::clock::until_tick;

use crate::config::Timing;
use crate::raft::leader::{LeaderLink, leads_others};

/// Runs as long as the store.
pub(crate) async fn run(leader: LeaderLink, timing: Timing) {
    let peers = &leader.local.peer_timings;
    loop {
        leader.wait_until(leads_others).await;
        let pause = until_tick(peers.shortest(&timing).heartbeat);
        let _ = tokio::time::timeout(pause, peers.quickened.notified()).await;
        let leads = leader.raft.server_metrics().borrow().state == ServerState::Leader;
        // A leader sends no heartbeats during a leadership transfer.
        let speaks = leads && !leader.merger.is_closed();
        if speaks && leader.raft.trigger().heartbeat().await.is_err() {
            return;
        }
    }
}
