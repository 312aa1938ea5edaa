//! The environment layer: one variable per setting.

use std::ffi::{OsStr, OsString};

use raftmq_telemetry::platform;

use super::load::{FILE_VARIABLE, Layers};
use super::origin::{Origin, Problem};
use super::settings::Setting;
use super::suggest::nearly_equal;
use super::value::Input;
use super::{SETTINGS, listener};

const PREFIX: &str = "RAFTMQ_";
/// Prefix of listener variables. The listener's name and `_` follow.
const LISTENER_PREFIX: &str = "RAFTMQ_LISTENER_";

/// Variables that `raftmq ctl` reads: the node's URL, its token, and the CA file. They may also be set in a node's
/// environment.
pub const CTL_VARIABLES: [&str; 3] = ["RAFTMQ_URL", "RAFTMQ_TOKEN", "RAFTMQ_CA"];

/// The MQTT password of `raftmq verify`. It may also be set in a node's environment.
pub const PASSWORD_VARIABLE: &str = "RAFTMQ_VERIFY_PASSWORD";

/// Reads every variable that begins with `RAFTMQ_`, and settings in other letter cases (`raftmq_mqtt_addr`). An empty
/// variable counts as unset, because container tools pass unset variables as empty strings.
pub(super) fn read(environment: &[(OsString, OsString)], layers: &mut Layers) {
    let given = environment.iter().filter(|(_, value)| !value.is_empty());
    let named = given.map(|(name, value)| (name.to_string_lossy(), value));
    let (exact, others): (Vec<_>, Vec<_>) = named.partition(|(name, _)| name.starts_with(PREFIX));
    for (name, value) in others {
        let is_overruled = exact
            .iter()
            .any(|(exact, _)| exact.eq_ignore_ascii_case(&name));
        if let (Some(setting), false) = (setting_of(&name), is_overruled) {
            set(setting, &name, value, layers);
        }
    }
    for (name, value) in exact {
        let is_other = [FILE_VARIABLE, PASSWORD_VARIABLE, platform::VARIABLE].contains(&&*name)
            || CTL_VARIABLES.contains(&&*name);
        if !is_other && !is_service_link(&name, value) {
            read_variable(&name, value, layers);
        }
    }
}

fn setting_of(name: &str) -> Option<&'static Setting> {
    let mut settings = SETTINGS.iter();
    settings.find(|setting| setting.variable().eq_ignore_ascii_case(name))
}

fn read_variable(name: &str, value: &OsStr, layers: &mut Layers) {
    let at = Origin::Variable(name.to_owned());
    if let (Some(rest), Some(text)) = (name.strip_prefix(LISTENER_PREFIX), value.to_str()) {
        let key = listener::key_of_variable(rest);
        return match key.contains('.') {
            true => listener::set(layers, &key, &Input::word(at, text)),
            false => {
                let message = "a listener's variable is RAFTMQ_LISTENER_<NAME>_<SETTING>";
                layers.problems.push(Problem::new(at, message));
            }
        };
    }
    match setting_of(name) {
        Some(setting) => set(setting, name, value, layers),
        None => {
            // The part after `RAFTMQ_<GROUP>_`.
            let habit = name.splitn(3, '_').nth(2).and_then(super::habits::advice);
            let message = match habit {
                Some(advice) => format!("unknown variable{advice}"),
                None => format!("unknown variable; {}", advice(name)),
            };
            layers.problems.push(Problem::new(at, message));
        }
    }
}

/// The hint for an unknown variable: a similar known name, or the reason for the refusal.
fn advice(name: &str) -> String {
    let name = name.trim_prefix(PREFIX);
    let of_listener = name.split_once('_').and_then(|(group, rest)| {
        let is_meant = nearly_equal(group, [listener::GROUP]).is_some();
        is_meant.then(|| format!("{LISTENER_PREFIX}{rest}"))
    });
    let whole = |setting: &Setting| setting.key.replace('.', "_");
    let without_group = |setting: &Setting| setting.name().to_owned();
    let meant = of_listener
        .or_else(|| likely(name, whole))
        .or_else(|| likely(name, without_group));
    match meant {
        Some(meant) => format!("did you mean {meant:?}?"),
        None => "a variable that begins with RAFTMQ_ has to be a setting, RAFTMQ_<GROUP>_<NAME>: remove it, or give \
                 it another name"
            .to_owned(),
    }
}

/// The variable of the setting whose name is most similar to `name`.
fn likely(name: &str, called: fn(&Setting) -> String) -> Option<String> {
    let names: Vec<_> = SETTINGS.iter().map(called).collect();
    let meant = nearly_equal(name, names.iter().map(String::as_str))?;
    let place = names.iter().position(|known| known == meant)?;
    Some(SETTINGS[place].variable())
}

fn set(setting: &'static Setting, name: &str, value: &OsStr, layers: &mut Layers) {
    let at = Origin::Variable(name.to_owned());
    match value.to_str() {
        Some(text) => layers.set(setting, &Input::word(at, text)),
        None => {
            let message = format!("{}: the value is not UTF-8", setting.key);
            layers.problems.push(Problem::new(at, message));
        }
    }
}

/// Kubernetes injects variables such as `RAFTMQ_SERVICE_HOST` and `RAFTMQ_PORT_1883_TCP=tcp://...` into every container
/// in the namespace of a service named `raftmq...`. They are neither settings nor operator mistakes.
pub(super) fn is_service_link(name: &str, value: &OsStr) -> bool {
    let names_address = ["tcp://", "udp://", "sctp://"]
        .iter()
        .any(|scheme| value.to_string_lossy().starts_with(scheme));
    let names_port = name.split_once("_PORT_").is_some_and(|(_, rest)| {
        let protocol = rest.trim_start_matches(|c: char| c.is_ascii_digit());
        ["_TCP", "_UDP", "_SCTP"]
            .iter()
            .any(|known| protocol.starts_with(known))
    });
    name.ends_with("_SERVICE_HOST")
        || name.contains("_SERVICE_PORT")
        || names_port
        || (names_address && name.contains("_PORT"))
}
