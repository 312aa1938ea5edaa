//! `/nodes/{node}/settings`: the listeners and settings of one node, without secrets.

use axum::extract::State;
use axum::response::Response;
use raftmq_api_types::{ListenerRow, NodeSettings, SettingRow};

use crate::api::Api;
use crate::endpoints::Endpoints;
use crate::error::ApiError;
use crate::http::segment::NodeSegment;
use crate::openapi::Operation;
use crate::reply;

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    let summary =
        "Return the listeners and settings with which a node has started, without secrets";
    let operation = Operation::json::<NodeSettings>("get_node_settings", summary);
    endpoints.get("/nodes/{node}/settings", show, operation)
}

async fn show(
    State(api): State<Api>,
    NodeSegment(node_id): NodeSegment,
) -> Result<Response, ApiError> {
    let member = api.known_member(node_id)?;
    let answer = api
        .ask(&member, |node| {
            Box::pin(async move { node.settings().await })
        })
        .await?;
    let listeners = answer.listeners.into_iter().map(|listener| ListenerRow {
        name: listener.name,
        transport: listener.transport,
        address: listener.address,
    });
    let settings = answer.settings.into_iter().map(|setting| SettingRow {
        key: setting.key,
        value: setting.value,
        origin: setting.origin,
    });
    Ok(reply::json(&NodeSettings {
        node_id,
        listeners: listeners.collect(),
        settings: settings.collect(),
    }))
}
