//! The leaving node's side of a removal: it stops serving, and resumes if the removal fails.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::JoinSet;

use crate::clock::Moment;
use crate::node::lease::Lease;
use crate::raft::leader::LeaderLink;

/// Polling interval while the removal is under way.
const LOOK: Duration = Duration::from_millis(50);

pub(crate) struct Recall {
    table: LeaderLink,
    lease: Lease,
    /// [`Timing::recall`](crate::Timing::recall).
    limit: Duration,
    /// Watches the latest dismissal.
    watch: Mutex<JoinSet<()>>,
}

impl Recall {
    pub(crate) fn new(table: LeaderLink, lease: Lease, limit: Duration) -> Self {
        Self {
            table,
            lease,
            limit,
            watch: Mutex::default(),
        }
    }

    /// Stops serving until the removal is known to have failed.
    pub(crate) fn dismiss(&self) {
        let mut watch = self.watch.lock();
        *watch = JoinSet::new();
        self.table.local.dismiss();
        self.lease.revoke();
        let (table, lease) = (self.table.clone(), self.lease.clone());
        let (term, end) = (table.vote().leader_id.term, Moment::now() + self.limit);
        watch.spawn(async move {
            let local = Arc::clone(&table.local);
            while !local.is_removed() && !has_failed(&table, term, end) {
                tokio::time::sleep(LOOK).await;
            }
            if local.recall() {
                tracing::warn!("this node was not removed after all");
                if local.is_up() {
                    lease.open(local.incarnation());
                }
            }
        });
    }
}

/// Whether a removal that began in `term` is over, and has left this node a member. A later leader only finishes a joint
/// membership, and asks the node to leave again if the operator's request is repeated.
fn has_failed(table: &LeaderLink, term: u64, end: Moment) -> bool {
    let metrics = table.raft.metrics();
    let metrics = metrics.borrow();
    let membership = metrics.membership_config.membership();
    let has_later_leader = metrics
        .last_applied
        .is_some_and(|id| id.leader_id.term > term);
    let is_over =
        (has_later_leader && membership.get_joint_config().len() == 1) || Moment::now() > end;
    is_over && membership.get_node(&table.local.raft_id).is_some()
}
