//! `/clients/offlines`: lists and ends sessions whose client is not connected.
//!
//! A client whose identifier is `offlines` is at `/client?clientid=offlines`.

use std::time::Instant;

use axum::extract::State;
use axum::response::Response;
use futures::future::join_all;
use raftmq_api_types::{ClientJson, Code};
use schemars::JsonSchema;
use serde::Serialize;

use super::clients::{filter, page, parameters, queue_parameters};
use crate::api::Api;
use crate::endpoints::Endpoints;
use crate::error::ApiError;
use crate::http::parameters::Parameters;
use crate::node::{ClientField, ClientFilter, ClientQuery, Owners, Search};
use crate::openapi::{Header, Operation};
use crate::replicated::{KnownSession, ReplicationError};
use crate::reply::{self, Qualifiers};

/// Sessions that one request ends at the same time: enough to fill entries of the log, few enough to
/// leave capacity for the clients' proposals.
const ENDED_AT_ONCE: usize = 128;

const END_DETAIL: &str = "A client that comes back in between keeps its session. Sessions cannot \
    be ended by the lengths of their queues: _gte_mqueue_len and _lte_mqueue_len are 400.";

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    endpoints
        .get(
            "/clients/offlines",
            list,
            Operation::json::<Vec<ClientJson<'static>>>(
                "get_offlines",
                "Return the offline sessions of the cluster that match the query",
            )
            .query(parameters())
            .query(queue_parameters())
            .paged()
            .sorted::<ClientField>()
            .consistent()
            .header(Header::UnreachableNodes),
        )
        .delete(
            "/clients/offlines",
            end,
            Operation::json::<Ended>(
                "kick_offlines",
                "End the offline sessions of the cluster that match the query",
            )
            .detail(END_DETAIL)
            .query(parameters())
            .refuses(["_gte_mqueue_len", "_lte_mqueue_len"])
            .fails([Code::NoLeader])
            .header(Header::AppliedIndex),
        )
}

fn offline(parameters: &Parameters) -> Result<ClientFilter, ApiError> {
    Ok(ClientFilter {
        connected: Some(false),
        ..filter(parameters)?
    })
}

async fn list(State(api): State<Api>, parameters: Parameters) -> Result<Response, ApiError> {
    page(&api, &parameters, offline(&parameters)?).await
}

#[derive(Debug, Default, Serialize, JsonSchema)]
#[schemars(rename = "EndedSessions")]
struct Ended {
    /// Sessions ended.
    count: u64,
    /// The time of a request was up before all had been looked at: ask again for the rest.
    has_more: bool,
}

/// Ends the matching sessions through the table, whichever node owns them and even if that node is down. A client that
/// reconnects meanwhile keeps its session. `_limit` does not apply.
async fn end(State(api): State<Api>, parameters: Parameters) -> Result<Response, ApiError> {
    let query = ClientQuery {
        filter: offline(&parameters)?,
        limit: u32::MAX,
        ..Default::default()
    };
    // The table ends a session without knowing its queue, which may have got a message since it was selected.
    if query.filters_queues() {
        let message = "Sessions cannot be ended by the length of their queues. Leave out _gte_mqueue_len and _lte_mqueue_len.";
        return Err(ApiError::new(Code::InvalidParameter, message));
    }
    let until = Instant::now() + api.config().request_timeout;
    let mut ended = Ended::default();
    let mut search = Search::new(api.replicated().sessions(), &query, Owners::All);
    loop {
        let mut client_ids = Vec::new();
        ended.has_more = search.advance(&mut |facts, _| {
            if query.selects(facts) {
                client_ids.push(facts.client_id.to_owned());
            }
        });
        let sessions = client_ids
            .iter()
            .filter_map(|id| api.replicated().session(id));
        let matching = sessions.filter(|session| query.selects(&(&session.row).into()));
        ended.count += end_all(&api, matching.collect()).await?;
        if !ended.has_more || Instant::now() >= until {
            break;
        }
        tokio::task::yield_now().await;
    }
    let applied_index = Some(api.replicated().applied_index());
    Ok(Qualifiers {
        applied_index,
        ..Default::default()
    }
    .attach(reply::json(&ended)))
}

/// Returns the number of sessions ended.
async fn end_all(api: &Api, sessions: Vec<KnownSession>) -> Result<u64, ApiError> {
    let mut count = 0;
    for batch in sessions.chunks(ENDED_AT_ONCE) {
        let ending = batch.iter().map(|session| {
            let client_id = &session.row.client_id;
            api.replicated().end_offline(client_id, session.epoch)
        });
        for outcome in join_all(ending).await {
            count += u64::from(outcome.map_err(failed)?);
        }
    }
    Ok(count)
}

fn failed(error: ReplicationError) -> ApiError {
    let message = format!("Some offline sessions may be left: {error}. Send the request again.");
    ApiError::new(Code::NoLeader, message)
}
