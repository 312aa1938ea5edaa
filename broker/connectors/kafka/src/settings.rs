//! The names of the settings, and the parsers of their values.

use raftmq_connector_api::{Definition, Setting};
use raftmq_mqtt::text::{Keep, shortened};
use std::{str::FromStr, sync::LazyLock};

const fn setting(name: &'static str, help: &'static str) -> Setting {
    Setting {
        name,
        is_secret: false,
        help,
    }
}

const fn secret(name: &'static str, help: &'static str) -> Setting {
    Setting {
        name,
        is_secret: true,
        help,
    }
}

const CONNECTION: [Setting; 9] = [
    setting("client_id", "the client.id; default: raftmq-NAME"),
    setting(
        "sasl",
        "plain, scram-sha-256 or scram-sha-512; default: no login",
    ),
    setting("username", "the user of SASL; default: the one in the URL"),
    secret("password", "the password of SASL"),
    setting(
        "tls_ca_file",
        "the trusted certificates, as PEM; default: those of the system",
    ),
    setting("tls_cert_file", "the client's certificate chain, as PEM"),
    setting("tls_key_file", "the client's private key, as PEM"),
    secret(
        "tls_key_password",
        "the password of an encrypted PKCS#8 key",
    ),
    setting(
        "tls_verify",
        "false accepts any server certificate; default: true",
    ),
];

pub(crate) static OUTBOUND: LazyLock<Vec<Setting>> = LazyLock::new(|| {
    let own = [
        setting(
            "topic",
            "the Kafka topic, with placeholders; default: the URL's path, else the name",
        ),
        setting(
            "key",
            "the key, with placeholders; empty: none; default: ${topic}",
        ),
        setting(
            "partition",
            "one partition for all records; default: by murmur2 of the key",
        ),
        setting(
            "compression",
            "none, gzip, snappy, lz4 or zstd; default: lz4",
        ),
        setting(
            "create_topics",
            "true lets Kafka create a missing topic; default: false",
        ),
        setting(
            "tombstones",
            "true sends an empty payload as a record without a value; default: false",
        ),
        setting("headers", "all, id or rmqtt; default: all"),
        setting(
            "rmqtt_headers",
            "with headers=rmqtt, a list of from, publish and properties",
        ),
        setting(
            "skip_levels",
            "the number of levels to remove from the start of the MQTT topic",
        ),
        setting(
            "batch_bytes",
            "the limit of a record batch; at most max.message.bytes; default: 65536",
        ),
        setting(
            "max_record_bytes",
            "a larger record is a dead letter; default: Kafka decides",
        ),
        raftmq_connector_api::RETRY_SETTING,
    ];
    [&own[..], &CONNECTION[..]].concat()
});

pub(crate) static INBOUND: LazyLock<Vec<Setting>> = LazyLock::new(|| {
    let own = [
        setting(
            "topic",
            "the Kafka topics, with commas; default: the URL's path",
        ),
        setting(
            "mqtt_topic",
            "with ${topic}, ${key} and ${partition}; default: kafka/${topic}",
        ),
        setting(
            "group",
            "the consumer group that stores the offsets; default: raftmq-NAME",
        ),
        setting(
            "start",
            "without a stored offset: latest (default), earliest, N or -N",
        ),
        setting(
            "partitions",
            "one partition, or a range such as 0-3; default: all",
        ),
        setting("isolation", "read_committed (default) or read_uncommitted"),
        setting("qos", "0, 1 or 2; default: 1"),
        setting("retain", "true retains the messages; default: false"),
        setting(
            "expiry_seconds",
            "the Message Expiry Interval; default: none",
        ),
        setting("headers", "all, none or rmqtt; default: all"),
    ];
    [&own[..], &CONNECTION[..]].concat()
});

/// The value of a setting, without surrounding spaces. An empty one counts as missing.
pub(crate) fn text<'d>(definition: &'d Definition, name: &str) -> Option<&'d str> {
    definition
        .setting(name)
        .map(str::trim)
        .filter(|value| !value.is_empty())
}

/// The value of a setting that is a number.
pub(crate) fn number<T: FromStr>(definition: &Definition, name: &str) -> Result<Option<T>, String> {
    let parse = |value: &str| {
        value
            .parse()
            .map_err(|_| format!("{name}: {value:?} is not a whole number in the allowed range"))
    };
    text(definition, name).map(parse).transpose()
}

/// The value of a setting that is one of some words, in any case.
pub(crate) fn choice<T: Copy>(
    definition: &Definition,
    name: &str,
    choices: &[(&str, T)],
) -> Result<Option<T>, String> {
    let Some(value) = text(definition, name) else {
        return Ok(None);
    };
    let found = choices
        .iter()
        .find(|(word, _)| word.eq_ignore_ascii_case(value));
    found.map(|(_, choice)| Some(*choice)).ok_or_else(|| {
        let words: Vec<_> = choices.iter().map(|(word, _)| *word).collect();
        format!("{name}: {value:?} is none of {}", words.join(", "))
    })
}

pub(crate) fn flag(definition: &Definition, name: &str) -> Result<Option<bool>, String> {
    choice(definition, name, &[("true", true), ("false", false)])
}

/// The Kafka topic: the setting, or the path of the URL.
pub(crate) fn topic(definition: &Definition) -> Result<Option<&str>, String> {
    let rest = definition
        .url
        .trim()
        .split_once("://")
        .map_or("", |(_, rest)| rest);
    let path = rest
        .split_once('/')
        .map(|(_, path)| path)
        .filter(|path| !path.is_empty());
    match (text(definition, "topic"), path) {
        (Some(_), Some(_)) => {
            Err("the URL and the setting topic both name a topic: remove one".into())
        }
        (setting, path) => Ok(setting.or(path)),
    }
}

/// Whether Kafka allows the character in the name of a topic.
pub(crate) fn fits_topic(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '.' | '_' | '-')
}

pub(crate) fn check_topic(name: &str) -> Result<(), String> {
    if (1..=249).contains(&name.len())
        && name.chars().all(fits_topic)
        && name != "."
        && name != ".."
    {
        return Ok(());
    }
    let start = shortened(name, Keep::Chars(260), "");
    Err(format!(
        "{start:?} is not a Kafka topic: it must have 1 to 249 ASCII letters, digits, '.', '_' or '-'"
    ))
}
