//! Connects the plugins to this node: the list of all plugins, their [`Host`](raftmq_plugin_api::Host), and the
//! one plugin that configures the node itself.

#[cfg(test)]
mod examples;
mod host;
mod http_api;
#[cfg(test)]
mod rmqtt_files;

pub(super) use host::NodeHost;
pub(super) use http_api::{HttpControl, HttpSettings};

use raftmq_plugin_api::Plugin;
use raftmq_plugins::Setup;
use std::sync::Arc;

/// All plugins of a node. Each connector is a crate of its own, and has a line here.
pub(super) fn all(setup: &Setup, http: Arc<HttpControl>) -> Vec<Box<dyn Plugin>> {
    let mut plugins = raftmq_plugins::all(setup);
    plugins.extend(raftmq_connector_mqtt::plugins(
        &setup.host,
        setup.compatibility,
    ));
    plugins.push(Box::new(http_api::HttpApi(http)));
    plugins
}
