//! Converts the tables `listener.<transport>.<name>`. RMQTT's defaults are written out where RaftMQ's differ.

use super::keys::Keys;
use crate::convert::{
    document::{Section, Value},
    plan::{NEVER, Plan, plain_name, unused_name},
    source,
};
use std::net::SocketAddr;

const TRANSPORTS: [&str; 5] = ["tcp", "tls", "ws", "wss", "quic"];

pub(super) fn convert(keys: &mut Keys<'_>, plan: &mut Plan) {
    let mut names: Vec<String> = Vec::new();
    let mut has_tables = false;
    for key in keys.left() {
        let parts: Vec<_> = key.split('.').collect();
        let ["listener", transport, name, "addr"] = parts[..] else {
            continue;
        };
        if !TRANSPORTS.contains(&transport) {
            continue;
        }
        has_tables = true;
        let prefix = format!("listener.{transport}.{name}.");
        let Some(section) = listener(&prefix, transport, keys, plan) else {
            keys.discard(&prefix);
            continue;
        };
        node_wide(&prefix, keys, plan.mqtt());
        let name = unused_name(&plain_name(&format!("{transport}-{name}")), |name| {
            names.iter().any(|other| other == name)
        });
        plan.main.push(&format!("[listener.{name}]"), section);
        names.push(name);
    }
    let mqtt = plan.mqtt();
    for (key, default) in [
        ("max_session_expiry", Value::from(NEVER)),
        ("delayed_publish", Value::from(false)),
        ("limited_subscriptions", Value::from(false)),
    ] {
        if mqtt.get(key).is_none() {
            mqtt.explain(key, default, "RMQTT's default.");
        }
    }
    if has_tables {
        mqtt.explain("listen", false, "Only the listeners below are open.");
    } else {
        mqtt.set(
            "addr",
            Value::Address(SocketAddr::from(([0, 0, 0, 0], 1883))),
        );
        mqtt.set("allow_anonymous", false);
        keys.look(
            "listener",
            "there is none, so port 1883 is open for clients with a user name, as in RMQTT",
        );
    }
}

/// Returns `None` if the listener is disabled or cannot be converted.
fn listener(prefix: &str, transport: &str, keys: &mut Keys<'_>, plan: &Plan) -> Option<Section> {
    let key = |name: &str| format!("{prefix}{name}");
    if keys.flag(&key("enable")) == Some(false) {
        keys.note(&key("enable"), "the listener is left out");
        return None;
    }
    let address: SocketAddr = keys.take(&key("addr"), "an IP address with a port", |text| {
        text.parse().ok()
    })?;
    let mut section = Section::default();
    section.set("transport", transport);
    section.set("addr", Value::Address(address));
    if transport.starts_with("ws") {
        section.explain("http_path", "/*", "Every path.");
    }
    if !["tcp", "ws"].contains(&transport) {
        certificates(prefix, keys, &mut section, plan)?;
    }
    let anonymous = keys.flag(&key("allow_anonymous"));
    section.set("allow_anonymous", anonymous.unwrap_or(false));
    if anonymous.is_none() {
        keys.look(
            &key("addr"),
            "allow_anonymous is not set, so the listener refuses anonymous clients. \
             Older versions of RMQTT admit them",
        );
    }
    if keys.flag(&key("proxy_protocol")) == Some(true) {
        section.set("proxy_protocol", "any");
        keys.look(
            &key("proxy_protocol"),
            "set mqtt.proxy_trusted to the load balancers. Clients can also connect without a header",
        );
    }
    limits(prefix, keys, &mut section);
    keys.report
        .taken(format!("listener: {transport} at {address}"));
    Some(section)
}

fn limits(prefix: &str, keys: &mut Keys<'_>, section: &mut Section) {
    let key = |name: &str| format!("{prefix}{name}");
    for (theirs, ours, default) in [
        ("max_connections", "max_connections", None),
        ("max_inflight", "max_inflight", Some(16)),
        ("max_mqueue_len", "max_queued_messages", None),
        ("max_qos_allowed", "max_qos", None),
        ("max_topic_aliases", "topic_alias_max", Some(0)),
    ] {
        section.offer(ours, keys.number(&key(theirs)).or(default));
    }
    match keys.bytes(&key("max_packet_size")) {
        Some(0) => section.set("max_packet_size", "256MiB"),
        bytes => section.offer("max_packet_size", bytes.map(|bytes| bytes.min(256 << 20))),
    }
    section.offer(
        "max_topic_levels",
        keys.number(&key("max_topic_levels"))
            .filter(|levels| (1..256).contains(levels)),
    );
    for (theirs, ours) in [
        ("min_keepalive", "min_keep_alive"),
        ("max_keepalive", "max_keep_alive"),
    ] {
        let seconds = keys
            .number(&key(theirs))
            .filter(|seconds| (1..65_535).contains(seconds));
        section.offer(ours, seconds.map(|seconds| format!("{seconds}s")));
    }
    if keys.flag(&key("allow_zero_keepalive")) == Some(false) {
        keys.look(
            &key("allow_zero_keepalive"),
            "such clients can connect. mqtt.refuse_long_keep_alive refuses those of MQTT 3",
        );
    }
    if keys
        .number(&key("max_clientid_len"))
        .is_some_and(|bytes| (1..65_535).contains(&bytes))
    {
        keys.look(
            &key("max_clientid_len"),
            "longer client identifiers are accepted",
        );
    }
}

/// Returns `None` if a file is missing.
fn certificates(
    prefix: &str,
    keys: &mut Keys<'_>,
    section: &mut Section,
    plan: &Plan,
) -> Option<()> {
    let key = |name: &str| format!("{prefix}{name}");
    let file = |keys: &mut Keys<'_>, name: &str| {
        let Some(written) = keys.text(&key(name)) else {
            keys.stop(&key(name), "it is missing");
            return None;
        };
        let place = keys.place(&key(name));
        source::locate(&plan.source, &written, &place, keys.report).map(Value::Foreign)
    };
    let (certificate, private_key) = (file(keys, "cert"), file(keys, "key"));
    section.set("tls_certificate", certificate.clone()?);
    section.set("tls_key", private_key?);
    let mut name = None;
    for (theirs, ours) in [
        ("cert_subject_dn_as_username", "subject"),
        ("cert_cn_as_username", "cn"),
    ] {
        if keys.flag(&key(theirs)) == Some(true) {
            name = Some((theirs, ours));
        }
    }
    if keys.flag(&key("cross_certificate")) != Some(true) {
        keys.discard(&key("client_ca_certs"));
        return Some(());
    }
    section.set("client_certificates", "required");
    match keys.left().contains(&key("client_ca_certs")) {
        true => section.set("client_ca", file(keys, "client_ca_certs")?),
        false => section.explain(
            "client_ca",
            certificate?,
            "RMQTT verifies clients with the server's own chain.",
        ),
    }
    if let Some((theirs, ours)) = name {
        section.set("certificate_name", ours);
        keys.look(
            &key(theirs),
            "the certificate counts as a login, unless a plugin or a rule denies the client. A \
             subject has the form CN=a,O=b",
        );
    }
    Some(())
}

/// Settings that RMQTT has for each listener, and RaftMQ for the node. The first listener that has one decides.
fn node_wide(prefix: &str, keys: &mut Keys<'_>, mqtt: &mut Section) {
    let time = |seconds: u64| Value::from(format!("{}s", seconds.clamp(1, u32::MAX.into())));
    for (theirs, ours) in [
        ("handshake_timeout", "connect_timeout"),
        ("session_expiry_interval", "session_expiry_default"),
        ("max_session_expiry_interval", "max_session_expiry"),
        ("keepalive_backoff", "keep_alive_multiplier"),
        ("max_subscriptions", "max_subscriptions"),
        ("limit_subscription", "limited_subscriptions"),
        ("delayed_publish", "delayed_publish"),
        ("retain_available", "retain_available"),
        ("shared_subscription", "shared_subscription_available"),
    ] {
        let key = format!("{prefix}{theirs}");
        let value = match theirs {
            "handshake_timeout" | "session_expiry_interval" => keys.seconds(&key).map(time),
            "max_session_expiry_interval" => keys
                .seconds(&key)
                .map(|seconds| time(if seconds == 0 { u64::MAX } else { seconds })),
            // RMQTT waits for twice the product.
            "keepalive_backoff" => keys
                .take(&key, "a number", |text| text.parse::<f64>().ok())
                .map(|factor| Value::Toml(format!("{:?}", (factor * 2.0).clamp(1.0, 10.0)))),
            "max_subscriptions" => keys.number(&key).map(Value::from),
            _ => keys.flag(&key).map(Value::from),
        };
        match (value, mqtt.get(ours).cloned()) {
            (Some(value), None) => mqtt.set(ours, value),
            (Some(value), Some(first)) if value != first => keys.look(
                &key,
                &format!(
                    "mqtt.{ours} holds for all listeners, and has the value of an earlier one"
                ),
            ),
            _ => {}
        }
    }
}
