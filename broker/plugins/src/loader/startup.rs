//! Which plugins are active when a node starts, and why.
//!
//! `plugins.default_startups` lists the active plugins. As in RMQTT, `rmqtt-acl` is also active if its file exists,
//! because its rules protect topics. No other plugin starts by its file alone, because example files would refuse
//! clients or send data to other brokers. An operator's command overrides the configured state until that state
//! changes; see [`super::commands`].

use super::commands::{Commands, Configured, Kept};
use super::counterparts::Counterpart;
use super::protection::Gap;
use raftmq_config::RmqttVariable;
use raftmq_plugin_api::{Note, Plugin};
use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// The prefix of most plugin names.
const PREFIX: &str = "rmqtt-";

/// The plugin that is active whenever its file exists.
pub(super) const ACCESS_RULES: &str = "rmqtt-acl";
/// The login plugin that can also ask an access server.
pub(super) const SERVER: &str = "rmqtt-auth-http";

/// The node's plugin configuration.
#[derive(Clone, Debug, Default)]
pub struct Deployment {
    /// See `plugins.dir`.
    pub dir: PathBuf,
    /// Whether `plugins.dir` has another path than the default, which may be missing.
    pub is_dir_required: bool,
    /// Directories into which an operator may have put the plugins' files by mistake.
    pub wrong_dirs: Vec<PathBuf>,
    /// The listeners on which a JSON Web Token can log in.
    pub token_listeners: Vec<crate::TokenListener>,
    /// See `mqtt.retain_available`.
    pub offers_retain: bool,
    /// See `plugins.default_startups`.
    pub startups: Vec<String>,
    /// See `plugins.disabled_default_startups`.
    pub disabled: Vec<String>,
    /// The directory of the stored commands.
    pub data_dir: PathBuf,
    /// Environment variables that override plugin settings.
    pub variables: Vec<RmqttVariable>,
    /// Whether `node.compatibility` is set explicitly, which silences the warnings about differences from RMQTT.
    pub is_compatibility_given: bool,
}

impl Deployment {
    /// The path of the plugin's file, which may not exist.
    pub(super) fn file_of(&self, plugin: &str) -> PathBuf {
        self.dir.join(format!("{plugin}.toml"))
    }

    /// Also true if the check fails, so that reading the file reports the error.
    pub(super) fn has_file(&self, plugin: &str) -> bool {
        is_there(&self.file_of(plugin))
    }

    /// Whether variables or files show that the configuration comes from RMQTT. Other users are not told how RMQTT
    /// would read their files.
    pub(super) fn has_traces_of_rmqtt(&self) -> bool {
        // RaftMQ's own examples have a file for the counter.
        let mut only_there = Counterpart::ALL
            .iter()
            .filter(|(name, counterpart)| {
                *counterpart != Counterpart::Same && *name != "rmqtt-counter"
            })
            .map(|(name, _)| *name);
        !self.variables.is_empty()
            || only_there
                .any(|name| self.has_file(name) || self.startups.iter().any(|named| named == name))
    }

    /// Whether the configuration says that the plugin is not wanted.
    pub(super) fn is_disabled(&self, plugin: &str) -> bool {
        let names = |list: &[String]| list.iter().any(|name| name == plugin);
        names(&self.disabled) && !names(&self.startups)
    }

    /// Whether the last command for the plugin was to unload it, and still applies.
    pub(super) fn is_unloaded(&self, plugin: &str, commands: &Commands) -> bool {
        commands.about(plugin).is_some_and(|kept| {
            !kept.wanted.is_active() && !kept.is_overruled(self.configured(plugin))
        })
    }

    /// Whether the operator has said that this node is meant to do without the plugin.
    pub(super) fn is_waived(&self, plugin: &str, commands: &Commands) -> bool {
        self.is_disabled(plugin) || self.is_unloaded(plugin, commands)
    }

    /// A missing directory, as after a failed mount. Nobody can tell which rules and logins it had.
    pub(super) fn missing_dir(&self) -> Option<Gap> {
        (self.is_dir_required && !self.dir.is_dir()).then(|| Gap {
            problem: format!(
                "plugins.dir names {}, which does not exist, so no logins or access rules come from it",
                self.dir.display()
            ),
            advice: "Correct plugins.dir, or create the directory. Then restart the node".to_owned(),
        })
    }

    /// The plugin's configured state.
    pub(super) fn configured(&self, plugin: &str) -> Configured {
        let names = |list: &[String]| list.iter().any(|name| name == plugin);
        if names(&self.startups) {
            return Configured::ByName;
        }
        // A variable counts as part of the file.
        let has_variable = || {
            self.variables
                .iter()
                .any(|own| own.setting_of(plugin).is_some())
        };
        let by_file = plugin == ACCESS_RULES
            && !self.is_disabled(plugin)
            && (self.has_file(plugin) || has_variable());
        match by_file {
            true => Configured::ByFile,
            false => Configured::Inactive,
        }
    }

    /// Checks the configured plugin names. Returns errors, and notes about names without effect.
    pub(super) fn judge_names(&self, plugins: &[&'static str]) -> (Vec<String>, Vec<Note>) {
        let (mut problems, mut notes) = (Vec::new(), Vec::new());
        let is_unknown = |name: &&String| !plugins.contains(&name.as_str());
        for name in self.startups.iter().filter(is_unknown) {
            match Counterpart::of(name) {
                Some(Counterpart::NoConnector(server)) => problems.push(format!(
                    "plugins.default_startups names {name}, but RaftMQ has no bridge to {server}: remove the name from \
                     the list. Connectors reach PostgreSQL, Kafka, NATS and HTTP servers"
                )),
                Some(Counterpart::BuiltIn(instead)) => notes.push(Note::info(format!(
                    "plugins.default_startups names {name}, whose work every node does: {instead}"
                ))),
                Some(Counterpart::Renamed(own)) => notes.push(Note::warning(format!(
                    "plugins.default_startups names {name}, which has no effect: name {own} instead. \
                     raftmq convert translates the settings"
                ))),
                Some(Counterpart::Dispensable(instead)) => notes.push(Note::warning(format!(
                    "plugins.default_startups names {name}, which has no effect: {instead}"
                ))),
                Some(Counterpart::Same) | None => problems.push(format!(
                    "plugins.default_startups names {name:?}, but there is no such plugin: remove the name from the list{}",
                    likely_plugin(name, plugins)
                )),
            }
        }
        let has_no_effect = |name: &&String| is_unknown(name) || self.startups.contains(name);
        for name in self.disabled.iter().filter(has_no_effect) {
            notes.push(Note::warning(format!(
                "plugins.disabled_default_startups names {name:?}, which has no effect: there is no such plugin, or \
                 plugins.default_startups names it, too"
            )));
        }
        (problems, notes)
    }
}

/// Suggests the closest plugin name. The common prefix is not compared.
fn likely_plugin(name: &str, plugins: &[&'static str]) -> String {
    let rest = name.trim_prefix(PREFIX);
    let known = plugins.iter().filter_map(|name| name.strip_prefix(PREFIX));
    let hint = raftmq_config::hint(rest, known);
    hint.replace("mean \"", &format!("mean \"{PREFIX}"))
}

pub(super) fn is_there(path: &Path) -> bool {
    // A dangling symlink counts as present, so that reading it reports the error.
    !matches!(fs::symlink_metadata(path), Err(error) if error.kind() == io::ErrorKind::NotFound)
}

/// Whether a plugin is active at startup.
pub(crate) struct Verdict {
    pub active: bool,
    /// Whether an operator's command decided this.
    pub by_command: bool,
    pub notes: Vec<Note>,
}

/// Decides whether a plugin is active at startup.
pub(super) fn judge(deployment: &Deployment, commands: &Commands, plugin: &dyn Plugin) -> Verdict {
    let name = plugin.name();
    let mut verdict = Verdict {
        active: true,
        by_command: false,
        notes: Vec::new(),
    };
    if plugin.is_always_active() {
        return verdict;
    }
    let configured = deployment.configured(name);
    let file = deployment.file_of(name);
    let file = file.display();
    let kept = commands.about(name);
    let (kept, forgotten) = match kept {
        Some(kept) if kept.is_overruled(configured) => (None, Some(kept)),
        kept => (kept, None),
    };
    if let Some(Kept { wanted, .. }) = forgotten {
        let verb = if wanted.is_active() { "load" } else { "unload" };
        verdict.notes.push(Note::info(format!(
            "{name} is {} by the configuration now, so the command to {verb} it over the HTTP API is forgotten",
            configured.activity().word(),
        )));
    }
    verdict.by_command = kept.is_some();
    let activity = kept.map_or(configured.activity(), |kept| kept.wanted);
    verdict.active = activity.is_active();
    let remedy = format!("PUT /api/v1/plugins/NODE/{name}/load activates it");
    let note = match (verdict.active, verdict.by_command, configured) {
        (true, true, _) => Note::info(format!(
            "{name} is active because it was loaded over the HTTP API"
        )),
        (true, false, Configured::ByFile) => Note::info(format!(
            "{name} is active because it has settings in {file} or in the environment"
        )),
        (true, false, _) => return verdict,
        (false, true, Configured::Inactive) if !deployment.has_file(name) => return verdict,
        (false, true, _) => Note::warning(format!(
            "{name} is inactive because it was unloaded over the HTTP API; {remedy}"
        )),
        (false, false, _) if !deployment.has_file(name) => return verdict,
        (false, false, _) if deployment.is_disabled(name) => Note::warning(format!(
            "{name} is inactive although its file {file} is there: plugins.disabled_default_startups names it"
        )),
        (false, false, _) => Note::warning(format!(
            "{name} is inactive, so its file {file} has no effect; {remedy}, plugins.default_startups does so at \
             every start"
        )),
    };
    verdict.notes.push(note);
    verdict
}
