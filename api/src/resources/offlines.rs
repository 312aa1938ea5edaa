//! `/clients/offlines`: lists and ends sessions whose client is not connected.
//!
//! A client whose identifier is `offlines` is at `/client?clientid=offlines`.

use std::ops::Range;
use std::time::Instant;

use axum::extract::State;
use axum::response::Response;
use futures::future::join_all;
use raftmq_api_types::{ClientJson, Code};
use raftmq_net::connect_request::RESERVED_PREFIX;
use raftmq_telemetry::event::administrator;
use schemars::JsonSchema;
use serde::Serialize;

use super::clients::{filter, page, parameters, queue_parameters};
use crate::api::{Api, Consistency};
use crate::endpoints::Endpoints;
use crate::error::ApiError;
use crate::http::parameters::Parameters;
use crate::node::{ClientField, ClientFilter, ClientQuery, Owners, Search};
use crate::openapi::{Header, Operation, query};
use crate::replicated::ReplicationError;
use crate::reply::{self, Qualifiers};

/// Sessions that one request ends at the same time: enough to fill entries of the log, few enough to
/// leave capacity for the clients' proposals.
const ENDED_AT_ONCE: usize = 128;

/// The Unix seconds of the years 1973 to 5138. A larger number is in a finer unit, and a smaller one is a duration or
/// a date without its hyphens.
const PLAUSIBLE_SECONDS: Range<u64> = 100_000_000..100_000_000_000;

/// Beside one of these, an empty `_like_` is the unused field of a form. Alone, it is more likely an unset variable.
const CONDITIONS: [&str; 12] = [
    "_gte_mqueue_len",
    "_lte_mqueue_len",
    "clientid",
    "username",
    "ip_address",
    "listener",
    "_like_clientid",
    "_like_username",
    "_gte_created_at",
    "_lte_created_at",
    "_gte_connected_at",
    "_lte_connected_at",
];

const END_DETAIL: &str = "A client that comes back in between keeps its session, and so does a bridge of this cluster \
    unless the query names it. The length of a queue is checked just before its session ends. It includes the messages on \
    disk, and the unread ones of streams.";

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
            .query(queue_parameters())
            .query([
                query::boolean("connected", "Only false is accepted."),
                query::number(
                    "_limit",
                    u64::MAX,
                    "The most sessions to end, in the order of their client identifiers; 0: all.",
                ),
            ])
            .bulk_deletion()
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
    /// The sessions that were ended, or would be.
    count: u64,
    /// The time of a request or `_limit` was reached: ask again for the rest.
    has_more: bool,
    /// Present in a dry run, which deletes nothing.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    dry_run: bool,
}

/// Refuses the values that would select far more sessions than the caller meant.
fn check_conditions(parameters: &Parameters) -> Result<(), ApiError> {
    let refuse = |why: &str| {
        Err(ApiError::new(
            Code::InvalidParameter,
            format!("Nothing was changed: {why}."),
        ))
    };
    if parameters.boolean("connected")? == Some(true) {
        return refuse("this request ends only offline sessions, so 'connected' cannot be true");
    }
    let has_condition = CONDITIONS
        .iter()
        .any(|name| parameters.text(name).is_some_and(|value| !value.is_empty()));
    for name in ["_like_clientid", "_like_username"] {
        if !has_condition && parameters.text(name).is_some_and(|part| part.is_empty()) {
            return refuse(&format!("'{name}' is empty, and would match every session"));
        }
    }
    for name in [
        "_gte_created_at",
        "_lte_created_at",
        "_gte_connected_at",
        "_lte_connected_at",
    ] {
        let Some(number) = parameters
            .text(name)
            .and_then(|text| text.parse::<u64>().ok())
        else {
            continue;
        };
        // A small upper bound selects nothing, and the lower bounds 0 and 1 are ways to write "ever".
        let is_too_small =
            name.starts_with("_gte") && (2..PLAUSIBLE_SECONDS.start).contains(&number);
        if is_too_small || number >= PLAUSIBLE_SECONDS.end {
            return refuse(&format!(
                "'{name}' is {number}, but takes Unix seconds or YYYY-MM-DD HH:MM:SS, not milliseconds or a duration"
            ));
        }
    }
    Ok(())
}

/// The session of a stopped bridge holds its unsent messages, so a clean-up of devices must not end it.
fn names_bridges(filter: &ClientFilter) -> bool {
    let names = [
        &filter.client_id,
        &filter.like_client_id,
        &filter.username,
        &filter.like_username,
    ];
    let mut names = names.into_iter().flatten();
    names.any(|name| name.starts_with("$bridge")) || filter.listener.is_some()
}

/// The conditions on the length of a backlog.
#[derive(Clone, Copy)]
struct Lengths {
    least: Option<u64>,
    most: Option<u64>,
}

impl Lengths {
    /// A session stays if its length is in doubt.
    fn hold_for(self, api: &Api, client_id: &str) -> bool {
        if self.least.is_none() && self.most.is_none() {
            return true;
        }
        api.replicated()
            .backlog_length(client_id)
            .is_some_and(|length| {
                self.least.is_none_or(|least| *length.start() >= least)
                    && self.most.is_none_or(|most| *length.end() <= most)
            })
    }
}

/// Ends the matching sessions through the table, whichever node owns them and even if that node is down. A client that
/// reconnects meanwhile keeps its session.
async fn end(State(api): State<Api>, parameters: Parameters) -> Result<Response, ApiError> {
    check_conditions(&parameters)?;
    let query = ClientQuery {
        filter: offline(&parameters)?,
        ..Default::default()
    };
    let lengths = Lengths {
        least: parameters.number("_gte_mqueue_len")?,
        most: parameters.number("_lte_mqueue_len")?,
    };
    let ends_bridges = names_bridges(&query.filter);
    let limit = parameters.number::<u64>("_limit")?;
    let mut allowed = limit.filter(|limit| *limit > 0).unwrap_or(u64::MAX);
    let mut ended = Ended {
        dry_run: parameters.dry_run()?,
        ..Ended::default()
    };
    let until = Instant::now() + api.config().request_timeout;
    api.freshen(Consistency::Leader).await?;
    if lengths.least.or(lengths.most).is_some() {
        api.replicated().streams().caught_up().await;
    }
    let mut search = Search::new(api.replicated().sessions(), &query, Owners::All);
    loop {
        let mut client_ids = Vec::new();
        let has_more = search.advance(&mut |facts, _| {
            if query.selects(facts)
                && (ends_bridges || !facts.client_id.starts_with(RESERVED_PREFIX))
            {
                client_ids.push(facts.client_id.to_owned());
            }
        });
        client_ids.retain(|client_id| lengths.hold_for(&api, client_id));
        if client_ids.len() as u64 > allowed {
            client_ids.truncate(allowed as usize);
            ended.has_more = true;
        }
        allowed -= client_ids.len() as u64;
        ended.count += if ended.dry_run {
            client_ids.len() as u64
        } else {
            end_all(&api, &query, lengths, &client_ids).await?
        };
        ended.has_more |= has_more && Instant::now() >= until;
        if ended.has_more || !has_more {
            break;
        }
        tokio::task::yield_now().await;
    }
    if !ended.dry_run {
        let by = administrator().map(tracing::field::display);
        tracing::info!(
            count = ended.count,
            by,
            "an administrator ended offline sessions"
        );
    }
    let applied_index = Some(api.replicated().applied_index());
    Ok(Qualifiers {
        applied_index,
        ..Default::default()
    }
    .attach(reply::json(&ended)))
}

/// Ends those of the sessions that still match, and returns their number.
async fn end_all(
    api: &Api,
    query: &ClientQuery,
    lengths: Lengths,
    client_ids: &[String],
) -> Result<u64, ApiError> {
    let mut count = 0;
    for batch in client_ids.chunks(ENDED_AT_ONCE) {
        let ending = batch.iter().filter_map(|client_id| {
            let session = api.replicated().session(client_id)?;
            let matches = query.selects(&(&session.row).into()) && lengths.hold_for(api, client_id);
            matches.then(|| api.replicated().end_offline(client_id, session.epoch))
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
