//! The command line of `fleet`.

use std::net::{SocketAddr, ToSocketAddrs};
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use super::client::Dialer;
use super::publish::Messages;
use super::storm::Storm;
use super::tls::KeyExchange;
use super::visits::{Errand, Visits};
use crate::arguments::{Arguments, Flag, HELP, flag};

/// The usage text of `fleet`.
pub const USAGE: &str = "\
Generates the load of a fleet of devices, and prints the figures as one line of JSON

Usage: fleet COMMAND ARGUMENTS [OPTIONS]

  files FOLDER N                 Write certificates, keys and a password file for N devices
  create BROKERS N               N devices connect, subscribe to fleet/<number>/cmd and fleet/all, and leave
  import APIS N                  Create the same sessions through the HTTP API of RaftMQ, which is faster
  collect BROKERS N EACH         N devices return to their sessions, and each takes EACH messages
  publish BROKERS TOPIC N BYTES  Publish N messages. A % in TOPIC becomes the number of the message
  storm BROKERS N                N devices connect at once, or as --window or --rate allow, and stay connected
  probe BROKERS SECONDS          Time the QoS 1 round trips of a client on each broker. SIGTERM ends it early

BROKERS and APIS are lists of HOST:PORT with commas. TLS is version 1.3, and checks no certificate.

The exit status is 1 if a broker refused or lost something, and 2 for wrong arguments.
";

/// The options of `fleet`.
pub const FLAGS: &[Flag] = &[
    flag("tls", "", "Use TLS, always with a full handshake"),
    flag(
        "key-exchange",
        "NAME",
        "Use TLS with X25519, P-256, P-384 or X25519MLKEM768 [default: X25519]",
    ),
    flag(
        "logins",
        "",
        "Each device sends its user name and password, as `files` writes them",
    ),
    flag("first", "N", "The number of the first device [default: 0]"),
    flag(
        "window",
        "N",
        "Devices or messages under way at once [default: 128 devices, 500 messages, storm: all]",
    ),
    flag(
        "nice",
        "N",
        "Lower the priority of this process by N [default: 0]",
    ),
    flag(
        "expire-at",
        "MS",
        "import: all sessions expire at this Unix time in milliseconds",
    ),
    flag("qos", "N", "publish, import: 0 or 1 [default: 1]"),
    flag("retain", "", "publish: the messages are retained"),
    flag(
        "echo",
        "",
        "publish: the publisher has a persistent session, and receives its messages",
    ),
    flag(
        "clean",
        "",
        "storm: the sessions end with their connections",
    ),
    flag("rate", "N", "storm: devices that arrive in a second"),
    flag(
        "give-up",
        "SECONDS",
        "storm: a device ends an attempt after this time, and tries again [default: 5]",
    ),
    flag(
        "limit",
        "SECONDS",
        "storm: all devices stop trying after this time [default: 120]",
    ),
    flag(
        "hold",
        "SECONDS",
        "storm: keep the connections open after the figures are printed [default: 0]",
    ),
    HELP,
];

const COUNT_MAX: u64 = 1_000_000_000;
const SECONDS_MAX: f64 = 1e6;
/// Nearly the largest packet of MQTT.
const PAYLOAD_BYTES_MAX: u64 = 250_000_000;
/// Room for the number that replaces a `%`.
const TOPIC_BYTES_MAX: usize = 1_000;

/// The work of one run.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Command {
    Files(PathBuf, Range<u64>),
    /// With the QoS of the subscriptions, and the Unix time in milliseconds at which the sessions expire.
    Import(Range<u64>, u8, Option<u64>),
    Visit(Visits),
    Publish(Messages),
    Storm(Storm),
    Probe(Duration),
}

/// The arguments of `fleet`.
#[derive(Debug, Clone)]
pub struct Options {
    pub(super) command: Command,
    pub(super) dialer: Dialer,
    /// By how much the process lowers its priority.
    pub nice: i32,
}

impl Options {
    /// Reads the arguments.
    ///
    /// # Errors
    /// When an argument is missing or invalid.
    pub fn read(arguments: &Arguments) -> Result<Self, String> {
        let words: Vec<_> = arguments.words().iter().map(String::as_str).collect();
        let command = command(&words, arguments)?;
        let key_exchange = match arguments.text("key-exchange") {
            Some(name) => Some(KeyExchange::named(name)?),
            None => arguments.has("tls").then(KeyExchange::default),
        };
        let tls = key_exchange.map(KeyExchange::config).transpose();
        let has_devices = matches!(command, Command::Visit(_) | Command::Storm(_));
        let dialer = Dialer {
            brokers: match command {
                Command::Files(..) => Vec::new(),
                _ => words[1].split(',').map(address).collect::<Result<_, _>>()?,
            },
            tls: tls.map_err(|error| error.to_string())?,
            has_logins: has_devices && arguments.has("logins"),
            is_persistent: !(matches!(command, Command::Storm(_)) && arguments.has("clean")),
        };
        Ok(Self {
            command,
            dialer,
            nice: arguments.number("nice", 0..=39)?.unwrap_or(0),
        })
    }
}

fn command(words: &[&str], arguments: &Arguments) -> Result<Command, String> {
    let first = arguments.number("first", 0..=COUNT_MAX)?.unwrap_or(0);
    let devices = |count| Ok::<_, String>(first..first + number(count, COUNT_MAX)?);
    let window = arguments.number("window", 1..=usize::from(u16::MAX))?;
    let seconds = |name, default| {
        let seconds = arguments.number(name, 0.0..=SECONDS_MAX)?;
        Ok::<_, String>(Duration::from_secs_f64(seconds.unwrap_or(default)))
    };
    let qos = arguments.number("qos", 0..=1_u8)?.unwrap_or(1);
    let visits = |devices, errand| {
        Command::Visit(Visits {
            devices,
            errand,
            window: window.unwrap_or(128),
        })
    };
    Ok(match *words {
        ["files", folder, count] => Command::Files(folder.into(), devices(count)?),
        ["create", _, count] => visits(devices(count)?, Errand::Subscribe),
        ["import", _, count] => Command::Import(
            devices(count)?,
            qos,
            arguments.number("expire-at", 0..=u64::MAX)?,
        ),
        ["collect", _, count, each] => {
            visits(devices(count)?, Errand::Collect(number(each, COUNT_MAX)?))
        }
        ["publish", _, topic, ..] if topic.len() > TOPIC_BYTES_MAX => {
            return Err(format!("the topic has more than {TOPIC_BYTES_MAX} bytes"));
        }
        ["publish", ..] if qos == 0 && arguments.has("echo") => {
            return Err("--echo needs QoS 1".into());
        }
        ["publish", _, topic, count, bytes] => Command::Publish(Messages {
            topic: topic.into(),
            count: number(count, COUNT_MAX)?,
            payload_bytes: number(bytes, PAYLOAD_BYTES_MAX)? as usize,
            qos,
            is_retained: arguments.has("retain"),
            is_echoed: arguments.has("echo"),
            window: window.unwrap_or(500),
        }),
        ["storm", _, count] => {
            let rate = arguments.number("rate", 0.1..=1e9_f64)?;
            Command::Storm(Storm {
                devices: devices(count)?,
                window: window.unwrap_or(tokio::sync::Semaphore::MAX_PERMITS),
                interval: Duration::from_secs_f64(rate.map_or(0.0, f64::recip)),
                patience: seconds("give-up", 5.0)?,
                limit: seconds("limit", 120.0)?,
                hold: seconds("hold", 0.0)?,
            })
        }
        ["probe", _, seconds] => Command::Probe(Duration::from_secs(number(seconds, COUNT_MAX)?)),
        _ => {
            return Err(format!(
                "{:?}: expected a command with its arguments",
                words.join(" ")
            ));
        }
    })
}

fn number(word: &str, most: u64) -> Result<u64, String> {
    let number = word.parse().ok().filter(|&number| number <= most);
    number.ok_or_else(|| format!("{word:?}: expected a number from 0 to {most}"))
}

fn address(word: &str) -> Result<SocketAddr, String> {
    let found = word.to_socket_addrs().ok().and_then(|mut all| all.next());
    found.ok_or_else(|| format!("{word:?}: expected HOST:PORT"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Result<Options, String> {
        let words = line.split_whitespace().map(str::to_owned);
        Options::read(&Arguments::parse(words, FLAGS)?)
    }

    #[test]
    fn a_key_exchange_is_the_only_one_offered() {
        let offered = |options: &str| {
            let options = read(&format!("storm 127.0.0.1:1 1 {options}")).expect("valid");
            let groups = options.dialer.tls?.crypto_provider().kx_groups.clone();
            Some(groups.iter().map(|group| group.name()).collect::<Vec<_>>())
        };
        assert_eq!(offered(""), None);
        assert_eq!(offered("--tls"), Some(vec![rustls::NamedGroup::X25519]));
        assert_eq!(
            offered("--key-exchange p-384"),
            Some(vec![rustls::NamedGroup::secp384r1])
        );
    }

    #[test]
    fn wrong_arguments_are_refused() {
        let refused = |line| read(line).expect_err(line);
        assert_eq!(
            refused("storm"),
            r#""storm": expected a command with its arguments"#
        );
        assert_eq!(
            refused("storm 127.0.0.1 5"),
            r#""127.0.0.1": expected HOST:PORT"#
        );
        assert!(refused("create 127.0.0.1:1 many").starts_with(r#""many": expected a number"#));
        assert!(refused("storm 127.0.0.1:1 5 --key-exchange rsa").contains("X25519, P-256, P-384"));
    }
}
