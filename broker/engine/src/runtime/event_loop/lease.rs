//! Holds back all output while the node has no lease (G10).
//!
//! Without the lease, a change of the accounts can have returned although this node lacks it. Messages come from streams,
//! queues, links and other shards, but all pass through an out-buffer. So the shard stops each buffer at its present
//! end, and the sources soon find it full.
//!
//! | next event | the withheld output |
//! | --- | --- |
//! | The lease returns. The cluster has waited for this node, so the node has each change that has returned | is written |
//! | The client's rights change | is dropped with the connection |
//! | The connection ends, also with the node's life | is dropped |

use crate::shard::{Shard, ShardRef};
use std::time::Duration;

/// How often a shard with connections looks for the lease while the node has none.
const POLL: Duration = Duration::from_millis(5);

impl Shard {
    /// Call it before the shard takes up messages, and after it has applied the changed accounts.
    #[inline(always)]
    pub(crate) fn follow_lease(&mut self) {
        if self.engine.lease.is_held() == self.sessions.is_withheld() {
            self.lease_changed();
        }
    }

    #[cold]
    #[inline(never)]
    fn lease_changed(&mut self) {
        if !self.sessions.is_withheld() {
            if self.sessions.withhold_output() {
                self.me.spawn(await_lease);
            }
            return;
        }
        // A lease of the next life says nothing about the connections of this one.
        if self.life == self.engine.life() && !self.engine.has_account_news(self.id) {
            // The cluster's time comes with the lease.
            self.clock.refresh_wall();
            for key in self.sessions.release_output() {
                self.output.mark_dirty(&mut self.sessions, key);
            }
        }
    }
}

/// Gives an idle shard the turn in which it notices the lease. The timer does that for a shard without connections.
async fn await_lease(shard: ShardRef) {
    loop {
        tokio::time::sleep(POLL).await;
        let (has_lease, is_awaited) = {
            let shard = shard.lock();
            let is_awaited = shard.sessions.is_withheld() && shard.sessions.connected() > 0;
            (shard.engine.lease.is_held(), is_awaited)
        };
        match (is_awaited, has_lease) {
            (false, _) => return,
            (true, true) => drop(Shard::enter(&shard)),
            (true, false) => {}
        }
    }
}
