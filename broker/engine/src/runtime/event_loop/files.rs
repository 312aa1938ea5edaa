//! Follows changes of the plugins and the accounts. Reports the fingerprints of this node's plugin files, and follows those
//! of the other nodes.
//!
//! A right can return while a node is down or outvoted, and a changed stream can have topics for a suspended reader.
//! So the shard judges suspended sessions again after each of these.

use crate::{access::other_rules::RuleReport, revoke::connected::Change, shard::Shard};
use raftmq_store::table::SettingsReports;
use std::sync::Arc;

/// A shard's last look at the table.
#[derive(Default)]
pub(super) struct FileWatch {
    is_reporting: bool,
    /// The nodes with other access rules.
    reports: Vec<RuleReport>,
    /// They have the mount points.
    settings: Arc<SettingsReports>,
    /// This node's life, the number of nodes that were up and the version of the streams, when the shard last judged
    /// the suspended sessions.
    reconsidered_at: Option<(u64, usize, u64)>,
}

impl Shard {
    /// Called at each tick of the timer.
    pub(super) fn watch_files(&mut self) {
        if !self.engine.lease.is_held() || self.engine.may_have_lost_files() {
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
        let settings = table.node_settings().clone();
        drop(table);
        let has_other_settings = !Arc::ptr_eq(&self.timers.files.settings, &settings);
        if self.timers.files.reports != reports || has_other_settings {
            self.timers.files.settings = settings;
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

impl Shard {
    /// Loads the changed plugins, and applies their logins and access rules to the cached routes and to all sessions.
    #[cold]
    #[inline(never)]
    pub(crate) fn plugins_changed(&mut self) {
        // Collected notices go to the old set of plugins, which asked for them.
        self.reporter().hand_over_notices();
        let old = self.extensions.get().clone();
        self.extensions.refresh();
        self.reports.plugins_changed();
        let change = match Arc::ptr_eq(&old, self.extensions.get()) {
            true => Change::Accounts,
            false => Change::Anything,
        };
        self.routes.forget_all();
        self.subscriptions().revoke_all(change);
    }

    /// Applies the changed accounts to the clients that they concern, and to the cached routes.
    #[cold]
    #[inline(never)]
    pub(crate) fn accounts_changed(&mut self) {
        let changes = self.engine.observed.account_news[self.id.index()].take();
        if self.subscriptions().follow_accounts(&changes) {
            self.routes.forget_all();
        }
    }
}
