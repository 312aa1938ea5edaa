//! Converts `rmqtt.toml` and its plugin folder. Plugin files keep their text, because `node.compatibility` gives them
//! RMQTT's meaning.

mod keys;
mod listeners;
mod plugins;

use super::{plan::Plan, report::Report};
use keys::Keys;
use std::path::Path;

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
    listeners::convert(&mut keys, &mut plan);
    plugins::convert(&mut keys, &mut plan);
    if plan.main.section("[cluster]").get("peers").is_some() {
        plan.main
            .section("[rpc]")
            .offer("addr", keys.text("rpc.server_addr"));
    }
    for key in keys.left() {
        match without_counterpart(&key) {
            Some(text) => keys.note(&key, text),
            None => keys.look(&key, "unknown setting. It is left out"),
        }
    }
    plan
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
        ("listener", "message_expiry_interval") => {
            "only messages with their own expiry interval expire. rmqtt-message-storage has a setting of this name"
        }
        ("listener", "proxy_protocol_timeout") => "mqtt.connect_timeout includes the PROXY header",
        ("listener", "tcp_keepalive" | "idle_timeout") => {
            "the MQTT keep alive and mqtt.tcp_keepalive end dead connections"
        }
        ("listener", "collect_cert_info") => "plugins get only the name from a certificate",
        _ => return None,
    })
}
