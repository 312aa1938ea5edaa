//! Validates single values of the bridge files: QoS, queue limits, topic filters and topic templates.

use raftmq_mqtt::{
    codec::QoS,
    topic::{self, SharedFilter},
};

/// Upper limit for a number in `message_channel_capacity`.
const QUEUE_MAX: u32 = 10_000_000;

/// Reads `message_channel_capacity`. Returns `None` for `auto`, which is the default.
pub(super) fn queue_limit(written: Option<&toml::Value>) -> Result<Option<u32>, String> {
    let Some(written) = written else {
        return Ok(None);
    };
    if written.as_str() == Some("auto") {
        return Ok(None);
    }
    match written.as_integer().map(u32::try_from) {
        Some(Ok(messages @ 1..=QUEUE_MAX)) => Ok(Some(messages)),
        _ => Err(format!(
            "message_channel_capacity is out of range: 1 to {QUEUE_MAX}, or \"auto\""
        )),
    }
}

/// Reads a QoS.
pub(super) fn qos(name: &str, number: u8) -> Result<QoS, String> {
    QoS::from_number(number).ok_or_else(|| format!("{name} is out of range: 0 to 2"))
}

pub(super) fn checked_filter(name: &str, filter: &str) -> Result<String, String> {
    SharedFilter::parse(filter).map_err(|error| format!("{name}: {filter:?}: {error}"))?;
    Ok(filter.to_owned())
}

/// The template must be a valid topic name once its placeholder is filled in.
pub(super) fn check_topic(name: &str, template: &str, placeholder: &str) -> Result<(), String> {
    let example = template.replace(placeholder, "a");
    if example.contains("${") {
        return Err(format!("{name}: {placeholder} is the only placeholder"));
    }
    topic::validate_name(&example).map_err(|error| format!("{name}: {template:?}: {error}"))
}
