//! Reads the main file and its included directories, and assigns each line to the broker, a listener, a plugin
//! or a bridge.

use super::{
    directives::{Kind, Owner},
    syntax::{self, Line},
};
use crate::convert::{
    report::{Place, Report},
    source,
};
use std::path::{Path, PathBuf};

/// Directives that only mosquitto 2.1 has, and that files with dynamic security are likely to have.
const SINCE_2_1: [&str; 4] = [
    "global_plugin",
    "plugin_load",
    "listener_allow_anonymous",
    "listener_auto_id_prefix",
];
/// Directives that open no default listener, so they need a listener before them.
const OF_OPEN_LISTENERS: [&str; 5] = [
    "accept_protocol_versions",
    "enable_proxy_protocol",
    "listener_allow_anonymous",
    "listener_auto_id_prefix",
    "plugin_use",
];

/// The lines of one listener, plugin or bridge, or the general ones. The last value of a directive counts.
#[derive(Default)]
pub(super) struct Scope {
    pub lines: Vec<Line>,
    /// The plugins that apply here, as indexes of [`Scopes::plugins`].
    pub plugins: Vec<usize>,
}

impl Scope {
    pub fn all(&self, name: &'static str) -> impl DoubleEndedIterator<Item = &Line> {
        self.lines
            .iter()
            .filter(move |line| line.directive.name == name)
    }

    pub fn get(&self, name: &'static str) -> Option<&Line> {
        self.all(name).next_back()
    }

    pub fn has(&self, name: &'static str) -> bool {
        self.get(name).is_some()
    }

    pub fn text(&self, name: &'static str) -> Option<&str> {
        self.get(name).map(|line| line.value.as_str())
    }

    pub fn flag(&self, name: &'static str) -> Option<bool> {
        self.text(name).map(|value| value == "true")
    }

    /// The line of a flag that is true.
    pub fn on(&self, name: &'static str) -> Option<&Line> {
        self.get(name).filter(|line| line.value == "true")
    }

    pub fn number(&self, name: &'static str) -> Option<u64> {
        self.text(name)?.parse().ok()
    }

    /// A number for which 0 means "no limit".
    pub fn limit(&self, name: &'static str) -> Option<u64> {
        self.number(name).filter(|number| *number > 0)
    }

    fn add(&mut self, line: Line, report: &mut Report) {
        let name = line.directive.name;
        let is_single = line.directive.kind == Kind::File && !name.contains("plugin");
        if is_single
            && let Some(first) = self.get(name)
            && first.value != line.value
        {
            line.stop(
                report,
                &format!(
                    "{} names another one, which mosquitto refuses, too",
                    first.place
                ),
            );
        }
        self.lines.push(line);
    }
}

/// A whole configuration.
#[derive(Default)]
pub(super) struct Scopes {
    pub general: Scope,
    /// The listener of `port` and of the lines before the first `listener`.
    pub default_listener: Scope,
    pub listeners: Vec<Scope>,
    /// Each begins with the line that loads it, followed by its options.
    pub plugins: Vec<Scope>,
    pub bridges: Vec<Scope>,
}

impl Scopes {
    pub fn read(main: &Path, text: &str, report: &mut Report) -> Scopes {
        let mut scopes = Scopes::default();
        scopes.read_file(main, main, text, report);
        if let Some(line) = scopes.general.get("per_listener_settings") {
            let has_security = |scope: &Scope| {
                scope
                    .lines
                    .iter()
                    .any(|line| line.directive.owner == Owner::Security)
            };
            let is_late = match scopes.is_per_listener() {
                true => has_security(&scopes.general),
                false => {
                    has_security(&scopes.default_listener)
                        || scopes.listeners.iter().any(has_security)
                }
            };
            if is_late {
                line.stop(
                    report,
                    "mosquitto needs it before all settings of access. With --force, the earlier ones are left out",
                );
            }
        }
        scopes
    }

    pub fn is_per_listener(&self) -> bool {
        self.general.on("per_listener_settings").is_some()
    }

    /// Whether a directive shows that the files are those of mosquitto 2.1.
    pub fn needs_2_1(&self) -> bool {
        let mut scopes = self.listeners.iter().chain([&self.general]);
        scopes.any(|scope| SINCE_2_1.into_iter().any(|name| scope.has(name)))
    }

    /// Without any address or port, mosquitto serves only its own machine, and admits anonymous clients.
    pub fn is_local_only(&self) -> bool {
        let default = &self.default_listener;
        self.listeners.is_empty() && !default.has("port") && !default.has("bind_address")
    }

    /// The lines that decide on access to this listener.
    pub fn security_of<'s>(&'s self, listener: &'s Scope) -> &'s Scope {
        match self.is_per_listener() {
            true => listener,
            false => &self.general,
        }
    }

    fn read_file(&mut self, main: &Path, file: &Path, text: &str, report: &mut Report) {
        // As in mosquitto, a listener, plugin or bridge does not continue in another file.
        let (mut listener, mut plugin, mut bridge) = (None, None, None);
        for (number, text) in syntax::lines(text) {
            let Some(line) = Line::read(text, Place::line(file, number), report) else {
                continue;
            };
            let name = line.directive.name;
            match name {
                "include_dir" => {
                    match file == main {
                        true => self.include(main, &line, report),
                        false => {
                            line.look(report, "it counts only in the main file, as in mosquitto")
                        }
                    }
                    continue;
                }
                "mount_point" if self.listeners.is_empty() => line.stop(
                    report,
                    "it belongs behind a listener line. mosquitto refuses it here, too",
                ),
                _ if OF_OPEN_LISTENERS.contains(&name)
                    && listener.is_none()
                    && (name == "plugin_use" || !self.default_listener.has("port")) =>
                {
                    line.stop(
                        report,
                        "it belongs behind a listener line. mosquitto refuses it here, too",
                    );
                    continue;
                }
                "plugin" | "global_plugin" | "plugin_load" | "plugin_use" => {
                    plugin = Some(self.plugin_of(&line, report))
                }
                "listener" => listener = Some(begin(&mut self.listeners)),
                "connection" => bridge = Some(begin(&mut self.bridges)),
                _ => {}
            }
            let is_per_listener = self.is_per_listener();
            let scope = match (line.directive.owner, listener, bridge) {
                (Owner::General, ..) => &mut self.general,
                (Owner::Plugin, ..) => match plugin {
                    Some(at) => &mut self.plugins[at],
                    None => {
                        line.stop(
                            report,
                            "there is no plugin line before it, which mosquitto refuses, too",
                        );
                        continue;
                    }
                },
                (Owner::Security, ..) if !is_per_listener => &mut self.general,
                (Owner::Security | Owner::Listener, Some(at), _) => &mut self.listeners[at],
                (Owner::Security | Owner::Listener | Owner::DefaultListener, ..) => {
                    &mut self.default_listener
                }
                (Owner::Bridge, _, Some(at)) => &mut self.bridges[at],
                (Owner::Bridge, _, None) => {
                    line.stop(
                        report,
                        "it belongs to a bridge, behind a connection line. mosquitto refuses it here, too",
                    );
                    continue;
                }
            };
            if matches!(name, "plugin" | "global_plugin" | "plugin_use") {
                scope.plugins.extend(plugin);
            }
            scope.add(line, report);
        }
    }

    /// The index of the plugin that the line loads or uses. A name that no line has loaded becomes an unknown plugin.
    fn plugin_of(&mut self, line: &Line, report: &mut Report) -> usize {
        let (name, _) = syntax::first_word(&line.value);
        let loaded = self.plugins.iter().position(|plugin| {
            let words = plugin.text("plugin_load");
            words.is_some_and(|words| syntax::first_word(words).0 == name)
        });
        match (line.directive.name, loaded) {
            ("plugin_use", Some(at)) => return at,
            ("plugin_use", None) => line.stop(
                report,
                "no plugin_load before it has this name, which mosquitto refuses, too",
            ),
            ("plugin_load", Some(_)) => line.stop(
                report,
                "another plugin has this name, which mosquitto refuses, too",
            ),
            _ => {}
        }
        let at = begin(&mut self.plugins);
        self.plugins[at].lines.push(line.clone());
        at
    }

    fn include(&mut self, main: &Path, line: &Line, report: &mut Report) {
        let Some(folder) = line.locate(main, report) else {
            return;
        };
        let mut files: Vec<PathBuf> = report
            .or_stop(&line.place, source::entries(&folder))
            .unwrap_or_default();
        files.retain(|file| file.extension().is_some_and(|end| end == "conf") && !file.is_dir());
        // Alphabetical, with the upper case of each letter before its lower case.
        files.sort_by_cached_key(|file| {
            let bytes = file.as_os_str().as_encoded_bytes().iter();
            bytes
                .map(|byte| (byte.to_ascii_uppercase(), *byte))
                .collect::<Vec<_>>()
        });
        for file in files {
            if file.canonicalize().ok() == main.canonicalize().ok() {
                line.stop(
                    report,
                    "the directory contains the main file, which mosquitto does not allow",
                );
            } else if let Some(text) = report.or_stop(&line.place, source::text(&file)) {
                source::name_if_outside(main, &file, &line.place, report);
                self.read_file(main, &file, &text, report);
            }
        }
    }
}

/// Adds a scope, and returns its index.
fn begin(scopes: &mut Vec<Scope>) -> usize {
    scopes.push(Scope::default());
    scopes.len() - 1
}
