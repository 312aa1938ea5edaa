//! Converts the tables `listener.<transport>.<name>`. RMQTT's defaults are written out where RaftMQ's differ.

use super::{keys::Keys, node_wide};
use crate::convert::{
    document::{Section, Value},
    plan::{Plan, plain_name, unused_name},
    source,
};
use std::net::SocketAddr;

const TRANSPORTS: [&str; 5] = ["tcp", "tls", "ws", "wss", "quic"];

/// RMQTT's default for `message_expiry_interval`.
const QUEUE_SECONDS_DEFAULT: u64 = 300;

/// Returns the names of the listeners that allow anonymous clients.
pub(super) fn convert(keys: &mut Keys<'_>, plan: &mut Plan) -> Vec<String> {
    let mut anonymous = Vec::new();
    let mut names: Vec<String> = Vec::new();
    let mut seen = Vec::new();
    let mut open = Vec::new();
    let mut has_tables = false;
    for key in keys.left() {
        let parts: Vec<_> = key.split('.').collect();
        let ["listener", transport, name, _] = parts[..] else {
            continue;
        };
        let prefix = format!("listener.{transport}.{name}.");
        if !TRANSPORTS.contains(&transport) || seen.contains(&prefix) {
            continue;
        }
        seen.push(prefix.clone());
        has_tables |= keys.has(&format!("{prefix}addr"));
        let Some(section) = listener(&prefix, transport, keys, plan) else {
            keys.discard(&prefix);
            continue;
        };
        let name = unused_name(&plain_name(&format!("{transport}-{name}")), |name| {
            names.iter().any(|other| other == name)
        });
        if section.get("allow_anonymous") == Some(&Value::from(true)) {
            anonymous.push(name.clone());
        }
        plan.main.push(&format!("[listener.{name}]"), section);
        names.push(name);
        open.push(prefix);
    }
    let mqtt = plan.mqtt();
    node_wide::convert(&open, keys, mqtt);
    mqtt.explain(
        "max_queue_time",
        format!("{QUEUE_SECONDS_DEFAULT}s"),
        "RMQTT's default for message_expiry_interval. With 0s, an offline client gets all its messages.",
    );
    keys.report
        .taken("defaults: queued QoS 0 (mqtt.queue_qos0)".to_owned());
    keys.look(
        "message_expiry_interval",
        "by default, a message for an offline client expires after 5 minutes, as in RMQTT. To keep it, set mqtt.max_queue_time = \"0s\"",
    );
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
            "there is none, so port 1883 is open, as in RMQTT, for clients with a login",
        );
    }
    anonymous
}

/// Returns `None` if the listener is disabled or cannot be converted.
fn listener(prefix: &str, transport: &str, keys: &mut Keys<'_>, plan: &Plan) -> Option<Section> {
    let key = |name: &str| format!("{prefix}{name}");
    if keys.flag(&key("enable")) == Some(false) {
        keys.note(&key("enable"), "the listener is left out");
        return None;
    }
    if !keys.has(&key("addr")) {
        keys.look(
            &key("addr"),
            "it is missing, so the listener is left out. RMQTT may have it from another file",
        );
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
            "set mqtt.proxy_trusted to the load balancers: a header from another machine is refused. Clients can also connect without a header",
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
    let expiry = key("message_expiry_interval");
    if let Some(seconds) = keys
        .seconds(&expiry)
        .filter(|seconds| *seconds != QUEUE_SECONDS_DEFAULT)
    {
        section.set(
            "max_queue_time",
            format!("{}s", seconds.min(u32::MAX.into())),
        );
        keys.note(
            &expiry,
            "it holds for queues. rmqtt-message-storage has its own setting of this name",
        );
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
    match keys.has(&key("client_ca_certs")) {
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
