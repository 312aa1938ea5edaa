//! The names of the settings, and the parsers of their values.

use raftmq_connector_api::{Definition, Setting, tls};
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

const CONNECTION: [Setting; 13] = [
    setting("username", "the user; default: the one in the URL"),
    secret("password", "the password of the user"),
    secret("token", "a token"),
    secret("nkey", "the seed of an NKey, which begins with SU"),
    secret("jwt", "a user's JWT; needs its seed in nkey"),
    secret("credentials", "a .creds file, with JWT and seed"),
    setting(
        "tls",
        "required, or first for a handshake before INFO; default: as the server asks",
    ),
    tls::CA_FILE,
    tls::CERT_FILE,
    tls::KEY_FILE,
    setting(
        "domain",
        "the JetStream domain of the stream; default: the server's own",
    ),
    setting(
        "client_name",
        "the name that the server shows; default: raftmq-NAME",
    ),
    setting(
        "ping_interval_seconds",
        "the pause between pings on an idle connection; default: 10",
    ),
];

pub(crate) static OUTBOUND: LazyLock<Vec<Setting>> = LazyLock::new(|| {
    let own = [
        setting(
            "subject",
            "the subject, with placeholders; default: mqtt.${topic}",
        ),
        setting(
            "jetstream",
            "true (default); false awaits no acknowledgement; auto: true if there is a stream",
        ),
        setting(
            "order",
            "stream (default): of all messages; subject: of each subject, which is faster",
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
        raftmq_connector_api::RETRY_SETTING,
    ];
    [&own[..], &CONNECTION[..]].concat()
});

pub(crate) static INBOUND: LazyLock<Vec<Setting>> = LazyLock::new(|| {
    let own = [
        setting(
            "subject",
            "the subjects to read, with wildcards; default: all of the stream",
        ),
        setting(
            "stream",
            "the JetStream stream; default: the one that has the subject",
        ),
        setting(
            "consumer",
            "the durable pull consumer, created if it is missing; default: raftmq-NAME",
        ),
        setting("start", "for a new consumer: latest (default) or earliest"),
        setting(
            "jetstream",
            "false: a plain subscription, which can lose messages; default: true",
        ),
        setting(
            "queue_group",
            "the queue group of a plain subscription; default: none",
        ),
        setting(
            "mqtt_topic",
            "with ${path}, ${subject} and ${token.N}; default: nats/${path}",
        ),
        setting("qos", "0, 1 or 2; default: 1"),
        setting("retain", "true retains the messages; default: false"),
        setting(
            "expiry_seconds",
            "the Message Expiry Interval; default: none",
        ),
        setting("headers", "all, none or rmqtt; default: all"),
        setting("empty_payloads", "publish (default) or skip"),
    ];
    [&own[..], &CONNECTION[..]].concat()
});

/// The value of a setting, without surrounding spaces. An empty one counts as missing.
pub(crate) fn text<'d>(definition: &'d Definition, name: &str) -> Option<&'d str> {
    let value = definition.setting(name).map(str::trim);
    value.filter(|value| !value.is_empty())
}

/// The value of a setting that is a number.
pub(crate) fn number<T: FromStr>(definition: &Definition, name: &str) -> Result<Option<T>, String> {
    let wrong =
        |value| format!("{name} is {value:?}, which is not a whole number in the allowed range");
    let parsed = text(definition, name).map(|value| value.parse().map_err(|_| wrong(value)));
    parsed.transpose()
}

/// The default of the names that the server sees. It has only characters that a consumer's name can have.
pub(crate) fn own_name(definition: &Definition) -> String {
    let is_foreign = |letter: char| !letter.is_ascii_alphanumeric() && letter != '-';
    format!("raftmq-{}", definition.name.replace(is_foreign, "_"))
}
