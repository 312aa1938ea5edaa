//! `/client/queue`: reads and empties the queue of a persistent session. Every node has a copy of it.

use axum::extract::State;
use axum::response::Response;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use raftmq_api_types::{Code, QueuePage, QueuedMessage};
use raftmq_telemetry::event::administrator;
use schemars::JsonSchema;
use serde::Serialize;

use super::clients::session;
use crate::api::Api;
use crate::endpoints::Endpoints;
use crate::error::ApiError;
use crate::http::parameters::Parameters;
use crate::http::segment::Named;
use crate::openapi::{Operation, query};
use crate::replicated::cleanup::{CleanupError, KnownQueued};
use crate::reply;

const READ_DETAIL: &str = "The oldest message comes first, and none is removed. A page of large messages ends \
    before its limit.";
const PURGE_DETAIL: &str = "Withheld messages are deleted, too. The session and its subscriptions stay. So do \
    QoS 2 messages that the client may have seen.";

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    let reading = Operation::json::<QueuePage>(
        "get_client_queue",
        "Return the queued messages of a persistent session",
    )
    .detail(READ_DETAIL)
    .query([
        query::clientid(),
        query::number(
            "after",
            u64::MAX,
            "The `number` of the last message of the page before.",
        )
        .default(0),
        query::limit("limit"),
    ])
    .consistent()
    .needs_full_token()
    .fails([Code::UnknownClient, Code::NoQueue]);
    let purging = Operation::json::<Purged>(
        "purge_client_queue",
        "Delete the queued messages of a persistent session",
    )
    .detail(PURGE_DETAIL)
    .query([query::clientid()])
    .bulk_deletion()
    .fails([
        Code::UnknownClient,
        Code::NoQueue,
        Code::ChangeRefused,
        Code::NoLeader,
    ]);
    endpoints
        .get("/client/queue", read, reading)
        .delete("/client/queue", purge, purging)
}

fn queued_message(message: KnownQueued) -> QueuedMessage {
    QueuedMessage {
        number: message.number,
        topic: message.topic,
        qos: message.qos,
        client_id: message.client_id,
        queued_at_ms: message.queued_at_ms,
        in_flight: message.in_flight,
        payload: BASE64_STANDARD.encode(&message.payload),
        payload_len: message.payload.len(),
    }
}

#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "PurgedMessages")]
struct Purged {
    /// The messages that were deleted, or would be.
    count: u64,
    /// Present in a dry run, which deletes nothing.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    dry_run: bool,
}

async fn read(
    State(api): State<Api>,
    Named(client_id): Named,
    parameters: Parameters,
) -> Result<Response, ApiError> {
    let after = parameters.number("after")?.unwrap_or(0);
    let limit = parameters.bounded("limit")? as usize;
    api.freshen(parameters.consistency()?).await?;
    session(&api, &client_id)?;
    let bytes_max = api.config().message_page_bytes();
    let piece = api
        .replicated()
        .queue_after(&client_id, after, limit, bytes_max)
        .await?;
    Ok(reply::json(&QueuePage {
        count: piece.count,
        bytes: piece.bytes,
        on_disk: Some(piece.on_disk).filter(|count| *count > 0),
        denied: Some(piece.denied).filter(|count| *count > 0),
        withheld: Some(piece.withheld).filter(|count| *count > 0),
        withheld_until_ms: piece.withheld_until_ms,
        items: piece.found.into_iter().map(queued_message).collect(),
        has_more: piece.has_more,
    }))
}

async fn purge(
    State(api): State<Api>,
    Named(client_id): Named,
    parameters: Parameters,
) -> Result<Response, ApiError> {
    let dry_run = parameters.dry_run()?;
    session(&api, &client_id)?;
    if dry_run {
        let count = api.replicated().purgeable(&client_id)?;
        return Ok(reply::json(&Purged { count, dry_run }));
    }
    let count = api.replicated().purge_queue(&client_id).await?;
    let by = administrator().map(tracing::field::display);
    tracing::info!(client_id, count, by, "an administrator emptied a queue");
    Ok(reply::json(&Purged { count, dry_run }))
}

impl From<CleanupError> for ApiError {
    fn from(error: CleanupError) -> ApiError {
        let code = match error {
            CleanupError::NoQueue => Code::NoQueue,
            CleanupError::Refused(_) => Code::ChangeRefused,
            CleanupError::NotReplicated(_) => Code::NoLeader,
            CleanupError::Damaged => Code::InternalError,
        };
        ApiError::new(code, error.to_string())
    }
}
