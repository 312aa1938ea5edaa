//! Persists operators' load and unload commands across restarts.
//!
//! A command is stored with the plugin's configured state at that time. If the configured state changes later, the
//! configuration wins and the command is deleted. A command that agrees with the configuration is not stored, except the
//! unload of a plugin that controls access: it says that the node is meant to do without.
//!
//! The table has the commands, too. The file serves the time before a node knows the table, and a cluster of protocol 18.

use super::protection::controls_access;
use crate::passwords::replace_file;
use raftmq_proto::v1::{PluginConfigured, PluginLoad, ReportPluginLoads};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::{Path, PathBuf},
};

/// File name in the data directory.
pub const FILE: &str = "plugin-commands.json";
const FORMAT_VERSION: u32 = 1;

/// Whether a plugin is loaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Activity {
    Active,
    Inactive,
}

impl Activity {
    pub fn is_active(self) -> bool {
        self == Activity::Active
    }

    /// The word used in messages.
    pub fn word(self) -> &'static str {
        match self {
            Activity::Active => "active",
            Activity::Inactive => "inactive",
        }
    }
}

/// The configured state of a plugin.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Configured {
    Inactive,
    /// Active because its file exists.
    ByFile,
    /// Active because `plugins.default_startups` lists it.
    ByName,
}

impl Configured {
    pub fn activity(self) -> Activity {
        match self {
            Configured::Inactive => Activity::Inactive,
            Configured::ByFile | Configured::ByName => Activity::Active,
        }
    }
}

/// A stored command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Kept {
    /// The state that the operator requested.
    pub wanted: Activity,
    /// The configured state at the time of the command.
    pub configured: Configured,
}

impl Kept {
    /// Whether the configured state has changed since the command. Newly listing a plugin that was active through its
    /// file counts as a change, because it is an explicit request.
    pub fn is_overruled(self, now: Configured) -> bool {
        let is_newly_named = (self.configured, now) == (Configured::ByFile, Configured::ByName);
        self.configured.activity() != now.activity() || is_newly_named
    }

    /// Reads the form of the table.
    pub fn from_stored(load: &PluginLoad) -> Kept {
        Kept {
            wanted: if load.is_loaded {
                Activity::Active
            } else {
                Activity::Inactive
            },
            configured: match load.configured() {
                PluginConfigured::Unspecified => Configured::Inactive,
                PluginConfigured::ByFile => Configured::ByFile,
                PluginConfigured::ByName => Configured::ByName,
            },
        }
    }

    fn stored(self, plugin: &str) -> PluginLoad {
        let configured = match self.configured {
            Configured::Inactive => PluginConfigured::Unspecified,
            Configured::ByFile => PluginConfigured::ByFile,
            Configured::ByName => PluginConfigured::ByName,
        };
        PluginLoad {
            plugin: plugin.to_owned(),
            is_loaded: self.wanted.is_active(),
            configured: configured.into(),
        }
    }
}

#[derive(Serialize, Deserialize)]
struct Format {
    format_version: u32,
    plugins: BTreeMap<String, Kept>,
    /// Without this field, the table has none of the commands.
    unreported: Option<BTreeSet<String>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Content {
    plugins: BTreeMap<String, Kept>,
    /// The plugins whose last change the table does not have.
    unreported: BTreeSet<String>,
}

/// The stored commands of a node.
#[derive(Debug)]
pub(crate) struct Commands {
    path: PathBuf,
    content: Content,
}

impl Commands {
    /// Reads the commands. A missing file counts as empty.
    ///
    /// # Errors
    /// The file is unreadable or invalid, so it is unknown which plugins should protect this node.
    pub fn read(data_dir: &Path) -> Result<Commands, String> {
        let path = data_dir.join(FILE);
        let damaged = |why: String| {
            format!(
                "{}: {why}. The file says which plugins were loaded and unloaded over the HTTP API: restore it, or \
                 delete it and compare raftmq ctl plugins after the start",
                path.display()
            )
        };
        let content = match fs::read(&path) {
            Ok(text) => content(&text).map_err(damaged)?,
            Err(error) if is_absent(&error) => Content::default(),
            Err(error) => return Err(format!("{}: cannot be read: {error}", path.display())),
        };
        Ok(Commands { path, content })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The last command for a plugin.
    pub fn about(&self, plugin: &str) -> Option<Kept> {
        self.content.plugins.get(plugin).copied()
    }

    /// Names of all plugins with a command.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.content.plugins.keys().map(String::as_str)
    }

    /// Stores a command. It is on disk when this returns.
    ///
    /// # Errors
    /// The write failed. The old commands remain.
    pub fn keep(&mut self, plugin: &str, kept: Kept) -> io::Result<()> {
        let mut content = self.content.clone();
        let is_waiver = controls_access(plugin) && !kept.wanted.is_active();
        if kept.wanted == kept.configured.activity() && !is_waiver {
            content.plugins.remove(plugin);
        } else {
            content.plugins.insert(plugin.to_owned(), kept);
        }
        content.unreported.insert(plugin.to_owned());
        self.replace(content)
    }

    /// Deletes the commands for these plugins, here and with the next report in the table.
    ///
    /// # Errors
    /// As [`Self::keep`].
    pub fn forget(&mut self, forgotten: &[&str]) -> io::Result<()> {
        let mut content = self.content.clone();
        for plugin in forgotten {
            content.plugins.remove(*plugin);
            content.unreported.insert((*plugin).to_owned());
        }
        self.replace(content)
    }

    /// Whether the table lacks the last change for a plugin.
    pub fn is_unreported(&self, plugin: &str) -> bool {
        self.content.unreported.contains(plugin)
    }

    /// For a table that knows nothing of this node's commands.
    pub fn count_all_as_unreported(&mut self) {
        let Content {
            plugins,
            unreported,
        } = &mut self.content;
        unreported.extend(plugins.keys().cloned());
    }

    /// The changes that the table lacks, if there are any.
    pub fn due_report(&self) -> Option<ReportPluginLoads> {
        let mut report = ReportPluginLoads::default();
        for plugin in &self.content.unreported {
            match self.about(plugin) {
                Some(kept) => report.changed.push(kept.stored(plugin)),
                None => report.forgotten.push(plugin.clone()),
            }
        }
        (!self.content.unreported.is_empty()).then_some(report)
    }

    /// Records that the table has the [`due_report`](Self::due_report). If the write fails, the next start repeats it.
    pub fn mark_reported(&mut self) {
        self.content.unreported.clear();
        if let Err(error) = self.write(&self.content) {
            tracing::warn!(%error, path = ?self.path, "cannot record that the cluster has the plugins' commands");
        }
    }

    fn replace(&mut self, content: Content) -> io::Result<()> {
        if content != self.content {
            self.write(&content)?;
            self.content = content;
        }
        Ok(())
    }

    fn write(&self, content: &Content) -> io::Result<()> {
        let format = Format {
            format_version: FORMAT_VERSION,
            plugins: content.plugins.clone(),
            unreported: Some(content.unreported.clone()),
        };
        let text = serde_json::to_string_pretty(&format).map_err(io::Error::other)?;
        replace_file(&self.path, &(text + "\n"))
    }
}

/// The store deals with a data directory that is missing or is not a directory.
fn is_absent(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::NotFound | io::ErrorKind::NotADirectory
    )
}

fn content(text: &[u8]) -> Result<Content, String> {
    #[derive(Deserialize)]
    struct Version {
        format_version: u32,
    }
    let damaged = |error: serde_json::Error| format!("is damaged ({error})");
    let Version { format_version } = serde_json::from_slice(text).map_err(damaged)?;
    if format_version != FORMAT_VERSION {
        return Err(format!(
            "has format version {format_version}, this program knows version {FORMAT_VERSION}"
        ));
    }
    let format: Format = serde_json::from_slice(text).map_err(damaged)?;
    let all = || format.plugins.keys().cloned().collect();
    Ok(Content {
        unreported: format.unreported.unwrap_or_else(all),
        plugins: format.plugins,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use Activity::{Active, Inactive};

    const LOADED: Kept = Kept {
        wanted: Active,
        configured: Configured::Inactive,
    };

    #[test]
    fn commands_are_on_disk_when_they_differ_from_the_configuration() {
        let dir = tempfile::tempdir().expect("a folder");
        let mut commands = Commands::read(dir.path()).expect("none yet");
        commands.keep("a", LOADED).expect("kept");
        let unloaded = Kept {
            wanted: Inactive,
            configured: Configured::ByFile,
        };
        commands.keep("b", unloaded).expect("kept");
        let again = Commands::read(dir.path()).expect("a good file");
        assert_eq!(again.about("a"), Some(LOADED));
        assert_eq!(again.about("b"), Some(unloaded));
        let as_configured = Kept {
            wanted: Inactive,
            configured: Configured::Inactive,
        };
        commands.keep("a", as_configured).expect("kept");
        commands.forget(&["b", "c"]).expect("forgotten");
        let again = Commands::read(dir.path()).expect("a good file");
        assert_eq!(again.names().count(), 0);
    }

    #[test]
    fn a_command_applies_until_the_configuration_changes() {
        use Configured::{ByFile, ByName, Inactive};
        for (then, now, overruled) in [
            (Inactive, Inactive, false),
            (Inactive, ByName, true),
            (ByFile, ByFile, false),
            (ByFile, ByName, true),
            (ByName, ByFile, false),
            (ByName, Inactive, true),
        ] {
            let kept = Kept {
                wanted: Active,
                configured: then,
            };
            assert_eq!(kept.is_overruled(now), overruled, "{then:?} {now:?}");
        }
    }

    #[test]
    fn a_file_that_cannot_be_used_is_refused_with_its_name_and_a_remedy() {
        let dir = tempfile::tempdir().expect("a folder");
        let path = dir.path().join(FILE);
        for (text, why) in [
            ("", "is damaged"),
            (
                "{\"format_version\": 1, \"plugins\": {\"a\": 1}}",
                "is damaged",
            ),
            (
                "{\"format_version\": 2, \"plugins\": 5}",
                "format version 2",
            ),
        ] {
            fs::write(&path, text).expect("a file");
            let wrong = Commands::read(dir.path()).expect_err(text);
            assert!(wrong.contains(why), "{wrong}");
            assert!(wrong.contains(FILE) && wrong.contains("delete"), "{wrong}");
        }
        fs::remove_file(&path).expect("gone");
        fs::create_dir(&path).expect("a folder in its place");
        assert!(Commands::read(dir.path()).is_err());
    }

    #[test]
    fn a_command_that_cannot_be_written_changes_nothing() {
        let dir = tempfile::tempdir().expect("a folder");
        let mut commands = Commands::read(&dir.path().join("absent")).expect("none yet");
        assert!(commands.keep("a", LOADED).is_err());
        assert_eq!(commands.about("a"), None);
    }
}
