//! The bridges and entries of the two files for NATS.

use crate::{
    fields::Fields,
    file::{LOCAL_TOPIC, REMOTE_TOPIC, header_groups, move_topic, set, set_secret},
};
use raftmq_connector_api::{Definition, Direction};

/// Settings that differ from the connector's only by their names.
const RENAMED: [(&str, &str); 4] = [
    ("root_certificates", "tls_ca_file"),
    ("client_cert", "tls_cert_file"),
    ("client_key", "tls_key_file"),
    ("auth.username", "username"),
];

const OF_RECONNECTS: [&str; 6] = [
    "max_reconnects",
    "connection_timeout",
    "request_timeout",
    "retry_on_initial_connect",
    "ignore_discovered_servers",
    "retain_servers_order",
];

pub(crate) fn bridge(bridge: &mut Fields<'_>, definition: &mut Definition) -> Result<(), String> {
    let servers = bridge.required("servers")?;
    let servers: Vec<_> = servers.split(',').map(str::trim).collect();
    let scheme = if servers[0].contains("://") {
        ""
    } else {
        "nats://"
    };
    definition.url = format!("{scheme}{}", servers.join(","));
    let (prefix, way) = match definition.direction {
        Direction::Out => ("producer_name_prefix", "egress"),
        Direction::In => ("consumer_name_prefix", "ingress"),
    };
    let prefix = bridge
        .text(prefix)?
        .map_or_else(String::new, |prefix| format!("{prefix}:"));
    let client_name = format!("{prefix}{}:{way}", definition.name);
    set(definition, "client_name", Some(client_name));
    for (theirs, ours) in RENAMED {
        set(definition, ours, bridge.text(theirs)?);
    }
    let tls = match (bridge.flag("tls_first")?, bridge.flag("tls_required")?) {
        (Some(true), _) => Some("first"),
        (_, Some(true)) => Some("required"),
        _ => None,
    };
    set(definition, "tls", tls);
    set_secret(definition, "password", bridge.text("auth.password")?);
    set_secret(definition, "token", bridge.text("auth.token")?);
    set_secret(definition, "jwt", bridge.text("auth.jwt")?);
    let seed = match (bridge.text("auth.jwt_seed")?, bridge.text("auth.nkey")?) {
        (Some(_), Some(_)) => {
            return Err(bridge.about("auth.nkey", "a login has this or auth.jwt_seed, not both"));
        }
        (of_jwt, of_nkey) => of_jwt.or(of_nkey),
    };
    set_secret(definition, "nkey", seed);
    let ping_seconds = bridge
        .seconds("ping_interval")?
        .map(|seconds| seconds.clamp(1, u16::MAX.into()));
    set(definition, "ping_interval_seconds", ping_seconds);
    bridge.ignore(
        &OF_RECONNECTS,
        "the connector tries the listed servers without end, for 30 s each time",
    );
    bridge.ignore(
        &["sender_capacity", "read_buffer_capacity"],
        "the connector has its own limits",
    );
    bridge.ignore(&["no_echo"], "no connection both publishes and subscribes");
    Ok(())
}

pub(crate) fn egress_entry(
    entry: &mut Fields<'_>,
    definition: &mut Definition,
) -> Result<(), String> {
    if definition
        .setting(REMOTE_TOPIC)
        .is_some_and(|topic| topic.contains("${local.topic}"))
    {
        entry.remark(
            REMOTE_TOPIC,
            "RaftMQ replaces ${local.topic}, with a token for each level; RMQTT leaves it as it is",
        );
    }
    move_topic(definition, REMOTE_TOPIC, "subject", |topic| {
        topic.replace("${local.topic}", "${topic}")
    });
    // RMQTT awaits no acknowledgement, so its users may have no stream for the subject.
    set(definition, "jetstream", Some("auto"));
    header_groups(entry, definition, &[])
}

pub(crate) fn ingress_entry(
    entry: &mut Fields<'_>,
    definition: &mut Definition,
) -> Result<(), String> {
    move_topic(definition, REMOTE_TOPIC, "subject", str::to_owned);
    move_topic(definition, LOCAL_TOPIC, "mqtt_topic", |topic| {
        topic.replace("${remote.topic}", "${subject}")
    });
    set(definition, "jetstream", Some(false));
    set(definition, "queue_group", entry.text("remote.group")?);
    if entry.flag("local.allow_empty_forward")? == Some(false) {
        set(definition, "empty_payloads", Some("skip"));
    }
    Ok(())
}
