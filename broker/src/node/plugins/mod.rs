//! Connects the plugins to this node: the list of all plugins, their [`Host`](raftmq_plugin_api::Host), and the
//! one plugin that configures the node itself.

mod backlog;
#[cfg(test)]
mod examples;
mod host;
mod http_api;
#[cfg(test)]
mod rmqtt_files;

pub(super) use host::NodeHost;
pub(super) use http_api::{HttpControl, HttpSettings};

use raftmq_connector_rmqtt::RmqttBridges;
use raftmq_plugin_api::Plugin;
use raftmq_plugins::Setup;
use std::sync::Arc;

/// All plugins of a node, and the task of those that define connectors. Each bridge is a crate of its own.
pub(super) fn all(setup: &Setup, http: Arc<HttpControl>) -> (Vec<Box<dyn Plugin>>, RmqttBridges) {
    let mut plugins = raftmq_plugins::all(setup);
    plugins.extend(raftmq_connector_mqtt::plugins(
        &setup.host,
        setup.compatibility,
        setup.packet_bytes_max,
    ));
    let bridges = RmqttBridges::new(setup.host.clone(), &super::connectors::targets());
    plugins.extend(bridges.plugins());
    plugins.push(Box::new(http_api::HttpApi(http)));
    (plugins, bridges)
}
