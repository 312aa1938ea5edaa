//! One connector with its state, as JSON.

use axum::response::Response;
use raftmq_connector_api::Definition;
use schemars::JsonSchema;
use serde::Serialize;

use super::{find, secrets};
use crate::api::Api;
use crate::cluster::connectors::{Report, State, collect};
use crate::http::error::ApiError;
use crate::http::reply::{self, Qualifiers};
use crate::resources::streams::precise_time;

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Connector")]
pub(super) struct Row {
    name: String,
    state: State,
    /// When the state began. RFC 3339; null if no node runs the connector.
    state_since: Option<String>,
    /// The node that runs it.
    node: Option<u64>,
    /// The messages that wait in its stream. Inbound: those that wait in the target, if it tells.
    lag: u64,
    /// Outbound: the age of the oldest waiting message.
    lag_seconds: u64,
    /// Outbound: the size of the waiting messages.
    lag_bytes: u64,
    /// Outbound: the size limit of its stream.
    max_bytes: u64,
    /// Whether its stream is full, and refuses publishers.
    is_full: bool,
    /// Outbound: the sequence number of the next message to send.
    next_sequence: u64,
    /// The messages that have reached their destination since it was added, with those that a rewind repeated.
    sent: u64,
    /// Those of them of which a condition of the mapping has left no row, since the start of the nodes.
    skipped: u64,
    /// RFC 3339; null if the nodes have sent nothing since their start.
    last_sent_at: Option<String>,
    /// The messages that the stream dropped before they were sent.
    missed: u64,
    /// The dead letters that wait.
    dead_letters: u64,
    /// Those of them that are being sent again.
    dead_letters_to_resend: u64,
    /// The messages that ever became dead letters.
    dead_letters_total: u64,
    /// The latest error on any node. It stays after a recovery, until that node restarts.
    last_error: Option<String>,
    /// RFC 3339.
    last_error_at: Option<String>,
    /// RFC 3339.
    created_at: String,
    /// The plugin file that defines it. Such a connector is changed in its file.
    defined_by: Option<String>,
    /// The value of a secret is `(hidden)`.
    definition: Definition,
    /// The remarks of the test, in the answer to a change.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    remarks: Vec<String>,
}

impl Row {
    pub(super) fn new(report: &Report) -> Row {
        let (known, error) = (&report.known, report.last_error());
        let last_sent_ms = report.runs.iter().map(|(_, run)| run.last_sent_ms).max();
        Row {
            name: known.definition.name.clone(),
            state: report.state(),
            state_since: report.run().map(|run| precise_time(run.since_ms)),
            node: known.node.filter(|_| !known.is_paused),
            lag: report.lag(),
            lag_seconds: report.lag_seconds,
            lag_bytes: known.lag_bytes,
            max_bytes: known.stream_max_bytes,
            is_full: known.is_full,
            next_sequence: known.next,
            sent: known.sent,
            skipped: report.skipped(),
            last_sent_at: last_sent_ms.filter(|at_ms| *at_ms > 0).map(precise_time),
            missed: known.missed,
            dead_letters: known.dead_letters,
            dead_letters_to_resend: known.dead_letters_to_resend,
            dead_letters_total: known.dead_letters_total,
            last_error: error.map(|(text, _)| text.to_owned()),
            last_error_at: error.map(|(_, at_ms)| precise_time(at_ms)),
            created_at: precise_time(known.created_at_ms),
            defined_by: Some(known.defined_by.clone()).filter(|file| !file.is_empty()),
            definition: secrets::shown(known.definition.clone()),
            remarks: Vec::new(),
        }
    }
}

/// The answer with one connector.
pub(super) async fn shown(
    api: &Api,
    name: &str,
    remarks: Vec<String>,
) -> Result<Response, ApiError> {
    let (reports, unreachable) = collect(api, vec![find(api, name)?], api.members()).await;
    let report = reports
        .first()
        .ok_or_else(|| ApiError::internal("the connector has no report"))?;
    let qualifiers = Qualifiers {
        unreachable,
        ..Qualifiers::default()
    };
    Ok(qualifiers.attach(reply::json(&Row {
        remarks,
        ..Row::new(report)
    })))
}
