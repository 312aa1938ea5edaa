//! `/backup`: export and import of the replicated state.

use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::Response;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

use crate::api::Api;
use crate::http::{body::JsonBody, code::Code, error::ApiError, reply};
use crate::openapi::{Operation, Text};
use crate::router::Endpoints;

/// The largest MQTT message must fit, in base64.
const BODY_BYTES_MAX: usize = 384 << 20;
/// The process holds one such body at a time.
static IMPORTING: Semaphore = Semaphore::const_new(1);

/// The effect of an import.
#[derive(Debug, Default, Serialize, JsonSchema)]
pub struct ImportReport {
    /// Retained messages.
    pub retained_messages: ImportCounts,
    /// Delayed messages.
    pub delayed_messages: ImportCounts,
    /// Bans.
    pub bans: ImportCounts,
    /// Sessions, each with its subscriptions and its queue.
    pub sessions: ImportCounts,
}

/// The items of one kind in a backup.
#[derive(Debug, Default, Serialize, JsonSchema)]
pub struct ImportCounts {
    /// Added to the cluster.
    pub imported: u64,
    /// Skipped, because the cluster keeps its own.
    pub existing: u64,
    /// Skipped, because their time is over.
    pub expired: u64,
}

/// Why an import failed.
#[derive(Debug)]
pub enum ImportError {
    /// The file is not a complete backup. Nothing has changed.
    Invalid(String),
    /// The cluster cannot take all items now.
    Refused(String),
}

/// From when the expiry interval of an imported session runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionExpiry {
    /// From the end of its last connection. A session whose time is over is skipped.
    Continues,
    /// From the import.
    Restarts,
}

#[derive(Deserialize, JsonSchema)]
struct BackupBody {
    /// A backup file in base64. `raftmq ctl import` splits a large file into small ones.
    file: String,
    /// Whether the expiry interval of each session starts again with the import, so that none is skipped as expired.
    #[serde(default)]
    restart_expiry: bool,
}

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    let exporting = Operation::text(
        "export_backup",
        "Return a backup of the cluster",
        Text::File,
    )
    .needs_full_token()
    .fails([Code::NoLeader]);
    let importing = Operation::json::<ImportReport>("import_backup", "Add the content of a backup")
        .body::<BackupBody>()
        .fails([Code::InvalidBase64, Code::Refused, Code::ChangeRefused]);
    endpoints
        .get("/backup", export, exporting)
        .post("/backup", import, importing)
}

async fn export(State(api): State<Api>) -> Result<Response, ApiError> {
    let file = api.replicated().export().await;
    let file = file.map_err(|error| ApiError::new(Code::NoLeader, error.0))?;
    Ok(reply::typed(
        "application/octet-stream",
        Body::from_stream(file),
    ))
}

async fn import(State(api): State<Api>, request: Request) -> Result<Response, ApiError> {
    let _turn = IMPORTING.acquire().await;
    let JsonBody(body) = JsonBody::<BackupBody>::up_to(BODY_BYTES_MAX, request, &api).await?;
    let file = BASE64_STANDARD.decode(body.file);
    let file = file.map_err(|_| ApiError::new(Code::InvalidBase64, "The file is not base64."))?;
    let expiry = match body.restart_expiry {
        true => SessionExpiry::Restarts,
        false => SessionExpiry::Continues,
    };
    let (code, why) = match api.replicated().import(file, expiry).await {
        Ok(report) => return Ok(reply::json(&report)),
        Err(ImportError::Invalid(why)) => (Code::Refused, why),
        Err(ImportError::Refused(why)) => (Code::ChangeRefused, why),
    };
    Err(ApiError::new(code, format!("The import failed: {why}.")))
}
