//! Converts `rmqtt.toml` and its plugin folder. Plugin files keep their text, because `node.compatibility` gives them
//! RMQTT's meaning.
//!
//! | module | concern |
//! | --- | --- |
//! | `keys` | the settings of one file |
//! | `listeners`, `node_wide` | listeners, and those of their settings that hold for a whole node here |
//! | `plugins` | the active plugins, and the files that are copied |
//! | `translated` | plugins whose settings have another place here |
//! | `rules` | the exceptions that RMQTT makes from its access rules |

mod keys;
mod listeners;
mod node_wide;
mod plugins;
mod rules;
mod translated;

use super::{
    plan::Plan,
    report::{Place, Report},
};
use keys::Keys;
use std::{collections::BTreeMap, path::Path};

pub(super) fn convert(file: &Path, text: &str, report: &mut Report) -> Plan {
    let mut plan = Plan::new(file);
    let mut keys = Keys::read(file, text, report);
    let node = plan.main.section("[node]");
    // With 0, RMQTT takes the number from its command line.
    node.offer("id", keys.number("node.id").filter(|id| *id > 0));
    node.explain(
        "compatibility",
        "rmqtt",
        "The plugin files mean what they mean in RMQTT.",
    );
    let level = keys.text("log.level");
    plan.main.section("[log]").offer(
        "filter",
        level.map(|level| format!("{},openraft=off", level.to_lowercase())),
    );
    plan.mqtt().offer(
        "max_delayed_messages",
        keys.number("mqtt.delayed_publish_max"),
    );
    if keys.number("mqtt.max_sessions").is_some_and(|max| max > 0) {
        keys.look(
            "mqtt.max_sessions",
            "only connections are limited, by mqtt.max_connections",
        );
    }
    plan.mqtt().explain(
        "queue_qos0",
        true,
        "RMQTT always queues QoS 0 for offline sessions.",
    );
    let anonymous_listeners = listeners::convert(&mut keys, &mut plan);
    plugins::convert(&mut keys, &mut plan);
    rules::convert(&anonymous_listeners, &mut plan, keys.report);
    if plan.main.section("[cluster]").get("peers").is_some() {
        plan.main
            .section("[rpc]")
            .offer("addr", keys.text("rpc.server_addr"));
    }
    report_other_sources(file, &mut keys);
    report_left(&mut keys);
    plan
}

/// RMQTT merges several files, its environment and its flags. The converter cannot know which of them a node had.
fn report_other_sources(file: &Path, keys: &mut Keys<'_>) {
    let place = Place::file(file);
    keys.report.look(
        &place,
        "flags such as --plugins-default-startups and --node-grpc-addrs, and variables RMQTT_..., are not seen. If \
         RMQTT runs with any, write their values into its files, and convert again",
    );
    let base = file.with_file_name("rmqtt.toml");
    let text = "RMQTT lays the file of -f over ./rmqtt.toml and /etc/rmqtt/rmqtt.toml, but only this file is read";
    match base != file && base.exists() {
        true => keys.report.look(
            &place,
            format!(
                "{text}. Copy the settings that it takes from {} into it",
                base.display()
            ),
        ),
        false => keys.report.note(&place, text),
    }
}

/// Reports the settings that no converter has taken, with one note for each reason.
fn report_left(keys: &mut Keys<'_>) {
    let mut by_reason = BTreeMap::<&str, Vec<String>>::new();
    for key in keys.left() {
        match without_counterpart(&key) {
            Some(reason) => by_reason.entry(reason).or_default().push(key),
            None => keys.look(&key, "unknown setting. It is left out"),
        }
    }
    for (reason, names) in by_reason {
        let place = keys.place(&names[0]);
        keys.report
            .note(&place, format!("{}: {reason}", names.join(", ")));
    }
}

fn without_counterpart(key: &str) -> Option<&'static str> {
    let (group, _) = key.split_once('.')?;
    let (_, name) = key.rsplit_once('.')?;
    Some(match (group, name) {
        ("task", _) | ("listener", "workers") => {
            "the node has one thread for each core (mqtt.shards)"
        }
        ("node", _) if key.starts_with("node.busy.") => {
            "a busy node lets clients wait, and refuses none"
        }
        ("rpc", "server_addr") => "a single node opens this port on the loopback address only",
        ("rpc", _) | ("listener", "backlog" | "nodelay" | "reuseaddr" | "reuseport") => {
            "the node sets up its sockets itself"
        }
        ("log", _) => "the log goes to standard error",
        ("mqtt", "delayed_publish_immediate") => "delayed messages above the limit are refused",
        ("listener", "max_handshaking_limit") => {
            "max_connects_per_second can slow down new connections"
        }
        ("listener", "mqueue_rate_limit") => "each client gets messages as fast as it reads them",
        ("listener", "message_retry_interval") => "messages are repeated only after a reconnect",
        ("listener", "name") => "a listener has the name of its table",
        ("node", "cookie") => "nodes know each other by their certificates: see raftmq cluster-ca",
        ("circuit_breaker", _) => "the timing of [cluster] decides when a node is down",
        ("listener", "proxy_protocol_timeout") => "mqtt.connect_timeout includes the PROXY header",
        ("listener", "tcp_keepalive" | "idle_timeout") => {
            "the MQTT keep alive and mqtt.tcp_keepalive end dead connections"
        }
        ("listener", "collect_cert_info") => "plugins get only the name from a certificate",
        _ => return None,
    })
}
