//! Merges the configuration layers in order of precedence.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt;
use std::path::PathBuf;

use super::origin::{Origin, Problem, Problems};
use super::published::PublishedPorts;
use super::settings::{Config, Setting};
use super::suggest::hint;
use super::value::Input;
use super::{RmqttVariable, SETTINGS, check, credentials, environment, file, listener, rmqtt};

/// The environment variable that names the file when no flag does.
pub const FILE_VARIABLE: &str = "RAFTMQ_CONFIG";

/// A setting given on the command line. `Debug` leaves out the value, which may be a secret.
#[derive(Clone)]
pub struct FlagValue {
    /// The flag as typed, for error messages: `--mqtt-addr`.
    pub flag: String,
    /// The key of the setting; an unknown one is reported.
    pub key: String,
    /// The value as it was typed.
    pub value: String,
}

impl fmt::Debug for FlagValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.flag, self.key)
    }
}

/// The layers above the defaults. `Debug` leaves out the environment, which has secrets, and not only ours.
#[derive(Clone, Default)]
pub struct Sources {
    /// The TOML file that the command line names; without one, [`FILE_VARIABLE`] may name it.
    pub file: Option<PathBuf>,
    /// The environment of the process. Only `RAFTMQ_*`, `RMQTT_*`, `PUBLISHED_*_PORT` and `CREDENTIALS_DIRECTORY` are
    /// read.
    pub environment: Vec<(OsString, OsString)>,
    /// The settings of the command line.
    pub flags: Vec<FlagValue>,
}

impl fmt::Debug for Sources {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sources")
            .field("file", &self.file)
            .field("flags", &self.flags)
            .finish_non_exhaustive()
    }
}

/// A validated configuration, with the origin of each value.
#[derive(Clone, Debug)]
pub struct Loaded {
    /// The effective settings.
    pub config: Config,
    /// Variables of the environment with RMQTT's names.
    pub rmqtt_variables: Vec<RmqttVariable>,
    /// The configuration file, if one was read.
    pub file: Option<PathBuf>,
    origins: BTreeMap<String, Origin>,
    data_dir_of_file: Option<PathBuf>,
}

impl Loaded {
    /// A warning if the environment replaces the file's `node.data_dir`. The systemd unit and the image set that
    /// variable, so the operator may not know of it.
    pub fn data_dir_warning(&self) -> Option<String> {
        let used = &self.config.node.data_dir;
        let unused = self.data_dir_of_file.as_ref().filter(|dir| *dir != used)?;
        let is_typed = matches!(self.origin("node.data_dir"), Origin::Flag(_));
        (!is_typed).then(|| {
            format!(
                "node.data_dir = {unused:?} in the file has no effect: RAFTMQ_NODE_DATA_DIR overrides it, so the \
                 data are in {used:?}. To move them, stop the node, move the files, and change that variable (for \
                 systemd: in node.env, with ReadWritePaths= in the unit)"
            )
        })
    }

    /// The origin of this key's value.
    pub fn origin(&self, key: &str) -> Origin {
        self.origins.get(key).cloned().unwrap_or(Origin::Default)
    }

    /// Variables that are settings of plugins.
    pub(super) fn plugin_variables(&self) -> impl Iterator<Item = &RmqttVariable> {
        let all = self.rmqtt_variables.iter();
        all.filter(|variable| variable.is_for_a_plugin())
    }
}

/// Reads all layers and checks the result. Opens no port and makes no file.
///
/// # Errors
///
/// Every problem of every layer, and every contradiction among the values that could be read.
pub fn load(sources: &Sources) -> Result<Loaded, Problems> {
    Layers::of(sources).finish()
}

/// Reads all layers without checking for contradictions. For commands that query a node and do not run one.
///
/// # Errors
///
/// Every problem of every layer.
pub fn read(sources: &Sources) -> Result<Config, Problems> {
    let layers = Layers::of(sources);
    match Problems::of(layers.problems) {
        Some(problems) => Err(problems),
        None => Ok(layers.config),
    }
}

/// The layers read so far.
#[derive(Default)]
pub(super) struct Layers {
    pub config: Config,
    pub problems: Vec<Problem>,
    rmqtt_variables: Vec<RmqttVariable>,
    origins: BTreeMap<String, Origin>,
    /// Settings whose value could not be parsed. Contradiction checks skip them.
    unread: Vec<String>,
    file: Option<PathBuf>,
    data_dir_of_file: Option<PathBuf>,
}

impl Layers {
    fn of(sources: &Sources) -> Layers {
        let mut layers = Layers::default();
        if let Some(path) = file::path(sources) {
            file::read(&path, &mut layers);
            layers.file = Some(path);
        }
        if layers.given("node.data_dir") {
            layers.data_dir_of_file = Some(layers.config.node.data_dir.clone());
        }
        credentials::read(&sources.environment, &mut layers);
        environment::read(&sources.environment, &mut layers);
        layers.config.published = PublishedPorts::read(&sources.environment);
        layers.rmqtt_variables = rmqtt::variables(&sources.environment);
        layers.read_flags(&sources.flags);
        layers
    }

    /// Sets a value, overriding earlier layers.
    pub fn set(&mut self, setting: &'static Setting, input: &Input) {
        let read = (setting.slot)(&mut self.config).read(input, setting.range);
        self.note(setting.key.to_owned(), input, read);
    }

    /// Records the origin of a value, or its problems.
    pub fn note(&mut self, key: String, input: &Input, read: Result<(), Vec<Problem>>) {
        match read {
            Ok(()) => {
                self.origins.insert(key, input.at.clone());
            }
            Err(problems) => {
                self.problems
                    .extend(problems.into_iter().map(|problem| Problem {
                        message: format!("{key}: {}", problem.message),
                        ..problem
                    }));
                self.unread.push(key);
            }
        }
    }

    /// Whether a valid value was given for this key.
    pub fn given(&self, key: &str) -> bool {
        self.origins.contains_key(key)
    }

    /// Reports a contradiction between these settings, at the origin of the one given last. Reports nothing if one of
    /// them could not be parsed, because that error is the real problem.
    pub fn contradiction(&mut self, keys: &[&str], message: impl Into<String>) {
        if keys
            .iter()
            .any(|key| self.unread.iter().any(|unread| unread == key))
        {
            return;
        }
        let origins = keys.iter().filter_map(|key| self.origins.get(*key));
        let origin = origins.max().cloned().unwrap_or(Origin::Default);
        self.problems.push(Problem::new(origin, message));
    }

    fn read_flags(&mut self, flags: &[FlagValue]) {
        for (index, given) in flags.iter().enumerate() {
            let at = Origin::Flag(given.flag.clone());
            let input = Input::word(at, &given.value);
            let is_repeated = flags[..index]
                .iter()
                .any(|earlier| earlier.key == given.key);
            let of_listener = given
                .key
                .strip_prefix(listener::GROUP)
                .and_then(|rest| rest.strip_prefix('.'));
            if let (Some(key), false) = (of_listener, is_repeated) {
                listener::set(self, key, &input);
                continue;
            }
            let at = input.at.clone();
            if is_repeated {
                let message = format!("{} is given twice on the command line", given.key);
                self.problems.push(Problem::new(at, message));
                continue;
            }
            let Some(setting) = Setting::find(&given.key) else {
                let known = SETTINGS.iter().map(|setting| setting.key);
                let hint =
                    super::habits::advice(&given.key).unwrap_or_else(|| hint(&given.key, known));
                let message = format!("unknown setting {:?}{hint}", given.key);
                self.problems.push(Problem::new(at, message));
                continue;
            };
            self.set(setting, &input);
        }
    }

    fn finish(mut self) -> Result<Loaded, Problems> {
        check::complete(&mut self);
        check::contradictions(&mut self);
        match Problems::of(self.problems) {
            Some(problems) => Err(problems),
            None => Ok(Loaded {
                config: self.config,
                file: self.file,
                rmqtt_variables: self.rmqtt_variables,
                origins: self.origins,
                data_dir_of_file: self.data_dir_of_file,
            }),
        }
    }
}
