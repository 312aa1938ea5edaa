//! One module per resource of the HTTP API.

mod account_series;
mod accounts;
mod arrival_series;
pub(crate) mod backup;
mod banned;
mod bridge_series;
mod brokers;
mod certificate_series;
mod client_history;
mod client_json;
mod clients;
mod clock_series;
mod cluster;
mod commands;
mod connectors;
mod delayed;
mod deletion;
mod doctor_series;
mod drain;
mod explain;
mod exposition;
mod features;
mod flapping;
mod health;
mod health_check;
mod history;
mod index;
mod latencies;
mod listing;
mod log;
mod membership;
mod memory_series;
mod messages;
mod metrics;
mod mqtt;
mod nodes;
mod offlines;
mod peer_series;
mod plugins;
mod prometheus;
mod publication;
mod queue;
mod retains;
mod rmqtt_series;
mod routes;
mod settings;
mod share_groups;
mod stall_series;
mod stats;
pub(crate) mod streams;
mod subscriptions;
mod tail;
mod topics;
mod traffic;
mod view_series;

use std::sync::Arc;

use raftmq_api_types::{Row, SilentNode};

use crate::api::{Api, Member};
use crate::cluster::evidence::NodeEvidence;
use crate::endpoints::Endpoints;
use crate::node::NodeError;

pub use accounts::check_account;
pub(crate) use index::Catalogue;
pub use streams::{check_stream, check_stream_group};

/// All endpoints, in the order in which they are listed.
pub(crate) fn endpoints(endpoints: Endpoints, catalogue: &Arc<Catalogue>) -> Endpoints {
    let endpoints = health::endpoints(index::endpoints(endpoints, catalogue));
    let endpoints = drain::endpoints(nodes::endpoints(brokers::endpoints(endpoints)));
    let endpoints = client_history::endpoints(clients::endpoints(endpoints));
    let endpoints = share_groups::endpoints(subscriptions::endpoints(endpoints));
    let endpoints = banned::endpoints(mqtt::endpoints(routes::endpoints(endpoints)));
    let endpoints = accounts::endpoints(endpoints);
    let endpoints = membership::endpoints(cluster::endpoints(endpoints));
    let endpoints = settings::endpoints(latencies::endpoints(endpoints));
    let endpoints = backup::endpoints(explain::endpoints(endpoints));
    let endpoints = metrics::endpoints(stats::endpoints(endpoints));
    let endpoints = offlines::endpoints(retains::endpoints(endpoints));
    let endpoints = flapping::endpoints(delayed::endpoints(endpoints));
    let endpoints = deletion::endpoints(queue::endpoints(endpoints));
    let endpoints = connectors::endpoints(streams::endpoints(endpoints));
    let endpoints = features::endpoints(health_check::endpoints(endpoints));
    let endpoints = prometheus::endpoints(history::endpoints(endpoints));
    let endpoints = traffic::endpoints(messages::endpoints(endpoints));
    tail::endpoints(log::endpoints(plugins::endpoints(endpoints)))
}

fn row_of<T, A>(
    api: &Api,
    (member, answer): (Member, Result<A, NodeError>),
    shape: impl FnOnce(&Member, A) -> T,
) -> Row<T, SilentNode> {
    match answer {
        Ok(answer) => Row::Answer(shape(&member, answer)),
        Err(error) => Row::Missing(SilentNode {
            state: NodeEvidence::of_vitals(api, &member, Err(&error)).state_row(api),
            node_id: member.id,
            node_name: member.name,
            running: false,
            error: error.to_string(),
        }),
    }
}

/// The status of a node that answers, in both generations of the API.
const RUNNING: &str = "Running";
