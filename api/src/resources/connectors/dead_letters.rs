//! `/connectors/{name}/dead-letters`: the messages that their destination has refused.

use axum::response::Response;
use raftmq_api_types::{Code, DeadLetter, DeadLetterCount, DeadLetterPage};
use raftmq_connector_api::ConnectorChange;
use raftmq_store::ConnectorError;
use raftmq_store::ReadLimits;
use schemars::JsonSchema;
use serde::Deserialize;

use super::find;
use super::operator::{FAILURES, Operator};
use crate::endpoints::Endpoints;
use crate::openapi::{Operation, query};
use crate::replicated::connectors::KnownDeadLetter;
use crate::resources::streams::{freshen, precise_time, read_message};
use crate::{
    error::ApiError,
    http::{body::JsonBody, parameters::Parameters, segment::Segment},
    reply,
};

/// A page takes no further dead letter once their stored bytes have this size.
const PAGE_BYTES_MAX: usize = 512 << 10;

const PAGING: &str = "Pass `next` as `from` until `at_end` is true.";
const RESENDING: &str = "They are sent beside the new messages, with the present definition. One that fails again \
    becomes a new dead letter.";
const MOVING: &str =
    "The other dead letters with lower numbers move to the end, and get new numbers.";

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    let paging = Operation::json::<DeadLetterPage<'static>>(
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
        Operation::json::<DeadLetterCount>(id, summary)
            .strict()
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
    )
    .query([query::number(
        "before",
        u64::MAX,
        "Keeps the dead letters from this number on, such as the connector's `next_dead_letter`. Not in a dry run.",
    )])
    .bulk_deletion();
    let of_some = |id, summary| {
        Operation::json::<DeadLetterCount>(id, summary)
            .body::<Chosen>()
            .destructive()
            .fails(FAILURES)
    };
    let resending_some = of_some(
        "resend_chosen_dead_letters",
        "Send some dead letters of a connector again",
    )
    .detail(MOVING);
    let discarding_some = of_some(
        "discard_chosen_dead_letters",
        "Delete some dead letters of a connector",
    );
    endpoints
        .post(
            "/connectors/{name}/dead-letters/resend-chosen",
            resend_chosen,
            resending_some,
        )
        .post(
            "/connectors/{name}/dead-letters/discard-chosen",
            discard_chosen,
            discarding_some,
        )
        .get("/connectors/{name}/dead-letters", read, paging)
        .delete("/connectors/{name}/dead-letters", discard, discarding)
        .post("/connectors/{name}/dead-letters/resend", resend, resending)
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "DeadLetterChoice")]
struct Chosen {
    /// The numbers of dead letters that wait.
    #[schemars(length(min = 1))]
    numbers: Vec<u64>,
}

impl Chosen {
    /// Without numbers, the change would concern all dead letters.
    fn numbers(self) -> Result<Vec<u64>, ApiError> {
        let none = || super::invalid("name at least one dead letter in 'numbers'");
        Some(self.numbers)
            .filter(|it| !it.is_empty())
            .ok_or_else(none)
    }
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
    // A leader has to confirm this read.
    api.require_quorum()?;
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
        Err(refusal) if !matches!(refusal, ConnectorError::NoConnector(_)) => {
            return Err(unreadable(refusal.to_string()));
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
        items.push(DeadLetter {
            number: *number,
            failed_at: precise_time(*failed_at_ms),
            reason,
            source_id: Some(source_id.as_str()).filter(|id| !id.is_empty()),
            message: read_message(message, api.replicated().streams()).map_err(unreadable)?,
        });
    }
    Ok(reply::json(&DeadLetterPage {
        items,
        next: read.next,
        at_end: read.at_end,
    }))
}

async fn resend(operator: Operator, Segment(name): Segment) -> Result<Response, ApiError> {
    let action = format!("sent the dead letters of connector {name:?} again");
    order(
        &operator,
        &name,
        ConnectorChange::Resend(Vec::new()),
        action,
    )
    .await
}

async fn discard(
    operator: Operator,
    Segment(name): Segment,
    parameters: Parameters,
) -> Result<Response, ApiError> {
    let before = parameters.number("before")?;
    if parameters.dry_run()? {
        if before.is_some() {
            let message = "A dry run counts all dead letters, and takes no 'before'.";
            return Err(ApiError::new(Code::InvalidParameter, message));
        }
        let count = find(&operator.api, &name)?.dead_letters;
        return Ok(reply::json(&DeadLetterCount {
            count,
            dry_run: true,
        }));
    }
    let mut action = format!("discarded the dead letters of connector {name:?}");
    action.extend(before.map(|end| format!(" before number {end}")));
    let change = ConnectorChange::DiscardBefore(before.unwrap_or(u64::MAX));
    order(&operator, &name, change, action).await
}

async fn resend_chosen(
    operator: Operator,
    Segment(name): Segment,
    JsonBody(chosen): JsonBody<Chosen>,
) -> Result<Response, ApiError> {
    let numbers = chosen.numbers()?;
    let action = format!(
        "sent {} dead letters of connector {name:?} again",
        numbers.len()
    );
    order(&operator, &name, ConnectorChange::Resend(numbers), action).await
}

async fn discard_chosen(
    operator: Operator,
    Segment(name): Segment,
    JsonBody(chosen): JsonBody<Chosen>,
) -> Result<Response, ApiError> {
    let numbers = chosen.numbers()?;
    let action = format!(
        "discarded {} dead letters of connector {name:?}",
        numbers.len()
    );
    order(&operator, &name, ConnectorChange::Discard(numbers), action).await
}

async fn order(
    operator: &Operator,
    name: &str,
    change: ConnectorChange,
    action: String,
) -> Result<Response, ApiError> {
    let count = operator.make(name, change, action).await?;
    Ok(reply::json(&DeadLetterCount {
        count,
        dry_run: false,
    }))
}
