//! The plugins of a node, and the commands that load, unload and reload them.
//!
//! Commands run one at a time. A command reads the file and prepares everything before it replaces the extensions, so
//! an invalid file leaves the old settings in effect. A command is on disk before it takes effect and is answered, so
//! it survives a restart.

mod cluster;

use super::{
    commands::{Activity, Commands, Kept},
    entry::{Entries, Entry, Reading},
    mistakes::{self, Survey},
    overlay::Override,
    protection::{Gap, controls_access},
    startup::{self, Deployment},
    unused_files,
};
use crate::authentication::jwt;
use raftmq_mqtt::consent::{Consent, UnreadLoss};
use raftmq_plugin_api::{AccessDigest, Extensions, ExtensionsCell, Note, Plugin};
use raftmq_proto::v1::{PluginNotice, PluginNoticeKind, PluginRow};
use std::sync::Arc;
use tokio::{sync::Mutex, time::Instant};

/// An operator's command for one plugin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Command {
    /// Reads the plugin's file and activates the plugin.
    Load,
    /// Deactivates the plugin.
    Unload,
    /// Reads the plugin's file again. An invalid file changes nothing, and an inactive plugin stays inactive.
    Reload(Consent),
}

/// The reason why a request about a plugin had no effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CommandError {
    /// No plugin has the name.
    #[error("there is no plugin with this name")]
    UnknownPlugin,
    /// The plugin's file is invalid, or the plugin does not allow the command.
    #[error("{0}")]
    Refused(String),
    /// The reload needs consent.
    #[error(transparent)]
    LosesUnread(#[from] UnreadLoss),
    /// The command could not be stored.
    #[error("{0}")]
    Failed(String),
}

/// All plugins of a node.
pub struct PluginRegistry {
    deployment: Deployment,
    plugins: Mutex<Plugins>,
    cell: Arc<ExtensionsCell>,
    /// Set if `plugins.dir` was missing at the start. Its files stay unread even if it appears later.
    missing_dir: Option<Gap>,
}

struct Plugins {
    entries: Entries,
    commands: Commands,
    /// The current mistakes that the log has reported.
    logged: Vec<PluginNotice>,
    failures: cluster::Failures,
}

impl Plugins {
    fn mistakes(&self, deployment: &Deployment, cell: &ExtensionsCell) -> Vec<PluginNotice> {
        let extensions = cell.current();
        let survey = Survey {
            deployment,
            entries: &self.entries,
            commands: &self.commands,
            extensions: &extensions,
        };
        survey.mistakes()
    }
}

impl PluginRegistry {
    /// Reads the files of the plugins that are active at startup. Changes nothing and starts no plugin.
    ///
    /// # Errors
    /// All errors in these files, in the list of names and in the stored commands.
    pub fn prepare(
        deployment: Deployment,
        plugins: Vec<Box<dyn Plugin>>,
    ) -> Result<(PluginRegistry, Vec<Note>), Vec<String>> {
        let names: Vec<_> = plugins.iter().map(|plugin| plugin.name()).collect();
        let (mut problems, mut notes) = deployment.judge_names(&names);
        let commands = match Commands::read(&deployment.data_dir) {
            Ok(commands) => commands,
            Err(problem) => {
                problems.push(problem);
                return Err(problems);
            }
        };
        problems.extend(commands_without_a_plugin(&commands, &names));
        let mut entries = Entries::new();
        for plugin in plugins {
            match prepared(plugin, &deployment, &commands, &mut notes) {
                Ok(entry) => drop(entries.insert(entry.plugin.name(), entry)),
                Err(found) => problems.extend(found),
            }
        }
        problems.extend(mistakes::unread_files(&deployment, &entries, &commands));
        notes.extend(unused_variables(&deployment, &names));
        notes.extend(unused_files::notes(&deployment.dir, &names));
        if !problems.is_empty() {
            return Err(problems);
        }
        let extensions = extensions_of(entries.values(), &deployment);
        jwt::names::check_configuration(&extensions, &deployment.token_listeners)
            .map_err(|problem| vec![problem])?;
        let cell = Arc::new(ExtensionsCell::new(extensions));
        let mut plugins = Plugins {
            entries,
            commands,
            logged: Vec::new(),
            failures: cluster::Failures::new(),
        };
        plugins.logged = plugins.mistakes(&deployment, &cell);
        for mistake in &plugins.logged {
            // The mistake replaces the milder note about its plugin.
            let milder = format!("{} is inactive", mistake.plugin);
            notes.retain(|note| !note.text().starts_with(&milder));
        }
        let authenticators = cell.current().authenticators.clone();
        let leniencies = authenticators.iter().filter_map(|plugin| plugin.leniency());
        notes.extend(leniencies.map(Note::info));
        notes.extend(plugins.logged.iter().map(mistakes::note));
        let registry = PluginRegistry {
            missing_dir: deployment.missing_dir(),
            deployment,
            cell,
            plugins: Mutex::new(plugins),
        };
        Ok((registry, notes))
    }

    /// The extensions of all loaded plugins.
    pub fn extensions(&self) -> Arc<ExtensionsCell> {
        self.cell.clone()
    }

    /// Starts the active plugins.
    pub fn begin(&mut self) {
        let entries = self.plugins.get_mut().entries.values();
        entries
            .filter(|entry| entry.active)
            .filter_map(|entry| entry.prepared.as_ref())
            .for_each(|prepared| prepared.begin());
    }

    /// Deletes the commands that the configuration has overruled. The process must already own the data directory.
    ///
    /// # Errors
    /// The write failed. The commands would apply again if the configuration changed back.
    pub fn forget_overruled(&mut self) -> Result<(), String> {
        let Plugins {
            entries, commands, ..
        } = self.plugins.get_mut();
        let overruled = entries.keys().copied().filter(|name| {
            let kept = commands.about(name);
            kept.is_some_and(|kept| kept.is_overruled(self.deployment.configured(name)))
        });
        let overruled: Vec<_> = overruled.collect();
        let forgotten = commands.forget(&overruled);
        forgotten.map_err(|error| format!("{}: {error}", commands.path().display()))
    }

    /// All plugins, in ascending order of name.
    pub async fn rows(&self) -> Vec<PluginRow> {
        let plugins = self.plugins.lock().await;
        plugins.entries.values().map(Entry::row).collect()
    }

    /// The current settings of a plugin or, if it is inactive, the settings that it would start with.
    ///
    /// # Errors
    /// There is no such plugin, or its file cannot be read.
    pub async fn config(&self, name: &str) -> Result<String, CommandError> {
        let plugins = self.plugins.lock().await;
        let entry = plugins
            .entries
            .get(name)
            .ok_or(CommandError::UnknownPlugin)?;
        let config = match &entry.prepared {
            Some(prepared) => prepared.config(),
            None => {
                let reading = entry
                    .read(&self.deployment)
                    .map_err(CommandError::Refused)?;
                reading.prepared.config()
            }
        };
        Ok(config.to_string())
    }

    /// Mistakes in access control, and warnings about the plugins' files and about failing plugins. Logs new mistakes.
    pub async fn notices(&self) -> Vec<PluginNotice> {
        let mut plugins = self.plugins.lock().await;
        self.log_new_mistakes(&mut plugins);
        let is_explained = |notice: &PluginNotice| {
            notice.kind() == PluginNoticeKind::InactiveWithFile
                && plugins
                    .logged
                    .iter()
                    .any(|mistake| mistake.plugin == notice.plugin)
        };
        let entries = plugins.entries.values();
        let notices = entries.flat_map(|entry| entry.notices(&self.deployment));
        let notices = notices.filter(|notice| !is_explained(notice));
        let notices = notices.chain(cluster::notices(&plugins.failures));
        plugins.logged.iter().cloned().chain(notices).collect()
    }

    fn log_new_mistakes(&self, plugins: &mut Plugins) {
        let found = plugins.mistakes(&self.deployment, &self.cell);
        let new = found
            .iter()
            .filter(|mistake| !plugins.logged.contains(mistake));
        new.for_each(|mistake| mistakes::note(mistake).log());
        plugins.logged = found;
    }

    /// The active plugins that control access, each with the hash of its users, secrets or rules.
    pub async fn access_digests(&self) -> Vec<(&'static str, Option<AccessDigest>)> {
        let plugins = self.plugins.lock().await;
        let mut digests = Vec::new();
        for (name, entry) in &plugins.entries {
            if entry.active && controls_access(name) {
                digests.push((
                    *name,
                    entry.prepared.as_ref().and_then(|own| own.access_digest()),
                ));
            }
        }
        digests
    }

    /// The progress of the active plugins' deliveries.
    pub async fn progress(&self) -> Vec<raftmq_plugin_api::Progress> {
        let plugins = self.plugins.lock().await;
        let active = plugins.entries.values().filter(|entry| entry.active);
        let prepared = active.filter_map(|entry| entry.prepared.as_ref());
        prepared.flat_map(|prepared| prepared.progress()).collect()
    }

    /// At node shutdown, lets the active plugins finish until the deadline.
    pub async fn stop(&self, deadline: Instant) {
        let stopping: Vec<_> = {
            let plugins = self.plugins.lock().await;
            let working = plugins.entries.values().filter(|entry| entry.active);
            let prepared = working.filter_map(|entry| entry.prepared.as_ref());
            prepared.map(|prepared| prepared.stop(deadline)).collect()
        };
        futures::future::join_all(stopping).await;
    }

    /// Runs a command, and returns whether it changed anything. The reload of an inactive plugin does not.
    ///
    /// # Errors
    /// The plugin is unknown or cannot be changed, its file is invalid or needs consent, or the command cannot be
    /// stored.
    pub async fn command(&self, name: &str, command: Command) -> Result<bool, CommandError> {
        let mut plugins = self.plugins.lock().await;
        let outcome = self.carry_out(&mut plugins, name, command).await;
        self.log_new_mistakes(&mut plugins);
        outcome
    }

    async fn carry_out(
        &self,
        plugins: &mut Plugins,
        name: &str,
        command: Command,
    ) -> Result<bool, CommandError> {
        let Plugins {
            entries, commands, ..
        } = plugins;
        let others = entries.values().filter(|entry| entry.plugin.name() != name);
        let mut extensions = extensions_of(others, &self.deployment);
        let check_beside_others = |reading: &Reading| {
            reading.prepared.extend(&mut extensions);
            jwt::names::check_configuration(&extensions, &self.deployment.token_listeners)
        };
        let entry = entries.get_mut(name).ok_or(CommandError::UnknownPlugin)?;
        if entry.plugin.is_immutable() {
            return Err(CommandError::Refused(format!(
                "{name} is immutable: it is part of every node"
            )));
        }
        let changed = match command {
            Command::Load => {
                let reading = match entry.active {
                    true => None,
                    false => Some(
                        entry
                            .read_for_use(&self.deployment)
                            .map_err(CommandError::Refused)?,
                    ),
                };
                let checked = reading.as_ref().map_or(Ok(()), check_beside_others);
                checked.map_err(CommandError::Refused)?;
                self.keep(commands, entry, Activity::Active)?;
                entry.active = true;
                reading.map(|reading| entry.apply(reading)).is_some()
            }
            Command::Unload => {
                entry.check_unload()?;
                self.keep(commands, entry, Activity::Inactive)?;
                std::mem::replace(&mut entry.active, false)
            }
            Command::Reload(consent) => {
                let reading = entry.read_again(&self.deployment, check_beside_others);
                let mut reading = reading.map_err(CommandError::Refused)?;
                if entry.active {
                    reading.obtain(consent).await?;
                }
                entry.apply(reading);
                entry.active
            }
        };
        if changed {
            self.cell
                .replace(extensions_of(entries.values(), &self.deployment));
            tracing::info!(plugin = name, ?command, "plugin changed");
            let entry = entries.get(name);
            if let Some((entry, prepared)) = entry.and_then(|e| Some((e, e.prepared.as_ref()?))) {
                match entry.active {
                    true => prepared.begin(),
                    false if matches!(command, Command::Unload) => prepared.end(),
                    false => {}
                }
            }
        }
        Ok(changed)
    }

    /// Stores the requested state, so that it survives a restart.
    fn keep(
        &self,
        commands: &mut Commands,
        entry: &Entry,
        wanted: Activity,
    ) -> Result<(), CommandError> {
        if entry.plugin.is_always_active() {
            return Ok(());
        }
        let name = entry.plugin.name();
        let kept = Kept {
            wanted,
            configured: self.deployment.configured(name),
        };
        commands.keep(name, kept).map_err(|error| {
            let path = commands.path().display();
            CommandError::Failed(format!(
                "{name} stays as it is, because the command cannot be kept for the next start: {path}: {error}"
            ))
        })
    }
}

/// Builds the startup state of one plugin.
fn prepared(
    plugin: Box<dyn Plugin>,
    deployment: &Deployment,
    commands: &Commands,
    notes: &mut Vec<Note>,
) -> Result<Entry, Vec<String>> {
    let name = plugin.name();
    let verdict = startup::judge(deployment, commands, &*plugin);
    let own = deployment.variables.iter();
    let overrides = own.filter_map(|variable| Override::new(variable, name));
    let (overrides, problems): (Vec<_>, Vec<_>) = overrides.partition(Result::is_ok);
    let problems: Vec<_> = problems.into_iter().filter_map(Result::err).collect();
    if verdict.active && !problems.is_empty() {
        return Err(problems);
    }
    notes.extend(problems.into_iter().map(Note::warning));
    let overrides: Vec<_> = overrides.into_iter().filter_map(Result::ok).collect();
    for variable in overrides.iter().map(Override::variable) {
        notes.push(match verdict.active {
            true => Note::info(format!("{variable} is a setting of {name}")),
            false => Note::warning(format!("{variable} has no effect while {name} is inactive")),
        });
    }
    notes.extend(verdict.notes);
    let mut entry = Entry::new(plugin, overrides);
    entry.active = verdict.active;
    if entry.active {
        let reading = entry.read_for_use(deployment).map_err(|problem| {
            let way_out = match verdict.by_command {
                true => format!(
                    " ({name} was loaded over the HTTP API: to start without it, delete its entry in {}, and unload it after the start)",
                    commands.path().display()
                ),
                false => String::new(),
            };
            vec![problem + &way_out]
        })?;
        let mut remarks = reading
            .remarks
            .iter()
            .map(|remark| format!("{name}: {remark}"));
        notes.extend(
            remarks
                .by_ref()
                .take(reading.harmless_count)
                .map(Note::info),
        );
        notes.extend(remarks.map(Note::warning));
        entry.keep(reading);
    }
    Ok(entry)
}

/// Reports load commands for unknown plugins, which another version may have stored. They must not be skipped silently.
fn commands_without_a_plugin(commands: &Commands, plugins: &[&'static str]) -> Vec<String> {
    let unknown = commands.names().filter(|name| {
        let loaded = |kept: Kept| kept.wanted.is_active();
        !plugins.contains(name) && commands.about(name).is_some_and(loaded)
    });
    let path = commands.path().display();
    let problem = |name| {
        format!(
            "{path}: {name:?} was loaded, but this version has no such plugin: delete its entry"
        )
    };
    unknown.map(problem).collect()
}

fn unused_variables(deployment: &Deployment, plugins: &[&'static str]) -> Vec<Note> {
    let variables = deployment.variables.iter();
    let unused = variables.filter(|variable| {
        let is_setting = |plugin: &&str| variable.setting_of(plugin).is_some();
        !plugins.iter().any(is_setting)
    });
    let note = |name: &str| {
        Note::warning(format!(
            "{name} has no effect: of RMQTT's variables RaftMQ reads those of its plugins, \
             RMQTT_PLUGIN_<PLUGIN>_<SETTING>; its own begin with RAFTMQ_"
        ))
    };
    unused.map(|variable| note(&variable.name)).collect()
}

/// The access rules come last, because their text for the other nodes depends on the login plugins.
fn extensions_of<'e>(
    entries: impl Iterator<Item = &'e Entry>,
    deployment: &Deployment,
) -> Extensions {
    let mut entries = Vec::from_iter(entries);
    entries.sort_by_key(|entry| entry.plugin.name() == startup::ACCESS_RULES);
    let mut extensions = Extensions::default();
    for entry in entries {
        entry.extend(&mut extensions);
        extensions.expects_logins |= has_unused_logins(entry, deployment);
    }
    extensions
}

/// Whether a login plugin has settings, but is inactive. Its operator expects clients to log in.
fn has_unused_logins(entry: &Entry, deployment: &Deployment) -> bool {
    let name = entry.plugin.name();
    !entry.active
        && super::protection::checks_logins(name)
        && !deployment.is_disabled(name)
        && (deployment.has_file(name) || !entry.overrides.is_empty())
}

#[cfg(test)]
mod tests;
