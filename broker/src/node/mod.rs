//! One node of a cluster: `start` builds and wires the parts, and `stop` takes them down in order. No logic of
//! the parts is here.

mod accounts;
mod api_tokens;
mod bans;
mod budget_watch;
mod certificates;
mod cleanup;
mod client_row;
mod clock_source;
mod closed_listeners;
mod connectors;
mod connectors_view;
mod consumer_groups;
mod control;
mod data_dir;
mod drain;
mod dry_run;
mod example_commands;
mod explain;
mod explain_access;
mod fingerprints;
mod health;
mod history;
mod http;
mod latencies;
mod listener_reports;
mod listing;
mod local;
mod longest_queues;
mod member_status;
mod members;
mod memory;
mod offline_subscriptions;
mod plugins;
mod preparation;
pub(crate) mod private_files;
mod progress;
mod protection_watch;
mod protections;
mod query_threads;
mod queue_list;
mod queue_view;
mod reload;
mod replicated;
mod replies;
mod retained;
mod sampling;
mod sessions;
mod settings_view;
mod start;
mod start_error;
mod stop;
mod streams;
mod suspensions;
mod traffic;
mod unread;
mod upgrade_step;
mod user_login;
mod vitals;
mod watching;

pub use memory::suit_allocator_to_budget;
use raftmq_api::{Api, Phase};
use raftmq_engine::{Engine, Lifecycle};
use raftmq_plugins::PluginRegistry;
use raftmq_store::health::NodeHealth;
use std::{collections::BTreeMap, net::SocketAddr, sync::Arc};
use tokio::{sync::watch, task::JoinHandle};

pub(crate) use accounts::use_protocol_for;
pub(crate) use connectors::targets;
pub use http::HttpEndpoint;
pub use preparation::{check, check_converted};
pub(crate) use protection_watch::PLUGIN_LOADS_APPLIED_AFTER;
pub use start_error::StartError;

/// A running node.
pub struct Node {
    api: Api,
    engine: Arc<Engine>,
    plugins: Arc<PluginRegistry>,
    lifecycle: Lifecycle,
    addresses: Addresses,
    http: HttpEndpoint,
    phase: watch::Sender<Phase>,
    servers: Vec<JoinHandle<()>>,
    supervision: raftmq_connector_runner::Supervision,
    client_history: Arc<history::ClientHistory>,
    /// The threads that serve the HTTP API, including the queries that other nodes send for it.
    query_threads: query_threads::QueryThreads,
    stop_timeout: std::time::Duration,
}

/// The listening addresses of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Addresses {
    /// MQTT over TCP, unless `mqtt.listen` is off.
    pub mqtt: Option<SocketAddr>,
    /// HTTP API.
    pub http: SocketAddr,
    /// Other nodes.
    pub rpc: SocketAddr,
}

impl Node {
    /// The node's listening addresses.
    pub fn addresses(&self) -> Addresses {
        self.addresses
    }

    /// How a local client reaches the HTTP API.
    pub fn http(&self) -> HttpEndpoint {
        self.http
    }

    /// The node's state as a member of its cluster.
    pub fn health(&self) -> NodeHealth {
        health::of_member(&self.engine)
    }

    /// The addresses of the cluster's members, by node id. Empty until the node belongs to a cluster.
    pub fn members(&self) -> BTreeMap<u64, String> {
        self.engine.store.members()
    }

    /// Resolves, with the reason, when the node has a fatal error.
    pub async fn failed(&self) -> String {
        self.engine.store.failed().await
    }
}
