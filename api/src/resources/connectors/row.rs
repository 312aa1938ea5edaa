//! One connector with its state, as JSON.

use axum::response::Response;
use raftmq_api_types::ConnectorRow;

use super::{find, secrets};
use crate::api::Api;
use crate::cluster::connectors::{Report, collect};
use crate::error::ApiError;
use crate::http::version::with_version;
use crate::reply::{self, Qualifiers};
use crate::resources::streams::precise_time;

pub(super) fn connector_row(report: &Report) -> ConnectorRow {
    let (known, error) = (&report.known, report.last_error());
    let last_sent_ms = report.runs.iter().map(|(_, run)| run.last_sent_ms).max();
    ConnectorRow {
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
        next_dead_letter: known.dead_letters_end,
        last_error: error.map(|(text, _)| text.to_owned()),
        last_error_at: error.map(|(_, at_ms)| precise_time(at_ms)),
        created_at: precise_time(known.created_at_ms),
        defined_by: Some(known.defined_by.clone()).filter(|file| !file.is_empty()),
        definition: secrets::shown(known.definition.clone()),
        remarks: Vec::new(),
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
    let answer = reply::json(&ConnectorRow {
        remarks,
        ..connector_row(report)
    });
    Ok(qualifiers.attach(with_version(answer, report.known.version)))
}
