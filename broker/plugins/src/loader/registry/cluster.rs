//! The registry's part in a cluster: it reports its commands to the table, follows those that the table has for this
//! node's number, and says which protections it has.
//!
//! A command that this node has not reported yet wins over the table. Otherwise the table wins, because the node's disk
//! may be new, or an old copy.

use super::{Command, PluginRegistry, Plugins};
use crate::loader::{
    commands::Kept,
    protection::{Gap, OwnProtection, controls_access},
    startup::ACCESS_RULES,
};
use raftmq_plugin_api::Fingerprint;
use raftmq_proto::v1::{PluginLoad, PluginNotice, PluginNoticeKind, ReportPluginLoads};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};
use tokio::time::Instant;

/// The pause before a failed command of the table is tried again. Each try reads the plugin's files.
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// A command of the table that this node could not carry out.
pub(super) struct Failure {
    command: Command,
    why: String,
    retry_at: Instant,
}

/// The failures by plugin.
pub(super) type Failures = BTreeMap<String, Failure>;

/// The failures for the doctor.
pub(super) fn notices(failures: &Failures) -> impl Iterator<Item = PluginNotice> {
    failures.iter().map(|(plugin, failure)| PluginNotice {
        kind: PluginNoticeKind::Trouble as i32,
        plugin: plugin.clone(),
        message: format!(
            "the cluster has a load or unload for this node, which fails: {}",
            failure.why
        ),
        fix: String::new(),
    })
}

impl PluginRegistry {
    /// Carries out the commands that the table has for this node. Returns the command that brings the table up to date,
    /// if it needs one. Call [`reported`](Self::reported) when that is applied, and run no other command meanwhile.
    ///
    /// `stored` is `None` if the table has heard nothing of this node's commands.
    pub async fn follow_table(&self, stored: Option<&[PluginLoad]>) -> Option<ReportPluginLoads> {
        let mut plugins = self.plugins.lock().await;
        let Some(stored) = stored else {
            plugins.commands.count_all_as_unreported();
            return plugins.commands.due_report();
        };
        let in_table = stored.iter().map(|load| load.plugin.as_str());
        let names = plugins.commands.names().chain(in_table);
        let names = BTreeSet::from_iter(names.map(str::to_owned));
        let mut earlier = std::mem::take(&mut plugins.failures);
        for name in names {
            let wanted = stored.iter().find(|load| load.plugin == name);
            let wanted = wanted.map(Kept::from_stored);
            if plugins.commands.is_unreported(&name) || plugins.commands.about(&name) == wanted {
                continue;
            }
            let failure = match earlier.remove(&name) {
                Some(failure) if failure.retry_at > Instant::now() => Some(failure),
                earlier => {
                    let failure = self.adopt(&mut plugins, &name, wanted).await.err();
                    if let Some(Failure { why, .. }) = &failure
                        && earlier.is_none_or(|earlier| earlier.why != *why)
                    {
                        tracing::warn!(plugin = name, why, "a command of the cluster fails");
                    }
                    failure
                }
            };
            if let Some(failure) = failure {
                plugins.failures.insert(name, failure);
            }
        }
        plugins.commands.due_report()
    }

    /// Records that the table has the result of [`follow_table`](Self::follow_table).
    pub async fn reported(&self) {
        self.plugins.lock().await.commands.mark_reported();
    }

    /// Brings a plugin into the state of the table's command or, without a valid one, into that of the configuration.
    async fn adopt(
        &self,
        plugins: &mut Plugins,
        name: &str,
        kept: Option<Kept>,
    ) -> Result<(), Failure> {
        let configured = self.deployment.configured(name);
        let kept = kept.filter(|kept| !kept.is_overruled(configured));
        let activity = kept.map_or(configured.activity(), |kept| kept.wanted);
        let command = if activity.is_active() {
            Command::Load
        } else {
            Command::Unload
        };
        let failure = |why: String| Failure {
            command,
            why,
            retry_at: Instant::now() + RETRY_DELAY,
        };
        let entry = plugins.entries.get(name);
        // As at a start, a command has no effect on such a plugin.
        let is_fixed = entry.is_some_and(|entry| entry.plugin.is_always_active());
        if !is_fixed {
            let outcome = self.carry_out(plugins, name, command).await;
            outcome.map_err(|error| failure(error.to_string()))?;
            self.log_new_mistakes(plugins);
        }
        if is_fixed || kept.is_none() {
            let forgotten = plugins.commands.forget(&[name]);
            forgotten.map_err(|error| failure(error.to_string()))?;
        }
        Ok(())
    }

    /// The plugins that protect this node now.
    pub async fn protection(&self) -> OwnProtection {
        let plugins = self.plugins.lock().await;
        let mut own = OwnProtection {
            fault: self.missing_dir.clone().or_else(|| unloadable(&plugins)),
            ..OwnProtection::default()
        };
        for (name, entry) in &plugins.entries {
            if !controls_access(name) {
                continue;
            }
            if self.deployment.is_waived(name, &plugins.commands) {
                own.waived.insert(name);
            }
            if entry.active && *name == ACCESS_RULES && entry.is_blank {
                let fingerprints = &self.cell.current().fingerprints;
                own.default_rules = fingerprints.get(Fingerprint::ACCESS_RULES).copied();
            } else if entry.active {
                own.active.insert(name);
            }
        }
        own
    }
}

/// A plugin that controls access, that the operator has loaded on this node's number, and that does not load.
fn unloadable(plugins: &Plugins) -> Option<Gap> {
    let mut failures = plugins.failures.iter();
    let (plugin, failure) = failures
        .find(|(plugin, failure)| failure.command == Command::Load && controls_access(plugin))?;
    Some(Gap {
        problem: format!(
            "{plugin} was loaded over the HTTP API, and does not load now: {}",
            failure.why.trim_end_matches('.')
        ),
        advice: format!(
            "Mend its files, and the node loads it by itself. If it is not wanted: raftmq ctl plugin unload {plugin}"
        ),
    })
}
