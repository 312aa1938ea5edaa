//! The state of this node, and since when it has it.

use parking_lot::Mutex;
use raftmq_api::Phase;
use raftmq_engine::Engine;
use raftmq_plugin_api::NodeStatus;
use raftmq_proto::v1::HealthReport;
use raftmq_store::health::{NodeHealth, NodeState};
use raftmq_telemetry::clock::wall_clock_ms;
use tokio::sync::watch;

const DRAINING: &str = "draining: an operator wants this node's clients on other nodes";
const LIMPING: &str = "draining: this node keeps the others waiting, so it takes no clients until it is well (cluster.auto_drain)";

/// The state of this node as a member of its cluster.
pub(super) fn of_member(engine: &Engine) -> NodeHealth {
    let health = engine.store.health();
    if health.state.is_current() {
        if let Some(locked) = engine.entrance.lockouts.health() {
            return locked;
        }
        return match engine.draining.order() {
            Some(order) if order.is_automatic => NodeHealth::new(NodeState::Drained, LIMPING),
            Some(_) => NodeHealth::new(NodeState::Drained, DRAINING),
            // With `mqtt.closed`, a restore waits for readiness.
            None if engine.entrance.ports.are_closed() && !engine.settings.is_closed => {
                NodeHealth::new(NodeState::Starting, "its MQTT ports are not open yet")
                    .advising("If that lasts, its log names a port that another program has taken")
            }
            None => health,
        };
    }
    match engine.cluster_port.address_book.troubles().first() {
        // A node that forms a cluster names the trouble with each peer itself.
        Some((host, trouble)) if health.state != NodeState::NotJoined => {
            health.advising(format!("Also check DNS for {host}: {trouble}"))
        }
        _ => health,
    }
}

/// The state of this node for its plugins. They work on through a fault as long as the node holds its lease.
pub(super) fn for_plugins(engine: &Engine) -> NodeStatus {
    match of_member(engine).state {
        _ if !engine.lease.is_held() => NodeStatus::Unavailable,
        _ if *engine.stopping.borrow() => NodeStatus::Leaving,
        // The clients of its bridges could not connect.
        _ if engine.entrance.lockouts.is_locked() => NodeStatus::Leaving,
        NodeState::Serving => NodeStatus::Serving,
        NodeState::Drained => NodeStatus::Leaving,
        // The state of a fault hides a drain.
        _ if engine.draining.order().is_some() => NodeStatus::Leaving,
        _ => NodeStatus::Serving,
    }
}

/// Notes when the state changes. The sampler asks each second, so a shorter state can go unnoticed.
pub(super) struct HealthWatch {
    phase: watch::Receiver<Phase>,
    /// The latest state, and its start in Unix milliseconds.
    latest: Mutex<(NodeState, u64)>,
}

impl HealthWatch {
    pub fn new(phase: watch::Receiver<Phase>) -> Self {
        let latest = Mutex::new((NodeState::Starting, wall_clock_ms()));
        Self { phase, latest }
    }

    /// The present health, also in its form for other nodes.
    pub fn observe(&self, engine: &Engine) -> (NodeHealth, HealthReport) {
        let phase = *self.phase.borrow();
        let health = phase.health(|| of_member(engine));
        let mut latest = self.latest.lock();
        if latest.0 != health.state {
            *latest = (health.state, wall_clock_ms());
        }
        let report = health.report(latest.1);
        (health, report)
    }
}
