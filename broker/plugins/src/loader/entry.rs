//! One plugin of a node: its settings as they were read last, and whether it is active.

use super::{
    overlay::{self, Override},
    protection::{self, controls_access},
    registry::CommandError,
    startup::{ACCESS_RULES, Deployment},
};
use raftmq_mqtt::consent::{Consent, UnreadLoss};
use raftmq_plugin_api::{Extensions, Plugin, Prepared, Unmatched, file, ignored_settings};
use raftmq_proto::v1::{PluginNotice, PluginNoticeKind, PluginRow};
use std::collections::BTreeMap;

/// All plugins, by name.
pub(crate) type Entries = BTreeMap<&'static str, Entry>;

/// A plugin and the state of its file.
pub(crate) struct Entry {
    pub plugin: Box<dyn Plugin>,
    /// Settings from environment variables.
    pub overrides: Vec<Override>,
    /// The most recently read settings, if any.
    pub prepared: Option<Box<dyn Prepared>>,
    /// Warnings about settings that have no effect, or a different one than in RMQTT.
    remarks: Vec<String>,
    /// The plugin's own warnings at that time. They change if it watches files of its own.
    own_remarks: Vec<String>,
    /// Only the warnings about differences from RMQTT.
    differences: Vec<String>,
    /// Whether the file existed when the settings were read.
    pub had_file: bool,
    /// Whether there was nothing but comments to read.
    pub is_blank: bool,
    /// Whether the last reload was refused, because the file had lost all its settings.
    pub is_emptied: bool,
    pub active: bool,
}

/// A parsed and validated file.
pub(crate) struct Reading {
    pub prepared: Box<dyn Prepared>,
    pub remarks: Vec<String>,
    /// So many of the first remarks are about settings that only tune RMQTT, and need no action.
    pub harmless_count: usize,
    differences: Vec<String>,
    had_file: bool,
    is_blank: bool,
}

impl Reading {
    /// Tells the plugin of the operator's consent, or makes sure that these settings need none.
    ///
    /// # Errors
    /// They would lose unread messages, or the node cannot tell.
    pub async fn obtain(&mut self, consent: Consent) -> Result<(), CommandError> {
        if consent == Consent::Given {
            self.prepared.allow_loss();
            return Ok(());
        }
        let lost = self.prepared.forecast().await.map_err(|why| {
            CommandError::Refused(format!(
                "the change may lose unread messages, and they cannot be counted now: {why}"
            ))
        })?;
        Ok(UnreadLoss::check(lost)?)
    }
}

impl Entry {
    pub fn new(plugin: Box<dyn Plugin>, overrides: Vec<Override>) -> Entry {
        Entry {
            plugin,
            overrides,
            prepared: None,
            remarks: Vec::new(),
            own_remarks: Vec::new(),
            differences: Vec::new(),
            had_file: false,
            is_blank: false,
            is_emptied: false,
            active: false,
        }
    }

    /// Reads the plugin's file and applies the overrides from the environment.
    ///
    /// # Errors
    /// A setting is invalid. The message gives its line or variable.
    pub fn read(&self, deployment: &Deployment) -> Result<Reading, String> {
        let path = deployment.file_of(self.plugin.name());
        let text = file::text(&path)?;
        let prepare = |text: &str| self.plugin.prepare(text);
        let read = overlay::read(&path, &text, &self.overrides, prepare).map_err(|problem| {
            let first_line = format!("{}: line 1: ", path.display());
            match problem.strip_prefix(&first_line) {
                Some(why) if !deployment.has_file(self.plugin.name()) => {
                    format!(
                        "{} does not exist, and the plugin needs settings: {why}",
                        path.display()
                    )
                }
                _ => problem,
            }
        })?;
        let mut remarks = ignored_settings::remarks(&read.text, self.plugin.ignored_settings());
        let harmless_count = match controls_access(self.plugin.name()) {
            true => 0,
            false => remarks.len(),
        };
        let has_banner = text.lines().any(|line| line.starts_with("## rmqtt-"));
        let is_of_rmqtt = has_banner || !remarks.is_empty() || deployment.has_traces_of_rmqtt();
        remarks.extend(read.prepared.remarks());
        let render = |remark: String| read.lines.render(&remark);
        let mut remarks: Vec<_> = remarks.into_iter().map(render).collect();
        let differences = match deployment.is_compatibility_given || !is_of_rmqtt {
            true => Vec::new(),
            false => read.prepared.differences(),
        };
        let differences: Vec<_> = differences.into_iter().map(render).collect();
        remarks.extend(differences.iter().cloned());
        let mut lines = read.text.lines().map(str::trim);
        Ok(Reading {
            is_blank: lines.all(|line| line.is_empty() || line.starts_with('#')),
            prepared: read.prepared,
            remarks,
            harmless_count,
            differences,
            had_file: deployment.has_file(self.plugin.name()),
        })
    }

    /// As [`Self::read`], for a plugin that is to be active.
    ///
    /// # Errors
    /// A setting is invalid, or the file of the access rules has none, as after a failed copy.
    pub fn read_for_use(&self, deployment: &Deployment) -> Result<Reading, String> {
        let reading = self.read(deployment)?;
        self.check_rules(&reading, deployment)?;
        Ok(reading)
    }

    fn check_rules(&self, reading: &Reading, deployment: &Deployment) -> Result<(), String> {
        if self.plugin.name() != ACCESS_RULES || !reading.had_file {
            return Ok(());
        }
        let mut extensions = Extensions::default();
        reading.prepared.extend(&mut extensions);
        let decides_nothing = extensions.access.is_some_and(|access| {
            access.rules.is_empty() && access.unmatched == Unmatched::Allowed
        });
        if !reading.is_blank && !decides_nothing {
            return Ok(());
        }
        Err(format!(
            "{} has no rules. Write them or, to allow everything on purpose, write rules = [[\"allow\", \"all\"]]",
            deployment.file_of(ACCESS_RULES).display()
        ))
    }

    pub fn keep(&mut self, reading: Reading) {
        self.own_remarks = reading.prepared.remarks();
        self.prepared = Some(reading.prepared);
        self.remarks = reading.remarks;
        self.differences = reading.differences;
        self.had_file = reading.had_file;
        self.is_blank = reading.is_blank;
        self.is_emptied = false;
    }

    /// Reads the file for a reload. For an active plugin, `check` can refuse the new settings.
    ///
    /// # Errors
    /// The file is invalid or gone. Or it controls access and has become empty, as after a failed copy.
    pub fn read_again(
        &mut self,
        deployment: &Deployment,
        check: impl FnOnce(&Reading) -> Result<(), String>,
    ) -> Result<Reading, String> {
        self.check_file(deployment)?;
        let (reading, name) = (self.read(deployment)?, self.plugin.name());
        if self.active && controls_access(name) && reading.is_blank && !self.is_blank {
            self.is_emptied = true;
            let file = deployment.file_of(name);
            return Err(format!(
                "{}: the file has no settings, so the old ones stay in effect",
                file.display()
            ));
        }
        if self.active {
            self.check_rules(&reading, deployment)
                .inspect_err(|_| self.is_emptied = true)?;
            check(&reading)?;
        }
        Ok(reading)
    }

    /// Checks before a reload that the file still exists. Otherwise the plugin would lose its settings, which may be
    /// access rules.
    ///
    /// # Errors
    /// The file has disappeared.
    fn check_file(&self, deployment: &Deployment) -> Result<(), String> {
        let name = self.plugin.name();
        if !self.active || !self.had_file || deployment.has_file(name) {
            return Ok(());
        }
        let file = deployment.file_of(name);
        Err(format!(
            "{}: the file is gone; put it back, or unload the plugin",
            file.display()
        ))
    }

    /// Stores settings that were read while the node runs, and logs the same warnings as at startup.
    pub fn apply(&mut self, reading: Reading) {
        for remark in &reading.remarks[reading.harmless_count..] {
            tracing::warn!(plugin = self.plugin.name(), remark, "a plugin's file");
        }
        self.keep(reading);
    }

    /// Adds the plugin's extensions if it is active.
    pub fn extend(&self, extensions: &mut Extensions) {
        if let (true, Some(prepared)) = (self.active, &self.prepared) {
            prepared.extend(extensions);
            protection::report(self.plugin.name(), extensions);
        }
    }

    /// # Errors
    /// The node needs the plugin.
    pub fn check_unload(&self) -> Result<(), CommandError> {
        match self.plugin.needed_because() {
            None => Ok(()),
            Some(why) => Err(CommandError::Refused(format!(
                "{} cannot be unloaded: {why}",
                self.plugin.name()
            ))),
        }
    }

    pub fn notices(&self, deployment: &Deployment) -> Vec<PluginNotice> {
        let notice = |kind, message| PluginNotice {
            kind: kind as i32,
            plugin: self.plugin.name().to_owned(),
            message,
            fix: String::new(),
        };
        if !self.active {
            let name = self.plugin.name();
            let message = || {
                let file = deployment.file_of(name);
                format!("inactive, so its file {} has no effect", file.display())
            };
            let has_file = deployment.has_file(name);
            let unused = has_file.then(|| notice(PluginNoticeKind::InactiveWithFile, message()));
            return unused.into_iter().collect();
        }
        let differences = self.differences.iter().cloned();
        let trouble = self.prepared.as_ref().and_then(|p| p.trouble());
        differences
            .map(|difference| notice(PluginNoticeKind::DiffersFromRmqtt, difference))
            .chain(trouble.map(|trouble| notice(PluginNoticeKind::Trouble, trouble)))
            .collect()
    }

    /// The warnings of the last reading, updated by what the plugin has found since.
    fn current_remarks(&self) -> Vec<String> {
        let now = self.prepared.as_ref().map(|prepared| prepared.remarks());
        let (now, then) = (now.unwrap_or_default(), &self.own_remarks);
        let mut remarks = self.remarks.clone();
        remarks.retain(|remark| now.contains(remark) || !then.contains(remark));
        remarks.extend(now.into_iter().filter(|remark| !then.contains(remark)));
        remarks
    }

    pub fn row(&self) -> PluginRow {
        let attributes = self.prepared.as_ref().map(|prepared| prepared.attributes());
        let mut attributes = attributes.unwrap_or_else(|| serde_json::json!({}));
        let remarks = self.current_remarks();
        if !remarks.is_empty() {
            attributes["remarks"] = remarks.into();
        }
        // Such a plugin is not `immutable`, because it can be reloaded.
        if let Some(why) = self.plugin.needed_because() {
            attributes["cannot_be_unloaded"] = why.into();
        }
        if !self.overrides.is_empty() {
            let variables = self.overrides.iter().map(Override::variable);
            attributes["environment"] = variables.collect::<Vec<_>>().into();
        }
        PluginRow {
            name: self.plugin.name().to_owned(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            description: self.plugin.description().to_owned(),
            active: self.active,
            inited: self.prepared.is_some(),
            immutable: self.plugin.is_immutable(),
            attributes_json: attributes.to_string(),
        }
    }
}
