//! The bridges and entries of the two files for Kafka.

use crate::{
    fields::Fields,
    file::{LOCAL_TOPIC, REMOTE_TOPIC, header_groups, move_topic, set},
    librdkafka,
};
use raftmq_connector_api::{Definition, Direction};

/// RMQTT's number for "no partition".
const UNASSIGNED: i64 = -1;

pub(crate) fn bridge(bridge: &mut Fields<'_>, definition: &mut Definition) -> Result<(), String> {
    let way = match definition.direction {
        Direction::Out => {
            bridge.ignore(
                &["concurrent_client_limit"],
                "one producer in the cluster keeps the order",
            );
            "egress"
        }
        Direction::In => "ingress",
    };
    let client_id = bridge
        .text("client_id_prefix")?
        .map(|prefix| format!("{prefix}:{}:{way}", definition.name));
    set(definition, "client_id", client_id);
    librdkafka::translate(bridge, definition)
}

pub(crate) fn egress_entry(
    entry: &mut Fields<'_>,
    definition: &mut Definition,
) -> Result<(), String> {
    move_topic(definition, REMOTE_TOPIC, "topic", |topic| {
        topic
            .replace("${local.topic}", "${topic}")
            .replace('/', "-")
    });
    // RMQTT's records have no key.
    set(definition, "key", Some(""));
    set(
        definition,
        "partition",
        entry
            .number("remote.partition")?
            .filter(|number| *number != UNASSIGNED),
    );
    entry.ignore(
        &["remote.queue_timeout"],
        "a message waits in the stream until Kafka has it",
    );
    header_groups(entry, definition, &["from", "publish"])
}

pub(crate) fn ingress_entry(
    entry: &mut Fields<'_>,
    definition: &mut Definition,
) -> Result<(), String> {
    move_topic(definition, REMOTE_TOPIC, "topic", str::to_owned);
    move_topic(definition, LOCAL_TOPIC, "mqtt_topic", |topic| {
        topic.replace("${kafka.key}", "${key}")
    });
    set(
        definition,
        "group",
        Some(entry.required("remote.group_id")?),
    );
    let first = entry
        .number("remote.start_partition")?
        .unwrap_or(UNASSIGNED);
    let last = entry.number("remote.stop_partition")?.unwrap_or(UNASSIGNED);
    let partitions = match (first, last) {
        (UNASSIGNED, UNASSIGNED) => None,
        (only, UNASSIGNED) => Some(format!("{only}-{only}")),
        (UNASSIGNED, last) => Some(format!("0-{last}")),
        (first, last) => Some(format!("{first}-{last}")),
    };
    set(definition, "partitions", partitions);
    let start = entry.parsed("remote.offset", |word| match word {
        "stored" | "invalid" => Ok(None),
        "beginning" => Ok(Some("earliest".to_owned())),
        "end" => Ok(Some("latest".to_owned())),
        _ if word.parse::<i64>().is_ok() => Ok(Some(word.to_owned())),
        _ => Err("must be \"beginning\", \"end\", \"stored\" or a number".to_owned()),
    });
    if let Some(start) = start?.flatten() {
        entry.remark(
            "remote.offset",
            "applies only while the group has no offset, and not at each start",
        );
        set(definition, "start", Some(start));
    }
    Ok(())
}

/// Whether two connectors would overwrite each other's offsets, so that the slower one skips records.
pub(crate) fn share_offsets(one: &Definition, other: &Definition) -> bool {
    let range = |definition: &Definition| {
        let (first, last) = definition.setting("partitions")?.split_once('-')?;
        Some((first.parse::<u32>().ok()?, last.parse::<u32>().ok()?))
    };
    let are_apart = range(one)
        .zip(range(other))
        .is_some_and(|(a, b)| a.1 < b.0 || b.1 < a.0);
    one.scheme().starts_with("kafka")
        && one.direction == Direction::In
        && one.url == other.url
        && ["group", "topic"]
            .iter()
            .all(|name| one.setting(name) == other.setting(name))
        && !are_apart
}
