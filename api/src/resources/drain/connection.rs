//! `/client/connection`: disconnects one client, and keeps its session.

use axum::extract::State;
use axum::response::Response;
use raftmq_api_types::Code;
use raftmq_telemetry::event::administrator;

use crate::api::Api;
use crate::endpoints::Endpoints;
use crate::error::ApiError;
use crate::http::segment::Named;
use crate::node::{NodeError, Selection};
use crate::openapi::{Operation, Text, query};
use crate::reply;
use crate::resources::clients::session;

const DETAIL: &str = "An MQTT 5 client gets DISCONNECT with reason 0x98. As after a lost connection, the will is \
    published, and a session that is not persistent ends.";

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    let operation = Operation::text(
        "disconnect_client",
        "Disconnect a client and keep its session",
        Text::Ok,
    )
    .detail(DETAIL)
    .query([query::clientid()])
    .asks_a_node()
    .fails([
        Code::UnknownClient,
        Code::ClientOffline,
        Code::ChangeRefused,
    ]);
    endpoints.delete("/client/connection", disconnect, operation)
}

async fn disconnect(State(api): State<Api>, Named(client_id): Named) -> Result<Response, ApiError> {
    let offline = || ApiError::new(Code::ClientOffline, "The client is not connected.");
    let row = session(&api, &client_id)?.row;
    let owner = api
        .known_member(row.node_id)
        .ok()
        .filter(|_| row.connected)
        .ok_or_else(offline)?;
    let selection = Selection::ClientId(client_id.clone());
    match api
        .ask(&owner, |node| {
            Box::pin(async move { node.disconnect(selection).await })
        })
        .await
    {
        Ok(()) => {
            let from = administrator().map(tracing::field::display);
            tracing::info!(client_id, from, "an administrator disconnected a client");
            Ok(reply::text("ok"))
        }
        Err(NodeError::ClientOffline) => Err(offline()),
        Err(error) => {
            let load = api
                .ask(&owner, |node| Box::pin(async move { node.drain().await }))
                .await;
            if load.is_ok_and(|load| load.rebalance.is_none()) {
                let message = format!(
                    "Node {} has the client, and needs an upgrade for this request.",
                    owner.id
                );
                return Err(ApiError::new(Code::ChangeRefused, message));
            }
            Err(error.into())
        }
    }
}
