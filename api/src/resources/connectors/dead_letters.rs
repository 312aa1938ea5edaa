//! `/connectors/{name}/dead-letters`: the messages that their destination has refused.

use axum::response::Response;
use raftmq_store::ReadLimits;
use schemars::JsonSchema;
use serde::Serialize;

use super::find;
use super::operator::{FAILURES, Operator};
use crate::connectors::{ConnectorChange, ConnectorFault, KnownDeadLetter};
use crate::http::{code::Code, error::ApiError, parameters::Parameters, reply, segment::Segment};
use crate::openapi::{Operation, query};
use crate::resources::streams::{Message, freshen, precise_time};
use crate::router::Endpoints;

/// A page takes no further dead letter once their stored bytes have this size.
const PAGE_BYTES_MAX: usize = 512 << 10;
/// Parameters that would seem to select some of the dead letters.
const NARROWING: [&str; 5] = ["dry_run", "from", "until", "limit", "number"];

const PAGING: &str = "Pass `next` as `from` until `at_end` is true.";
const RESENDING: &str = "They are sent beside the new messages, with the present definition. One that fails again \
    becomes a new dead letter.";

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    let paging = Operation::json::<Page<'static>>(
        "get_dead_letters",
        "Return a page of a connector's dead letters",
    )
    .detail(PAGING)
    .needs_full_token()
    .query([
        query::number("from", u64::MAX, "The number of the first dead letter."),
        query::limit("limit"),
    ])
    .consistent()
    .fails([Code::UnknownConnector, Code::StreamUnreadable]);
    let of_all = |id, summary| {
        let of_query = [
            Code::InvalidParameter,
            Code::DuplicateParameter,
            Code::InvalidQuery,
        ];
        Operation::json::<Count>(id, summary)
            .refuses(NARROWING)
            .fails(FAILURES)
            .fails(of_query)
    };
    let resending = of_all(
        "resend_dead_letters",
        "Send all dead letters of a connector again",
    )
    .detail(RESENDING);
    let discarding = of_all(
        "discard_dead_letters",
        "Delete all dead letters of a connector",
    );
    endpoints
        .get("/connectors/{name}/dead-letters", read, paging)
        .delete("/connectors/{name}/dead-letters", discard, discarding)
        .post("/connectors/{name}/dead-letters/resend", resend, resending)
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "DeadLetterPage")]
struct Page<'a> {
    /// The oldest first.
    items: Vec<Letter<'a>>,
    /// The `from` of the next page.
    next: u64,
    /// Whether the page has reached the newest dead letter.
    at_end: bool,
}

/// The fields of a message of a stream, and why it was refused. An inbound message has the `sequence` 0.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "DeadLetter")]
struct Letter<'a> {
    /// Its number among the connector's dead letters, from 1.
    number: u64,
    /// RFC 3339.
    failed_at: String,
    reason: &'a str,
    /// Inbound: its place in the target.
    #[serde(skip_serializing_if = "Option::is_none")]
    source_id: Option<&'a str>,
    #[serde(flatten)]
    message: Message<'a>,
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "DeadLetterCount")]
struct Count {
    /// The number of dead letters concerned.
    count: u64,
}

async fn read(
    Operator { api, .. }: Operator,
    Segment(name): Segment,
    parameters: Parameters,
) -> Result<Response, ApiError> {
    let from = parameters.number("from")?.unwrap_or(0);
    // JSON can have six bytes for one of a payload.
    let bytes = (api.config().message_page_bytes() / 8).clamp(1, PAGE_BYTES_MAX);
    let limits = ReadLimits {
        messages: parameters.bounded("limit")? as usize,
        bytes,
    };
    freshen(&api, parameters.consistency()?).await?;
    find(&api, &name)?;
    let unreadable = |why: String| {
        let message = format!("This node cannot read the dead letters: {why}. Ask another node.");
        ApiError::new(Code::StreamUnreadable, message)
    };
    let read = match api
        .replicated()
        .connectors()
        .dead_letters(&name, from, limits)
        .await
    {
        Err(refusal) if refusal.fault != ConnectorFault::NoConnector => {
            return Err(unreadable(refusal.why));
        }
        read => read?,
    };
    let mut items = Vec::new();
    for KnownDeadLetter {
        number,
        failed_at_ms,
        reason,
        source_id,
        message,
    } in &read.letters
    {
        items.push(Letter {
            number: *number,
            failed_at: precise_time(*failed_at_ms),
            reason,
            source_id: Some(source_id.as_str()).filter(|id| !id.is_empty()),
            message: Message::read(message, api.replicated().streams()).map_err(unreadable)?,
        });
    }
    Ok(reply::json(&Page {
        items,
        next: read.next,
        at_end: read.at_end,
    }))
}

async fn resend(
    operator: Operator,
    Segment(name): Segment,
    parameters: Parameters,
) -> Result<Response, ApiError> {
    refuse_narrowing(&parameters)?;
    let action = format!("sent the dead letters of connector {name:?} again");
    let count = operator
        .make(&name, ConnectorChange::Resend, action)
        .await?;
    Ok(reply::json(&Count { count }))
}

async fn discard(
    operator: Operator,
    Segment(name): Segment,
    parameters: Parameters,
) -> Result<Response, ApiError> {
    refuse_narrowing(&parameters)?;
    let action = format!("discarded the dead letters of connector {name:?}");
    let count = operator
        .make(&name, ConnectorChange::Discard, action)
        .await?;
    Ok(reply::json(&Count { count }))
}

/// Ignoring one of these parameters would concern more dead letters than the caller meant.
fn refuse_narrowing(parameters: &Parameters) -> Result<(), ApiError> {
    let given = NARROWING
        .into_iter()
        .find(|name| parameters.text(name).is_some());
    given.map_or(Ok(()), |name| {
        let message = format!("This request concerns all dead letters, so it takes no '{name}'.");
        Err(ApiError::new(Code::InvalidParameter, message))
    })
}
