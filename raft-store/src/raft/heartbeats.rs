//! The leader's heartbeats, one in each interval.
//!
//! openraft's own timer is off. It would not follow a peer that needs a shorter interval, would not pause for a
//! leadership transfer, and would wake the process apart from its other periodic work.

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
