//! How far the cluster has come with the wills of a node that has died, restarted or begun to stop.

use super::Store;
use crate::table::WillPosition;

impl Store {
    /// Tells the other nodes that this node disconnects all its clients, so that their wills are about to follow.
    pub fn begin_closing(&self) {
        self.inner.local.begin_closing();
    }

    /// The position of the last will of the lives that have ended. `None` while the table has more to publish.
    pub fn last_lost_will(&self) -> Option<WillPosition> {
        let progress = &self.inner.followers.progress;
        let table = self.table().read();
        let mut last = table.last_lost_will();
        for (id, node) in table.nodes() {
            let is_ending = node.is_up && node.incarnation <= progress.ended_incarnation(id.0);
            if table.has_wills_on(id) && (is_ending || !node.is_up) {
                return None;
            }
            // Takeovers have published its wills, which the table cannot tell from others.
            if is_ending {
                last = table.last_will();
            }
        }
        Some(last)
    }

    /// Whether every serving node has applied this entry of the table's log.
    pub fn has_passed_fence(&self, index: u64) -> bool {
        let followers = &self.inner.followers;
        followers.progress.floor(&followers.fence.routing()) >= index
    }
}
