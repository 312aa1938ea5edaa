//! Replaces values that depend on the time or the machine with placeholders.

use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use serde_json::{Map, Value};

use super::fixed_world::FixedWorld;

const LOCAL: &str = "%Y-%m-%d %H:%M:%S";

/// Maximum time between two readings of the clock in one test.
const MOMENT_MS: u64 = 60_000;

/// The answer with all rules applied.
pub fn applied(value: Value, world: &FixedWorld) -> Value {
    match value {
        Value::Object(object) => Value::Object(in_object(object, world)),
        Value::Array(items) => items.into_iter().map(|item| applied(item, world)).collect(),
        Value::String(text) => in_text(&text, world).into(),
        other => other,
    }
}

fn in_object(mut object: Map<String, Value>, world: &FixedWorld) -> Map<String, Value> {
    // The document has tests of its own, so reduce it to a list of its operations.
    if object.contains_key("openapi") {
        object["components"] = "<shapes>".into();
        let paths = object["paths"].as_object_mut().unwrap();
        for item in paths.values_mut() {
            let methods = item.as_object_mut().unwrap().iter_mut();
            methods.for_each(|(_, operation)| *operation = operation["operationId"].take());
        }
        return object;
    }
    // The span of a history ends now.
    if let (Some(from), Some(to)) = (number(&object, "from"), number(&object, "to")) {
        assert!(to.abs_diff(world.started_ms) < MOMENT_MS, "{to} is not now");
        object.insert("from".into(), format!("<now - {} ms>", to - from).into());
        object.insert("to".into(), "<now>".into());
    }
    // A message that expires was retained when the world began.
    if let Some(left) = number(&object, "remaining_ttl") {
        assert!(left.abs_diff(u64::from(FixedWorld::LIFETIME_S)) * 1_000 < MOMENT_MS);
        object.insert("remaining_ttl".into(), "<seconds left>".into());
    }
    if object.contains_key("remaining_ms") {
        object.insert("remaining_ms".into(), "<ms left>".into());
    }
    if object.contains_key("lag_seconds") {
        object.insert("lag_seconds".into(), "<age>".into());
    }
    if number(&object, "create_time") == Some(world.started_ms) {
        object.insert("create_time".into(), "<start>".into());
    }
    for secret in ["password", "token"] {
        if let Some(value) = object.get_mut(secret).filter(|value| value.is_string()) {
            *value = "<random>".into();
        }
    }
    let pairs = object.into_iter();
    pairs
        .map(|(name, value)| (name, applied(value, world)))
        .collect()
}

fn number(object: &Map<String, Value>, name: &str) -> Option<u64> {
    object.get(name)?.as_u64()
}

fn in_text(text: &str, world: &FixedWorld) -> String {
    // Local time is that of the machine.
    if let Ok(time) = DateTime::strptime(LOCAL, text) {
        let time = time.to_zoned_datetime(TimeZone::system()).unwrap();
        let utc = time.with_time_zone(TimeZone::UTC);
        return utc.strftime("%Y-%m-%d %H:%M:%S UTC").to_string();
    }
    // A ban carries the time of its request.
    if let Ok(time) = text.parse::<jiff::Timestamp>() {
        let ms = u64::try_from(time.as_millisecond()).unwrap();
        if ms.abs_diff(world.started_ms) < MOMENT_MS {
            return "<now>".to_owned();
        }
    }
    // The ages of messages grow.
    if let Some((series, _)) = text.split_once("} ")
        && ["raftmq_stream_age_seconds{", "raftmq_stream_lag_seconds{"]
            .iter()
            .any(|name| series.starts_with(name))
    {
        return format!("{series}}} <age>");
    }
    // Peers listen on ports that the system chooses.
    let mut text = text.to_owned();
    for (id, address) in &world.addresses {
        text = text.replace(address, &format!("n{id}:7000"));
    }
    // The text of a connection error depends on the operating system.
    match text.find("node 3 at n3:7000: ") {
        Some(at) => text[..at].to_owned() + "node 3 at n3:7000: <why>",
        None => text,
    }
}
