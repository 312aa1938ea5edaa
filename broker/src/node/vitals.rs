//! A node's vitals and features, for the HTTP API.

use super::{budget_watch, certificates, queue_view, sampling::Sampler};
use raftmq_api::{
    Phase,
    node::{FeaturesReply, LinkVitals, VitalsReply},
};
use raftmq_config::Durability;
use raftmq_engine::Engine;
use raftmq_plugins::PluginRegistry;
use raftmq_telemetry::machine;
use std::time::Duration;

/// This node's readiness and the main figures that operators monitor.
pub(super) fn vitals(
    engine: &Engine,
    sampler: &Sampler,
    phase: Phase,
    uptime: Duration,
    started_at_ms: u64,
) -> VitalsReply {
    let status = engine.store.status();
    let links = engine.links.at_work();
    let links = links.iter().map(|link| LinkVitals {
        peer_id: link.peer(),
        held_bytes: link.held_bytes() as u64,
        window_bytes: link.window_bytes() as u64,
    });
    let (health, report) = sampler.health.observe(engine);
    VitalsReply {
        not_ready: health.to_string(),
        health: Some(report),
        members: status
            .members
            .iter()
            .map(super::member_status::member_state)
            .collect(),
        leader_id: status.leader,
        term: status.term,
        applied_index: status.applied_index,
        uptime_seconds: uptime.as_secs(),
        resident_memory_bytes: machine::resident_memory_bytes(),
        sockets: engine.entrance.admission.open() as u64,
        sockets_max: engine.entrance.admission.open_max() as u64,
        links: links.collect(),
        tls_usages: certificates::usages(),
        started_at_ms,
        clock: engine.store.clock(),
        stalls: None,
        follows_planned_stop: false,
        latencies: Vec::new(),
        queues: Some(queue_view::state(engine)),
        memory: Some(budget_watch::state(engine)),
        backlog: Some(sampler.backlog()),
        arrivals: Some(sampler.arrivals()),
        draining: phase == Phase::Draining || engine.draining.order().is_some(),
        delays: engine.store.delays(),
        is_drained_automatically: is_drained_automatically(engine),
        is_drained_and_behind: engine.draining.order().is_some() && !health.state.is_current(),
    }
}

fn is_drained_automatically(engine: &Engine) -> bool {
    engine
        .draining
        .order()
        .is_some_and(|drain| drain.is_automatic)
}

/// The plugin that subscribes clients to topics.
const AUTO_SUBSCRIPTION: &str = "rmqtt-auto-subscription";

/// The features that this node offers with the currently active plugins.
pub(super) async fn features(engine: &Engine, plugins: &PluginRegistry) -> FeaturesReply {
    let settings = &engine.settings;
    let plugins = plugins.rows().await;
    let mut listeners = engine.listeners.iter();
    let is_active = |name: &str| plugins.iter().any(|row| row.name == name && row.active);
    FeaturesReply {
        retain: settings.retain_available && engine.extensions.current().retain.is_some(),
        message_storage: engine.extensions.current().message_storage.is_some()
            || listeners.any(|listener| listener.settings.durability == Durability::Disk),
        session_storage: true,
        delayed: settings.delayed_publish,
        shared_subscription: settings.shared_subscription_available,
        auto_subscription: is_active(AUTO_SUBSCRIPTION),
    }
}
