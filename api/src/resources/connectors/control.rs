//! `/connectors/{name}/pause`, `resume` and `rewind`.

use axum::response::Response;
use raftmq_api_types::{Code, ConnectorRow};
use raftmq_connector_api::ConnectorChange;
use schemars::JsonSchema;
use serde::Deserialize;

use super::operator::{FAILURES, Operator};
use super::row::shown;
use crate::endpoints::Endpoints;
use crate::openapi::{Header, Operation};
use crate::replicated::connectors::KnownConnector;
use crate::resources::streams::place;
use crate::{
    error::ApiError,
    http::{body::JsonBody, segment::Segment},
};

const PAUSING: &str =
    "Its stream goes on collecting messages. A batch that is under way may still arrive.";
const REWINDING: &str = "The target gets the messages from there on, also those that it has already. A later place \
    skips messages.";

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    let control = |id, summary| {
        Operation::json::<ConnectorRow>(id, summary)
            .header(Header::UnreachableNodes)
            .fails(FAILURES)
    };
    let rewinding = control(
        "rewind_connector",
        "Move an outbound connector to another message",
    )
    .detail(REWINDING)
    .body::<Rewind>()
    .destructive()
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
    /// The next message to send: `earliest`, `latest`, a sequence number, an RFC 3339 or Unix time, or a time ago (`-2h`).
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

/// The gaps and repeats that a connector is about to cause.
fn warnings(known: &KnownConnector) -> Vec<String> {
    let repeats = "It has not sent from this cluster yet. After an import, the target gets the messages again that the old \
        cluster sent after the export, and lacks those that it had not sent by its end.";
    let gap = format!(
        "The target lacks {} messages that the stream dropped, or the backup did not have.",
        known.missed
    );
    let repeats = known.is_unstarted_import.then(|| repeats.to_owned());
    repeats
        .into_iter()
        .chain((known.missed > 0).then_some(gap))
        .collect()
}

async fn resume(operator: Operator, Segment(name): Segment) -> Result<Response, ApiError> {
    let before = operator.api.replicated().connectors().named(&name);
    let remarks = before.filter(|it| it.is_paused).as_ref().map(warnings);
    operator
        .make(
            &name,
            ConnectorChange::Resume,
            format!("resumed connector {name:?}"),
        )
        .await?;
    shown(&operator.api, &name, remarks.unwrap_or_default()).await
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
