//! Converts each `connection` into a two-way bridge.

use super::{
    general,
    scopes::{Scope, Scopes},
    syntax::{Line, first_word},
    tls,
};
use crate::convert::{
    document::{Section, Value},
    plan::{Plan, plain_name, unused_name},
    report::Report,
};
use raftmq_config::quoted;

/// A bridge trusts the CAs in this directory by default.
const SYSTEM_AUTHORITIES: &str = "/etc/ssl/certs";

pub(super) fn convert(scopes: &Scopes, plan: &mut Plan, report: &mut Report) {
    let mut names: Vec<String> = Vec::new();
    for scope in scopes
        .bridges
        .iter()
        .filter(|scope| !scope.has("bridge_psk"))
    {
        let Some(first) = scope.get("connection") else {
            continue;
        };
        let mut with_qos_2 = None;
        let topics: Vec<_> = scope
            .all("topic")
            .filter_map(|line| topic(line, &mut with_qos_2, report))
            .collect();
        if let Some(line) = with_qos_2 {
            line.look(
                report,
                "this bridge forwards its topics of QoS 2 with QoS 1, so a message can arrive twice after a failure",
            );
        }
        let Some(address) = scope.text("address").filter(|_| !topics.is_empty()) else {
            first.stop(
                report,
                "a bridge needs an address and a topic, in mosquitto, too",
            );
            continue;
        };
        let name = unused_name(&plain_name(&first.value), |name| {
            names.iter().any(|other| other == name)
        });
        let mut bridge = Section::default();
        bridge.set("name", name.as_str());
        names.push(name);
        if servers(scope, address, &mut bridge, plan, report).is_none()
            || login(scope, &mut bridge, report).is_none()
        {
            continue;
        }
        connection(scope, &scopes.general, &mut bridge, report);
        let mut two_way = two_way(scope, first_word(&first.value).0, &scopes.general);
        two_way.set("topics", Value::Toml(format!("[\n{}]", topics.concat())));
        let file = plan.plugin("rmqtt-bridge-egress-mqtt");
        file.push("[[bridges]]", bridge);
        file.push("[bridges.two_way]", two_way);
        report.taken(format!("bridge: {} to {address}", first.value));
    }
}

/// Sets the addresses and certificates. Returns `None` if a file is missing.
fn servers(
    scope: &Scope,
    addresses: &str,
    bridge: &mut Section,
    plan: &mut Plan,
    report: &mut Report,
) -> Option<()> {
    let (file, directory) = (scope.get("bridge_cafile"), scope.get("bridge_capath"));
    let (has_own, of_system) = (
        file.is_some() || directory.is_some(),
        scope.on("bridge_tls_use_os_certs"),
    );
    let has_tls = has_own || of_system.is_some();
    let scheme = if has_tls { "tls" } else { "tcp" };
    let urls = addresses
        .split_ascii_whitespace()
        .map(|address| match address.rsplit_once(':') {
            Some((host, port)) if host.contains(':') && !host.starts_with('[') => {
                format!("{scheme}://[{host}]:{port}")
            }
            Some(_) => format!("{scheme}://{address}"),
            None => format!("{scheme}://{address}:1883"),
        });
    let urls: Vec<_> = urls.collect();
    let (first, others) = urls.split_first()?;
    bridge.set("server", first.as_str());
    if !others.is_empty() {
        bridge.set("fallback_servers", Value::list(others));
    }
    if !has_tls {
        if let Some(line) = scope.get("bridge_certfile") {
            line.look(
                report,
                "without bridge_cafile or bridge_capath, the bridge has no TLS, as in mosquitto",
            );
        }
        return Some(());
    }
    let is_insecure = scope.on("bridge_insecure").is_some();
    let is_system =
        directory.is_some_and(|line| line.value.trim_end_matches('/') == SYSTEM_AUTHORITIES);
    match of_system {
        Some(line) if has_own => {
            line.look(report, "the bridge trusts only the CAs of its own files")
        }
        Some(line) if is_insecure => {
            line.stop(report, "bridge_insecure needs bridge_cafile or bridge_capath. With --force, the bridge is left out");
            return None;
        }
        _ => {}
    }
    if has_own && (file.is_some() || !is_system || is_insecure) {
        bridge.set(
            "root_cert",
            tls::authorities(file, directory, plan, report)?,
        );
    }
    if is_insecure {
        bridge.explain(
            "verify_server_name",
            false,
            "From bridge_insecure: every certificate of these CAs is accepted.",
        );
    }
    for (theirs, ours) in [
        ("bridge_certfile", "client_cert"),
        ("bridge_keyfile", "client_key"),
    ] {
        if let Some(line) = scope.get(theirs) {
            bridge.set(ours, Value::Foreign(line.locate(&plan.source, report)?));
        }
    }
    bridge.offer("alpn", scope.text("bridge_alpn"));
    Some(())
}

/// Returns `None` if a value would not stay text.
fn login(scope: &Scope, bridge: &mut Section, report: &mut Report) -> Option<()> {
    for (theirs, ours) in [
        ("remote_username", "username"),
        ("remote_password", "password"),
    ] {
        // A password counts only with a user name.
        let Some(line) = scope.get(theirs) else { break };
        if line.value.starts_with("${ENV:") {
            line.stop(
                report,
                "this would name an environment variable here. With --force, the bridge is left out",
            );
            return None;
        }
        bridge.set(ours, line.value.as_str());
    }
    Some(())
}

fn connection(scope: &Scope, general: &Scope, bridge: &mut Section, report: &mut Report) {
    let (version, clean) = match scope.text("bridge_protocol_version") {
        Some("mqttv50") => ("v5", "v5.clean_start"),
        Some("mqttv31") => ("v3", "v4.clean_session"),
        _ => ("v4", "v4.clean_session"),
    };
    bridge.explain("mqtt_ver", version, "v3 is MQTT 3.1, v4 is MQTT 3.1.1.");
    bridge.offer(clean, scope.flag("cleansession"));
    if let Some(line) = scope.on("cleansession") {
        line.note(
            report,
            "outgoing messages still wait while the other broker is not connected",
        );
    }
    bridge.offer(
        "keepalive",
        scope
            .number("keepalive_interval")
            .map(|seconds| format!("{}s", seconds.max(5))),
    );
    if let Some(line) = scope.get("restart_timeout") {
        match first_word(&line.value).0.parse::<u64>() {
            Ok(seconds) => bridge.set(
                "reconnect_interval",
                format!("{}s", seconds.clamp(1, 3_600)),
            ),
            Err(_) => line.stop(report, "this is not a number of seconds"),
        }
    }
    let bytes = scope
        .limit("bridge_max_packet_size")
        .unwrap_or(general::packet_bytes(general));
    bridge.explain(
        "v5.maximum_packet_size",
        general::size(bytes.max(1_024)),
        "For both directions and every version of MQTT.",
    );
    bridge.offer(
        "v5.receive_maximum",
        scope
            .number("bridge_receive_maximum")
            .filter(|count| *count > 0),
    );
    let expiry = scope.number("bridge_session_expiry_interval");
    bridge.offer(
        "v5.session_expiry_interval",
        expiry.map(|seconds| format!("{seconds}s")),
    );
    if general.on("queue_qos0_messages").is_some() || general.on("upgrade_outgoing_qos").is_some() {
        bridge.set("queue_qos0", true);
    }
}

fn two_way(scope: &Scope, name: &str, general: &Scope) -> Section {
    let mut table = Section::default();
    let usual_id = format!(
        "{}.{name}",
        rustix::system::uname().nodename().to_string_lossy()
    );
    let client_id = scope.text("remote_clientid").unwrap_or(&usual_id);
    table.explain(
        "client_id",
        client_id,
        "mosquitto's bridge has the same identifier: run only one of them.",
    );
    table.offer("announce_bridge", scope.flag("try_private"));
    table.offer("send_retain", scope.flag("bridge_outgoing_retain"));
    table.offer("upgrade_qos", general.flag("upgrade_outgoing_qos"));
    if scope.flag("notifications").unwrap_or(true) {
        let usual = format!("$SYS/broker/connection/{client_id}/state");
        let topic = scope.text("notification_topic").unwrap_or(&usual);
        if general.flag("retain_available").unwrap_or(true) {
            table.set("local_state_topic", topic);
        }
        if scope.on("notifications_local_only").is_none() {
            table.set("remote_state_topic", topic);
        }
    }
    table
}

/// Converts `pattern [direction [qos [local-prefix [remote-prefix]]]]` into a line of the list. Notes the first line
/// with QoS 2.
fn topic<'l>(
    line: &'l Line,
    with_qos_2: &mut Option<&'l Line>,
    report: &mut Report,
) -> Option<String> {
    let in_quotes = line
        .value
        .strip_prefix('"')
        .and_then(|rest| rest.split_once('"'));
    let (pattern, rest) = in_quotes.unwrap_or_else(|| first_word(&line.value));
    let words: Vec<_> = rest
        .split_ascii_whitespace()
        .take_while(|word| !word.starts_with('#'))
        .collect();
    let direction = words.first().unwrap_or(&"out").to_ascii_lowercase();
    let qos = words.get(1).copied().unwrap_or("0");
    if !["in", "out", "both"].contains(&direction.as_str()) || !["0", "1", "2"].contains(&qos) {
        line.stop(
            report,
            "behind the pattern come in, out or both, and then a QoS from 0 to 2",
        );
        return None;
    }
    if qos == "2" {
        with_qos_2.get_or_insert(line);
    }
    let mut text = format!(
        "filter = {}, direction = \"{direction}\", qos = {qos}",
        quoted(pattern)
    );
    for (key, prefix) in ["local_prefix", "remote_prefix"]
        .into_iter()
        .zip(words.into_iter().skip(2))
    {
        if prefix != "\"\"" {
            text += &format!(", {key} = {}", quoted(prefix));
        }
    }
    Some(format!("    {{ {text} }},\n"))
}
