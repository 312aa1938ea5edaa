//! Plugins of RMQTT whose settings have another place here: the clusters, delayed messages and flapping.

use super::keys::Keys;
use crate::convert::{document::Value, plan::Plan};

/// The function that takes over the settings of this plugin. A missing file has no settings.
pub(super) fn translator(plugin: &str) -> Option<fn(&mut Keys<'_>, &mut Plan)> {
    match plugin {
        "rmqtt-cluster-raft" | "rmqtt-cluster-broadcast" => Some(cluster),
        "rmqtt-delayed" => Some(delayed),
        "rmqtt-flapping" => Some(flapping),
        _ => None,
    }
}

fn cluster(keys: &mut Keys<'_>, plan: &mut Plan) {
    let key = "node_grpc_addrs";
    let peers = keys.list(key);
    if peers.is_empty() {
        keys.stop(key, "the cluster's plugin has no file, or it names no node. With --force, the node is alone");
        return;
    }
    plan.main
        .section("[cluster]")
        .set("peers", Value::list(&peers));
    let peers = peers.join(",");
    keys.look(key, &format!("each node needs its own files. Convert on each one, or all at once with --nodes {peers}"));
    let others = keys.left();
    if !others.is_empty() {
        keys.note(
            &others.join(", "),
            "the nodes use one port, and the timing of [cluster]",
        );
    }
    keys.report.taken(format!("cluster: {peers}"));
}

fn delayed(keys: &mut Keys<'_>, plan: &mut Plan) {
    let mqtt = plan.mqtt();
    mqtt.explain("delayed_publish", true, "From rmqtt-delayed.");
    mqtt.offer("max_delayed_messages", keys.number("publish_max"));
    if keys.flag("publish_immediate") != Some(false) {
        keys.note(
            "publish_immediate",
            "delayed messages above the limit are refused",
        );
    }
    for key in keys.left() {
        keys.look(&key, "unknown setting. It is left out");
    }
    keys.report
        .taken("plugin: rmqtt-delayed, as mqtt.delayed_publish".to_owned());
}

fn flapping(keys: &mut Keys<'_>, plan: &mut Plan) {
    if keys.flag("enable") == Some(false) {
        return keys.note("enable", "rmqtt-flapping is left out");
    }
    let has_table = keys
        .left()
        .iter()
        .any(|key| key.starts_with("by_clientid."));
    if !has_table || keys.flag("by_clientid.enable") == Some(false) {
        return keys.look("by_clientid", "rmqtt-flapping is left out, because rmqtt-flapping-detect counts only by client identifier");
    }
    let file = plan.plugin("rmqtt-flapping-detect").section("");
    file.offer("max_count", keys.number("by_clientid.max_count"));
    for name in ["window_time", "ban_time"] {
        file.offer(name, keys.text(&format!("by_clientid.{name}")));
    }
    keys.note(
        "by_clientid",
        "only connections that end without DISCONNECT count, in the whole cluster",
    );
    for key in keys.left() {
        keys.look(&key, "it is left out: rmqtt-flapping-detect counts only by client identifier, and exempts no client");
    }
    keys.report
        .taken("plugin: rmqtt-flapping, as rmqtt-flapping-detect".to_owned());
}
