//! Waits until this node has applied all that both groups had committed.

use std::sync::Arc;

use crate::commands::progress::Progress;
use crate::queue_log::QueueLog;
use crate::raft::groups::Group;
use crate::raft::read_index::{CATCH_UP_ROUND, Scope};

/// Clones are handles to the same groups.
#[derive(Clone)]
pub(crate) struct CatchUp {
    pub(crate) table: Group,
    pub(crate) progress: Arc<Progress>,
    pub(crate) queues: QueueLog,
}

impl CatchUp {
    /// `false`: try again.
    pub(crate) async fn run(&self) -> bool {
        let (table, queues) = tokio::join!(self.table(), self.queues.catch_up(&self.table.leader));
        table && queues
    }

    async fn table(&self) -> bool {
        let Ok(index) = self.table.read_index.ask(Scope::Cluster).await else {
            return false;
        };
        let mut applied = self.progress.subscribe();
        let reached = applied.wait_for(|applied| *applied >= index);
        tokio::time::timeout(CATCH_UP_ROUND, reached).await.is_ok()
    }
}
