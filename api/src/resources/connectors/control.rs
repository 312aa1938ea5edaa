//! `/connectors/{name}/pause`, `resume` and `rewind`.

use axum::response::Response;
use schemars::JsonSchema;
use serde::Deserialize;

use super::operator::{FAILURES, Operator};
use super::row::{Row, shown};
use crate::connectors::ConnectorChange;
use crate::http::{body::JsonBody, code::Code, error::ApiError, segment::Segment};
use crate::openapi::{Header, Operation};
use crate::resources::streams::place;
use crate::router::Endpoints;

const PAUSING: &str =
    "Its stream goes on collecting messages. A batch that is under way may still arrive.";
const REWINDING: &str = "The target gets the messages from there on, also those that it has already. A later place \
    skips messages.";

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    let control = |id, summary| {
        Operation::json::<Row>(id, summary)
            .header(Header::UnreachableNodes)
            .fails(FAILURES)
    };
    let rewinding = control(
        "rewind_connector",
        "Move an outbound connector to another message",
    )
    .detail(REWINDING)
    .body::<Rewind>()
    .fails([Code::InvalidParameter]);
    endpoints
        .post(
            "/connectors/{name}/pause",
            pause,
            control("pause_connector", "Pause a connector").detail(PAUSING),
        )
        .post(
            "/connectors/{name}/resume",
            resume,
            control("resume_connector", "Let a paused connector go on"),
        )
        .post("/connectors/{name}/rewind", rewind, rewinding)
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "ConnectorRewind")]
struct Rewind {
    /// The next message to send: `earliest`, `latest`, a sequence number, an RFC 3339 time, or a time ago (`-2h`).
    to: String,
}

async fn pause(operator: Operator, Segment(name): Segment) -> Result<Response, ApiError> {
    operator
        .make(
            &name,
            ConnectorChange::Pause,
            format!("paused connector {name:?}"),
        )
        .await?;
    shown(&operator.api, &name, Vec::new()).await
}

async fn resume(operator: Operator, Segment(name): Segment) -> Result<Response, ApiError> {
    operator
        .make(
            &name,
            ConnectorChange::Resume,
            format!("resumed connector {name:?}"),
        )
        .await?;
    shown(&operator.api, &name, Vec::new()).await
}

async fn rewind(
    operator: Operator,
    Segment(name): Segment,
    JsonBody(Rewind { to }): JsonBody<Rewind>,
) -> Result<Response, ApiError> {
    let change = ConnectorChange::Rewind(place("to", &to)?);
    let next = operator
        .make(
            &name,
            change,
            format!("rewound connector {name:?} to {to:?}"),
        )
        .await?;
    shown(
        &operator.api,
        &name,
        vec![format!("The connector continues with message {next}.")],
    )
    .await
}
