//! The terminal state after a storage failure.
//!
//! After a failed write or flush the disk's contents are unknown (a second fsync may report success for pages that the
//! first one lost), so nothing is retried. Raft stops, the lease is revoked, and the reason stays set until the process
//! restarts.

use std::fmt::Display;
use std::sync::Arc;

use tokio::sync::watch;

/// Advice for the operator of a member whose data is unusable.
pub(crate) const REPLACE: &str = "The other nodes go on without this one. Start it with an empty data directory, and let it take \
                       the place of the lost one: raftmq ctl join NODE HOST:PORT. If the others have no quorum, or this \
                       node was the only member, keep the directory: raftmq recover --data-dir DIR --dry-run";

/// Set at most once; the first reason stays.
#[derive(Clone, Debug)]
pub(crate) struct Failure {
    reason: Arc<watch::Sender<Option<Arc<str>>>>,
}

impl Failure {
    pub(crate) fn new() -> Self {
        Self {
            reason: Arc::new(watch::Sender::new(None)),
        }
    }

    /// Records the reason, unless one is already set.
    pub(crate) fn set(&self, reason: &str) {
        let first = self.reason.send_if_modified(|current| {
            let first = current.is_none();
            if first {
                *current = Some(reason.into());
            }
            first
        });
        if first {
            tracing::error!(
                reason,
                "the storage of this node failed; it stops serving and has to be restarted"
            );
        }
    }

    /// Records that the Raft of a group has ended by itself. `error` is missing if it has reported none.
    pub(crate) fn raft_stopped(&self, group: &str, error: Option<impl Display>) {
        let error = error.map_or_else(String::new, |error| format!(": {error}"));
        self.set(&format!("Raft has stopped for the {group}{error}"));
    }

    pub(crate) fn reason(&self) -> Option<Arc<str>> {
        self.reason.borrow().clone()
    }

    /// Resolves when a failure has been recorded.
    pub(crate) async fn failed(&self) -> Arc<str> {
        let mut receiver = self.reason.subscribe();
        let reason = receiver
            .wait_for(Option::is_some)
            .await
            .ok()
            .and_then(|reason| reason.clone());
        match reason {
            Some(reason) => reason,
            // Not possible while `self` holds the sender.
            None => std::future::pending().await,
        }
    }
}
