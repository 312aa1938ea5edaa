//! Finds mistakes in the files of rules and logins. Some stop a start, and the node starts with the others.
//!
//! `raftmq check`, the log and the doctor all show this one list. A plugin that `plugins.disabled_default_startups`
//! names is inactive on purpose, and causes no finding.

use super::{
    commands::Commands,
    entry::{Entries, Entry},
    protection::{checks_logins, controls_access},
    startup::{ACCESS_RULES, Deployment, SERVER, is_there},
    unused_files,
};
use raftmq_mqtt::text::shell_word;
use raftmq_plugin_api::{Extensions, Note, Unmatched, file};
use raftmq_proto::v1::{PluginNotice, PluginNoticeKind};
use std::path::PathBuf;

const PASSWORDS: &str = "rmqtt-auth-file";
/// The setting of [`SERVER`] that makes it decide on topics.
const ACCESS_REQUEST: &str = "http_acl_req";
const RETAINER: &str = "rmqtt-retainer";

/// The mistake as `raftmq check` prints it, and as the node logs it.
pub(super) fn note(mistake: &PluginNotice) -> Note {
    let text = format!("{}. {}", mistake.message, mistake.fix);
    match mistake.kind() {
        PluginNoticeKind::AccessMistake => Note::critical(text),
        _ => Note::warning(text),
    }
}

/// The state in which to look for mistakes.
pub(super) struct Survey<'a> {
    pub deployment: &'a Deployment,
    pub entries: &'a Entries,
    pub commands: &'a Commands,
    pub extensions: &'a Extensions,
}

impl Survey<'_> {
    /// All mistakes, each cause before its effects.
    pub fn mistakes(&self) -> Vec<PluginNotice> {
        let mut found = Vec::from_iter(self.missing_dir());
        for (name, entry) in self.entries {
            if controls_access(name) && is_missed(self.deployment, self.entries, name) {
                found.extend(self.unread_file(name));
                found.extend(self.inactive(name, entry));
            } else if *name == SERVER && !self.deployment.is_disabled(name) {
                found.extend(self.unasked_server(entry));
            }
        }
        found.extend(self.no_rules());
        found.extend(self.no_retainer());
        found
    }

    fn missing_dir(&self) -> Option<PluginNotice> {
        let gap = self.deployment.missing_dir()?;
        let advice = format!("{}. Until then, it takes no clients.", gap.advice);
        Some(critical("", gap.problem, advice))
    }

    /// An access server restricts the clients of the other login plugins. Its file may also be an unused example.
    fn unasked_server(&self, entry: &Entry) -> Option<PluginNotice> {
        let misplaced = misplaced_file(self.deployment, self.entries, SERVER);
        let file = misplaced.unwrap_or_else(|| self.deployment.file_of(SERVER));
        let is_set = |text: String| {
            let mut lines = text
                .lines()
                .filter(|line| !line.trim_start().starts_with('#'));
            lines.any(|line| line.contains(ACCESS_REQUEST))
        };
        if !file::text(&file).is_ok_and(is_set)
            && !entry
                .overrides
                .iter()
                .any(|variable| variable.sets(ACCESS_REQUEST))
        {
            return None;
        }
        let found = self
            .unread_file(SERVER)
            .or_else(|| self.inactive(SERVER, entry))?;
        let message = format!("{}: its access server is not asked", found.message);
        Some(warning(SERVER, message, found.fix))
    }

    fn unread_file(&self, name: &str) -> Option<PluginNotice> {
        let message = why_unread(self.deployment, self.entries, name)?;
        let fix = format!(
            "Move the file there, and run raftmq ctl plugin load {name}. {}",
            way_out(name),
            name = shell_word(&name)
        );
        Some(critical(name, message, fix))
    }

    fn inactive(&self, name: &str, entry: &Entry) -> Option<PluginNotice> {
        let has_file = self.deployment.has_file(name);
        if entry.active || (!has_file && entry.overrides.is_empty()) {
            return None;
        }
        let settings = match has_file {
            true => format!("its file {} has", self.deployment.file_of(name).display()),
            false => "its environment variables have".to_owned(),
        };
        let cause = match self.is_unloaded(name) {
            true => " because it was unloaded over the HTTP API",
            false => "",
        };
        let message = format!("{name} is inactive{cause}, so {settings} no effect");
        let fix = format!(
            "Add it to plugins.default_startups, or run raftmq ctl plugin load {name}. {}",
            way_out(name),
            name = shell_word(&name)
        );
        Some(critical(name, message, fix))
    }

    fn no_rules(&self) -> Option<PluginNotice> {
        let entry = self
            .entries
            .get(ACCESS_RULES)
            .filter(|entry| entry.active)?;
        let access = self.extensions.access.as_ref()?;
        let has_file = self.deployment.has_file(ACCESS_RULES);
        let state = if access.rules.is_empty() && access.unmatched == Unmatched::Allowed {
            "was not found, so everything is allowed"
        } else if entry.had_file && !has_file {
            "is gone, so the node takes no clients after a restart"
        } else if entry.is_emptied {
            "was empty at the last reload, so the node cannot restart"
        } else {
            return None;
        };
        let file = self.deployment.file_of(ACCESS_RULES);
        let fix = format!(
            "Write the rules, and run raftmq ctl plugin reload {ACCESS_RULES}. To allow everything on purpose, write \
             rules = [[\"allow\", \"all\"]]."
        );
        Some(critical(
            ACCESS_RULES,
            format!("{} {state}", file.display()),
            fix,
        ))
    }

    /// A list of startup plugins replaces the default one, and so turns retained messages off.
    fn no_retainer(&self) -> Option<PluginNotice> {
        let is_left_out = !self.entries.get(RETAINER)?.active
            && !self.is_unloaded(RETAINER)
            && !self.deployment.is_disabled(RETAINER);
        (is_left_out && self.deployment.offers_retain).then(|| PluginNotice {
            kind: PluginNoticeKind::FeatureOff as i32,
            plugin: RETAINER.to_owned(),
            message: format!(
                "{RETAINER} is inactive, because plugins.default_startups does not name it: retained messages are \
                 off, and a client that publishes one is disconnected, unless node.compatibility is \"rmqtt\""
            ),
            fix: format!(
                "Add {RETAINER} to the list, or run raftmq ctl plugin load {RETAINER}. To do without retained \
                 messages, set mqtt.retain_available = false."
            ),
        })
    }

    fn is_unloaded(&self, name: &str) -> bool {
        self.deployment.is_unloaded(name, self.commands)
    }
}

/// The files of rules or logins that have a wrong name or place. They stop a start, because the node would serve without
/// them. A plugin that has variables, or was unloaded, has what its operator wants.
pub(super) fn unread_files(
    deployment: &Deployment,
    entries: &Entries,
    commands: &Commands,
) -> Vec<String> {
    let mut problems = Vec::new();
    for (name, entry) in entries {
        if controls_access(name)
            && is_missed(deployment, entries, name)
            && entry.overrides.is_empty()
            && !deployment.is_unloaded(name, commands)
            && let Some(why) = why_unread(deployment, entries, name)
        {
            problems.push(format!("{why}. Move the file there. {}", way_out(name)));
        }
    }
    problems
}

/// Whether it matters if the plugin's settings have no effect. While one login plugin is active, a further one only
/// admits more clients, so an example file of it opens nothing.
fn is_missed(deployment: &Deployment, entries: &Entries, name: &str) -> bool {
    let mut entries = entries.iter();
    let has_logins = entries.any(|(name, entry)| entry.active && checks_logins(name));
    let has_no_substitute = [ACCESS_RULES, PASSWORDS].contains(&name) || !has_logins;
    has_no_substitute && !deployment.is_disabled(name)
}

/// A file that is meant for the plugin, but has a wrong name or is in a wrong directory.
fn misplaced_file(deployment: &Deployment, entries: &Entries, name: &str) -> Option<PathBuf> {
    if deployment.has_file(name) {
        return None;
    }
    let plugins = Vec::from_iter(entries.keys().copied());
    let places = deployment.wrong_dirs.iter();
    let mut misplaced = places.map(|dir| dir.join(format!("{name}.toml")));
    unused_files::misnamed(&deployment.dir, name, &plugins)
        .or_else(|| misplaced.find(|file| is_there(file)))
}

fn why_unread(deployment: &Deployment, entries: &Entries, name: &str) -> Option<String> {
    Some(format!(
        "{} has no effect, because {name} reads {}",
        misplaced_file(deployment, entries, name)?.display(),
        deployment.file_of(name).display()
    ))
}

fn way_out(name: &str) -> String {
    format!(
        "If {name} is not wanted, remove its settings, or name it in plugins.disabled_default_startups."
    )
}

/// A finding that stops no roll-out.
pub(super) fn warning(plugin: &str, message: String, fix: String) -> PluginNotice {
    PluginNotice {
        kind: PluginNoticeKind::AccessWarning as i32,
        ..critical(plugin, message, fix)
    }
}

pub(super) fn critical(plugin: &str, message: String, fix: String) -> PluginNotice {
    PluginNotice {
        kind: PluginNoticeKind::AccessMistake as i32,
        plugin: plugin.to_owned(),
        message,
        fix,
    }
}
