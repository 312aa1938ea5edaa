//! Reports the fingerprints of this node's plugin files, and follows those of the other nodes.
//!
//! A right can return while a node is down or outvoted, and a changed stream can have topics for a suspended reader.
//! So the shard judges suspended sessions again after each of these.

use crate::{account::RuleReport, shard::Shard};

/// A shard's last look at the table.
#[derive(Default)]
pub(super) struct FileWatch {
    is_reporting: bool,
    /// The nodes with other access rules.
    reports: Vec<RuleReport>,
    /// This node's life, the number of nodes that were up and the version of the streams, when the shard last judged
    /// the suspended sessions.
    reconsidered_at: Option<(u64, usize, u64)>,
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
        let reports = self
            .engine
            .other_rules(&table, self.extensions.get())
            .reports();
        let streams_version = table.streams_version();
        let nodes_up = table.nodes().filter(|(_, node)| node.is_up).count();
        drop(table);
        if self.timers.files.reports != reports {
            self.timers.files.reports = reports;
            self.routes.forget_all();
            self.timers.files.reconsidered_at = None;
        }
        let now = Some((self.engine.life(), nodes_up, streams_version));
        if self.timers.files.reconsidered_at != now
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
