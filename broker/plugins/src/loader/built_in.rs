//! Plugins of RMQTT that are part of every node here: they are listed, and cannot be changed.

use raftmq_plugin_api::{Extensions, IgnoredSettings, Mistake, Plugin, Prepared, file};
use serde::Deserialize;
use serde_json::{Value, json};
use std::net::IpAddr;

/// The cluster settings of RMQTT's file.
const OF_A_CLUSTER: [IgnoredSettings; 1] = [IgnoredSettings {
    names: &[
        "compression",
        "health",
        "laddr",
        "leader_id",
        "message_type",
        "node_grpc_addrs",
        "node_grpc_batch_size",
        "node_grpc_circuit_breaker_enabled",
        "node_grpc_circuit_failure_threshold",
        "node_grpc_circuit_half_open_success_threshold",
        "node_grpc_circuit_reset_timeout",
        "node_grpc_client_concurrency_limit",
        "node_grpc_client_timeout",
        "raft",
        "raft_peer_addrs",
        "task_exec_queue_max",
        "task_exec_queue_workers",
        "try_lock_timeout",
        "verify_addr",
        "worker_threads",
    ],
    instead: "the cluster is set up in the node's own configuration, by cluster.peers and its like",
}];

/// A built-in plugin.
pub(crate) struct BuiltIn {
    name: &'static str,
    description: &'static str,
    attributes: Value,
    ignored: &'static [IgnoredSettings],
}

impl BuiltIn {
    /// The counters and gauges behind `/metrics` and `/stats`.
    pub fn counter() -> BuiltIn {
        BuiltIn {
            name: "rmqtt-counter",
            description: "Counters and gauges of everything that happens",
            attributes: json!({}),
            ignored: &[],
        }
    }

    /// The replicated table.
    pub fn cluster(members: &[String]) -> BuiltIn {
        BuiltIn {
            name: "rmqtt-cluster-raft",
            description: "Sessions, subscriptions, routes and retained messages replicated by Raft",
            attributes: json!({"members": members}),
            ignored: &OF_A_CLUSTER,
        }
    }
}

/// A built-in plugin has no settings.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {}

/// The cluster nodes that RMQTT's file lists.
#[derive(Deserialize)]
struct Named {
    #[serde(default)]
    node_grpc_addrs: Vec<String>,
}

impl BuiltIn {
    /// Refuses a file that lists a cluster while this node has no peers: the node would silently form a cluster of its
    /// own. RMQTT's default file lists only loopback addresses and is accepted, because single nodes have it too.
    fn check_nodes(&self, text: &str) -> Result<(), String> {
        let Named { node_grpc_addrs } = file::parse(text)?;
        let members = self.attributes["members"].as_array().map_or(0, Vec::len);
        let is_elsewhere = |address: &String| !is_this_machine(address);
        if members != 1 || node_grpc_addrs.len() < 2 || !node_grpc_addrs.iter().any(is_elsewhere) {
            return Ok(());
        }
        let why = "these are several nodes, and this node's own configuration names no other: say there in \
                   cluster.peers who they are, or take this setting out";
        Err(Mistake::new("node_grpc_addrs", why).render(text))
    }
}

/// Whether `id@host:port` names a loopback address.
fn is_this_machine(address: &str) -> bool {
    let (_, place) = address.split_once('@').unwrap_or(("", address));
    let host = place.rsplit_once(':').map_or(place, |(host, _)| host);
    let host = host.trim_matches(['[', ']']);
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

struct PreparedBuiltIn(Value);

impl Plugin for BuiltIn {
    fn name(&self) -> &'static str {
        self.name
    }

    fn description(&self) -> &'static str {
        self.description
    }

    fn is_immutable(&self) -> bool {
        true
    }

    fn ignored_settings(&self) -> &'static [IgnoredSettings] {
        self.ignored
    }

    fn prepare(&self, text: &str) -> Result<Box<dyn Prepared>, String> {
        let File {} = file::parse_without(self.ignored, text)?;
        self.check_nodes(text)?;
        Ok(Box::new(PreparedBuiltIn(self.attributes.clone())))
    }
}

impl Prepared for PreparedBuiltIn {
    fn config(&self) -> Value {
        self.0.clone()
    }

    fn attributes(&self) -> Value {
        self.0.clone()
    }

    fn extend(&self, _: &mut Extensions) {}
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_without_peers_refuses_an_rmqtt_cluster_file() {
        let text = "raft.heartbeat = '100ms'\nnode_grpc_addrs = ['1@a:1', '2@b:1', '3@c:1']";
        let problem = |members: &[&str]| {
            let members: Vec<_> = members.iter().map(|member| (*member).to_owned()).collect();
            BuiltIn::cluster(&members).prepare(text).err()
        };
        assert_eq!(problem(&["1@a:1", "2@b:1", "3@c:1"]), None);
        let alone = problem(&["1@a:1"]).expect("refused");
        assert!(alone.starts_with("line 2: node_grpc_addrs: "), "{alone}");
        assert!(alone.contains("cluster.peers"), "{alone}");
        let local = "node_grpc_addrs = ['1@127.0.0.1:1', '2@localhost:1', '3@[::1]:1']";
        let alone = BuiltIn::cluster(&["1@a:1".to_owned()]);
        assert_eq!(alone.prepare(local).err(), None);
    }
}
