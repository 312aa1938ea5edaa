//! Settings that RMQTT has for each listener, and RaftMQ for the node. The node gets the most generous value, so that
//! the clients of every listener keep working.

use super::keys::Keys;
use crate::convert::document::{Section, Value};

const NO_LIMIT: u64 = u64::MAX;

/// The form of a value. Each is read as a number, of which the larger is the more generous.
#[derive(Clone, Copy)]
enum Form {
    Flag,
    Seconds,
    /// 0 means no limit.
    SecondsLimit,
    /// 0 means no limit.
    CountLimit,
    /// A factor of the keep alive, in thousandths. RMQTT waits for twice the product.
    Backoff,
}

/// RMQTT's name, the name under `[mqtt]`, the form, and RMQTT's default. Only older versions have the last two, so
/// a listener without them has no say.
const SETTINGS: [(&str, &str, Form, Option<u64>); 9] = [
    (
        "handshake_timeout",
        "connect_timeout",
        Form::Seconds,
        Some(15),
    ),
    (
        "session_expiry_interval",
        "session_expiry_default",
        Form::Seconds,
        Some(7_200),
    ),
    (
        "max_session_expiry_interval",
        "max_session_expiry",
        Form::SecondsLimit,
        Some(NO_LIMIT),
    ),
    (
        "keepalive_backoff",
        "keep_alive_multiplier",
        Form::Backoff,
        Some(750),
    ),
    (
        "max_subscriptions",
        "max_subscriptions",
        Form::CountLimit,
        Some(NO_LIMIT),
    ),
    (
        "limit_subscription",
        "limited_subscriptions",
        Form::Flag,
        Some(0),
    ),
    ("delayed_publish", "delayed_publish", Form::Flag, Some(0)),
    ("retain_available", "retain_available", Form::Flag, None),
    (
        "shared_subscription",
        "shared_subscription_available",
        Form::Flag,
        None,
    ),
];

impl Form {
    fn read(self, key: &str, keys: &mut Keys<'_>) -> Option<u64> {
        let limit = |number| if number == 0 { NO_LIMIT } else { number };
        match self {
            Form::Flag => keys.flag(key).map(u64::from),
            Form::Seconds => keys.seconds(key),
            Form::SecondsLimit => keys.seconds(key).map(limit),
            Form::CountLimit => keys.number(key).map(limit),
            Form::Backoff => keys
                .take(key, "a number", |text| text.parse::<f64>().ok())
                .map(|factor| (factor * 1_000.0).round() as u64),
        }
    }

    fn written(self, number: u64) -> Value {
        match self {
            Form::Flag => (number > 0).into(),
            Form::Seconds | Form::SecondsLimit => {
                format!("{}s", number.clamp(1, u32::MAX.into())).into()
            }
            Form::CountLimit if number == NO_LIMIT => 0_u64.into(),
            Form::CountLimit => number.into(),
            Form::Backoff => Value::Toml(format!("{:?}", (number as f64 / 500.0).clamp(1.0, 10.0))),
        }
    }
}

/// `prefixes` are those of the open listeners, such as `listener.tcp.external.`.
pub(super) fn convert(prefixes: &[String], keys: &mut Keys<'_>, mqtt: &mut Section) {
    for (theirs, ours, form, default) in SETTINGS {
        let names = prefixes.iter().map(|prefix| format!("{prefix}{theirs}"));
        let given: Vec<_> = names.map(|key| (form.read(&key, keys), key)).collect();
        let values = given.iter().filter_map(|(value, _)| value.or(default));
        let Some(chosen) = values.max().or(default) else {
            continue;
        };
        mqtt.set(ours, form.written(chosen));
        for (value, key) in given {
            if value.is_some_and(|value| value != chosen) {
                keys.look(&key, &format!("mqtt.{ours} holds for all listeners, and has the more generous value of another"));
            }
        }
    }
}
