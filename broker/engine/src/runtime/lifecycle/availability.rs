//! Shows whether this node takes clients: to load balancers by its MQTT ports, and to the other nodes by its capacity.
//!
//! Many load balancers check only TCP, or notice only a refused connection. They would keep sending clients to a node
//! whose ports are open, and one that hashes the client's address would never try another node.

use crate::node::engine::Engine;
use raftmq_config::Config;
use raftmq_net::{connection_limit::ConnectionLimit, listener::Listener};
use raftmq_platform::clock::until_tick;
use raftmq_proto::v1::Capacity;
use raftmq_telemetry::log_limit::LogLimit;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

/// The polling interval, which the node's other periodic tasks share.
const POLL: Duration = Duration::from_millis(200);
/// The ports close when the node has admitted nobody for this long. An election or an ordinary start takes less, and
/// their clients wait for their CONNACK instead.
const CLOSE_AFTER: Duration = Duration::from_secs(5);

pub(super) struct Availability {
    engine: Arc<Engine>,
    keeps_ports_open: bool,
    refuses_since: Option<Instant>,
    failures: LogLimit,
}

impl Availability {
    pub(super) fn new(config: &Config, engine: &Arc<Engine>) -> Self {
        Self {
            engine: engine.clone(),
            keeps_ports_open: config.mqtt.keep_ports_open,
            refuses_since: None,
            failures: LogLimit::new(1),
        }
    }

    /// Runs until the node stops.
    pub(super) async fn run(mut self) {
        let mut stopping = self.engine.stopping.clone();
        let mut drain = self.engine.store.own_drain();
        loop {
            if !self.keeps_ports_open {
                self.update_ports();
            }
            self.engine.store.report_capacity(capacities(&self.engine));
            tokio::select! {
                () = tokio::time::sleep(until_tick(POLL)) => {}
                Ok(()) = drain.changed() => {}
                _ = stopping.wait_for(|stops| *stops) => return,
            }
        }
    }

    fn update_ports(&mut self) {
        let engine = &self.engine;
        if admits_clients(engine) || engine.redirects_clients() {
            self.refuses_since = None;
            return self.open_ports();
        }
        let since = self.refuses_since.get_or_insert_with(Instant::now);
        // Without a lease, the order can be an old one from before a restart.
        let is_drained = engine.draining.order().is_some() && engine.lease.is_held();
        if is_drained || since.elapsed() >= CLOSE_AFTER {
            if !engine.entrance.ports.are_closed() {
                tracing::info!(
                    "the MQTT ports are closed until this node takes clients (mqtt.keep_ports_open)"
                );
            }
            engine.entrance.ports.close();
        }
    }

    fn open_ports(&self) {
        let ports = &self.engine.entrance.ports;
        if !ports.are_closed() {
            return;
        }
        match ports.open() {
            Ok(()) => tracing::info!("the MQTT ports are open again"),
            Err(error) if self.failures.admit(Instant::now()).is_some() => {
                tracing::warn!(%error, "an MQTT port does not open, and the node keeps trying; check whether another program has taken it");
            }
            Err(_) => {}
        }
    }
}

fn admits_clients(engine: &Engine) -> bool {
    engine.answers_connects() && !engine.settings.is_closed
}

/// The capacity of each listener, and of the whole node.
fn capacities(engine: &Engine) -> Vec<Capacity> {
    let entrance = &engine.entrance;
    let takes_clients = admits_clients(engine)
        && !entrance.ports.are_closed()
        && engine.store.health().state.takes_clients();
    let free_on_node = if takes_clients {
        entrance.free_connections(&engine.listeners)
    } else {
        0
    };
    let capacity = |name: &str, limit: &ConnectionLimit, free_by_memory: u64| Capacity {
        listener: name.to_owned(),
        open: limit.open() as u64,
        free: free_by_memory.min(limit.free() as u64).min(free_on_node),
    };
    let by_memory = |listener: &Arc<Listener>| entrance.connection_memory.free(listener.transport);
    let listeners = engine.listeners.iter();
    listeners
        .map(|listener| capacity(&listener.name, &listener.admission, by_memory(listener)))
        .chain([capacity("", &entrance.admission, free_on_node)])
        .collect()
}
