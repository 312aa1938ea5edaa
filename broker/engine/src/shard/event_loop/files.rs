//! Reports the fingerprints of this node's plugin files, and follows those of the other nodes.
//!
//! A right can return while a node is down or outvoted. So the shard judges suspended sessions again after either.

use crate::shard::Shard;

/// A shard's last look at the table.
#[derive(Default)]
pub(super) struct FileWatch {
    is_reporting: bool,
    are_rules_disputed: bool,
    /// This node's life and the number of nodes that were up, when the shard last judged the suspended sessions.
    reconsidered_at: Option<(u64, usize)>,
}

impl Shard {
    /// Called at each tick of the timer.
    pub(super) fn watch_files(&mut self) {
        if !self.engine.lease.is_held() {
            return;
        }
        if self.id.index() == 0 && !self.timers.files.is_reporting {
            self.report_fingerprints();
        }
        let table = self.engine.store.table().read();
        let is_disputed = !self.engine.are_rules_agreed(&table, self.extensions.get());
        let nodes_up = table.nodes().filter(|(_, node)| node.is_up).count();
        drop(table);
        if std::mem::replace(&mut self.timers.files.are_rules_disputed, is_disputed) != is_disputed
        {
            self.routes.forget_all();
            self.timers.files.reconsidered_at = None;
        }
        let now = Some((self.engine.life(), nodes_up));
        if !is_disputed
            && self.timers.files.reconsidered_at != now
            && !self.engine.store.queues().is_behind()
            && self.engine.has_suspended_parts()
        {
            self.timers.files.reconsidered_at = now;
            self.subscriptions().reconsider();
        }
    }

    fn report_fingerprints(&mut self) {
        let Some(op) = self.engine.due_fingerprints(self.extensions.get()) else {
            return;
        };
        self.timers.files.is_reporting = true;
        let engine = self.engine.clone();
        self.me.spawn(|shard| async move {
            // After a failure the report is still due at the next tick.
            _ = engine.proposer.propose(op).await;
            shard.lock().timers.files.is_reporting = false;
        });
    }
}
