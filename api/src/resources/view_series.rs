//! The states and vitals of the nodes and the verdict on the cluster, for Prometheus.

use raftmq_store::health::{ClusterView, NodeState};

use super::exposition::{Exposition, Labels};
use crate::cluster::view;
use crate::node::VitalsReply;

pub(super) fn tell_vitals(
    exposition: &mut Exposition,
    node: &Labels,
    id: u64,
    vitals: &VitalsReply,
) {
    let state = view::reported(vitals.health.as_ref()).state;
    tell_state(exposition, node.clone(), state);
    for (name, help, value) in [
        (
            "raftmq_ready",
            "Whether the node takes clients (1) or not (0).",
            u64::from(state.takes_clients()),
        ),
        (
            "raftmq_draining",
            "Whether the node takes no clients because it is drained or stops (1) or not (0).",
            u64::from(vitals.draining),
        ),
        (
            "raftmq_auto_drained",
            "Whether the cluster has drained the node because it is slow (1) or not (0).",
            u64::from(vitals.is_drained_automatically),
        ),
        (
            "raftmq_drained_behind",
            "Whether the node is drained and its copy of the data is not current (1) or not (0).",
            u64::from(vitals.is_drained_and_behind),
        ),
        (
            "raftmq_has_leader",
            "Whether the node is in contact with a leader that has a majority (1) or not (0).",
            u64::from(vitals.leader_id.is_some()),
        ),
        (
            "raftmq_is_leader",
            "Whether the node leads a majority (1) or not (0).",
            u64::from(vitals.leader_id == Some(id)),
        ),
        ("raftmq_raft_term", "Raft's term.", vitals.term),
        (
            "raftmq_applied_index",
            "The last entry of the replicated log that the node has applied to its cluster state.",
            vitals.applied_index,
        ),
        (
            "raftmq_uptime_seconds",
            "Time since the process started.",
            vitals.uptime_seconds,
        ),
        (
            "raftmq_process_resident_memory_bytes",
            "Memory that the process holds.",
            vitals.resident_memory_bytes,
        ),
        (
            "raftmq_sockets",
            "Open sockets of MQTT clients.",
            vitals.sockets,
        ),
        (
            "raftmq_sockets_limit",
            "Sockets of MQTT clients that there may be.",
            vitals.sockets_max,
        ),
    ] {
        exposition.gauge(name, help, node.clone(), value as f64);
    }
    let help = "When the process started, seconds since 1970; changes with each start only.";
    let started = vitals.started_at_ms as f64 / 1_000.0;
    exposition.gauge(
        "raftmq_process_start_time_seconds",
        help,
        node.clone(),
        started,
    );
    let help =
        "Whether the previous process was told to stop (1), or has failed or is unknown (0).";
    let is_planned = f64::from(u8::from(vitals.follows_planned_stop));
    exposition.gauge(
        "raftmq_process_start_planned",
        help,
        node.clone(),
        is_planned,
    );
}

fn tell_state(exposition: &mut Exposition, mut labels: Labels, state: NodeState) {
    labels.push(("state", state.word().to_owned()));
    let help = "Always 1. The label is the present state of the node.";
    exposition.gauge("raftmq_node_state", help, labels, 1.0);
}

pub(super) fn tell_verdict(exposition: &mut Exposition, view: &ClusterView) {
    let help = "Whether clients can connect and publish (1) or not (0).";
    exposition.gauge(
        "raftmq_cluster_available",
        help,
        Vec::new(),
        view.serves().into(),
    );
}
