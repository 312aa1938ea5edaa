//! `/backup`: export and import of the replicated state.

mod spool;
mod upload;

use std::io;
use std::path::Path;

use axum::Extension;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::Response;
use raftmq_api_types::{
    BackupExtent, Code, ImportOptions, ImportReport, RemovedAccounts, SessionExpiry,
};
use raftmq_mqtt::budget::Part;
use raftmq_proto::v1::{AuditEntry, ChangeAccounts};
use schemars::JsonSchema;
use serde::Deserialize;
use tokio::sync::Semaphore;

use self::spool::{IN_MEMORY_BYTES, Spool};
use self::upload::{Upload, not_stored};
use crate::api::Api;
use crate::cluster::evidence;
use crate::endpoints::Endpoints;
use crate::http::body::{Arriving, too_large};
use crate::openapi::{Operation, Text, query};
use crate::replicated::BackupFile;
use crate::replicated::ImportError;
use crate::time;
use crate::{
    error::ApiError,
    http::{caller::Caller, parameters::Parameters},
    reply,
};

/// The file is flushed after this many bytes, because a control group counts unwritten pages as memory.
const FLUSH_BYTES: usize = 8 << 20;
/// The process handles one import at a time.
static IMPORTING: Semaphore = Semaphore::const_new(1);
/// The imports that run or wait. The body of a waiting one fills the kernel's buffer.
static ADMITTED: Semaphore = Semaphore::const_new(16);

#[derive(Deserialize, JsonSchema)]
struct BackupBody {
    /// A backup file in base64. `raftmq ctl import` splits a large file into small ones.
    file: String,
    /// Whether the expiry interval of each session starts again with the import, so that none is skipped as expired.
    #[serde(default = "restarts_by_default")]
    restart_expiry: bool,
    /// Whether the users and tokens that the cluster has removed return, with their old passwords and secrets.
    #[serde(default)]
    revive_removed: bool,
}

fn restarts_by_default() -> bool {
    true
}

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    let exporting = Operation::text(
        "export_backup",
        "Return a backup of the cluster",
        Text::File,
    )
    .query([query::boolean(
        "with_messages",
        "false: the backup lacks the messages of the streams.",
    )
    .default(true),
    query::boolean(
        "only_accounts",
        "true: the backup has only the accounts, the bans and the audit log. This also works without a quorum.",
    )
    .default(false)])
    .needs_full_token()
    .fails([Code::NoLeader]);
    let importing = Operation::json::<ImportReport>("import_backup", "Add the content of a backup")
        .body::<BackupBody>()
        .fails([Code::InvalidBase64, Code::Refused, Code::ChangeRefused]);
    endpoints
        .get("/backup", export, exporting)
        .post("/backup", import, importing)
}

async fn export(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    parameters: Parameters,
) -> Result<Response, ApiError> {
    let extent = match parameters.boolean("with_messages")? {
        _ if parameters.boolean("only_accounts")? == Some(true) => BackupExtent::OnlyAccounts,
        Some(false) => BackupExtent::WithoutMessages,
        _ => BackupExtent::WithMessages,
    };
    // The export takes the table of a moment between the two checks.
    may_export(&api, &caller)?;
    if extent == BackupExtent::OnlyAccounts {
        caller.may_manage_accounts()?;
    }
    let has_quorum = api.require_quorum().is_ok();
    if extent != BackupExtent::OnlyAccounts {
        api.require_quorum()?;
    }
    let file = api.replicated().export(extent).await;
    let file = file.map_err(|error| ApiError::new(Code::NoLeader, error.0))?;
    may_export(&api, &caller)?;
    let deed = "exported a backup";
    let action = match extent {
        BackupExtent::WithMessages => deed.to_owned(),
        BackupExtent::WithoutMessages => format!("{deed} without the messages of the streams"),
        BackupExtent::OnlyAccounts => format!("{deed} of the accounts"),
    };
    if has_quorum {
        super::accounts::note(&api, caller, deed, action).await;
    } else {
        let by = caller.author.by;
        let from = caller.author.from;
        tracing::info!(by, from, action, "an administrator {deed}");
    }
    Ok(reply::typed(
        "application/octet-stream",
        Body::from_stream(file),
    ))
}

fn may_export(api: &Api, caller: &Caller) -> Result<(), ApiError> {
    if !api.replicated().accounts().is_empty() {
        caller.may_manage_accounts()?;
    }
    if !api.replicated().connectors().all().is_empty() {
        caller.may_manage_connectors()?;
    }
    Ok(())
}

async fn import(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    request: Request,
) -> Result<Response, ApiError> {
    let config = api.config();
    let room = [Part::Table, Part::Queues].map(|part| config.budget.of(part).limit_bytes());
    // Base64 adds a third. The items take less space in the file than in memory.
    let limit = (room[0].saturating_add(room[1]) / 2).saturating_mul(3);
    let body = Arriving::open(request, limit, &api).map_err(with_advice)?;
    let busy = |_| ApiError::new(Code::TooManyRequests, "Too many imports are waiting.");
    let _admitted = ADMITTED.try_acquire().map_err(busy)?;
    let _turn = IMPORTING.acquire().await;
    let (file, options) = receive(body, &api).await.map_err(with_advice)?;
    caller.confirm(&api)?;
    let file = match caller.may_manage_accounts() {
        Ok(()) => file,
        Err(refusal) => without_accounts(&api, file).await?.ok_or(refusal)?,
    };
    let had_tokens = api.replicated().accounts().tokens().next().is_some();
    let (code, why) = match api.replicated().import(file, options).await {
        Ok(report) => {
            record_accounts(&api, &caller, &report).await?;
            if !had_tokens && api.replicated().accounts().tokens().next().is_some() {
                evidence::announce_tokens(&api).await;
            }
            return Ok(reply::json(&report));
        }
        Err(ImportError::Invalid(why)) => (Code::Refused, why),
        Err(ImportError::Refused(why)) => (Code::ChangeRefused, why),
    };
    Err(ApiError::new(code, format!("The import failed: {why}.")))
}

/// Adds the import to the audit log, if it has added accounts or entries of that log.
async fn record_accounts(
    api: &Api,
    caller: &Caller,
    report: &ImportReport,
) -> Result<(), ApiError> {
    let action = match (report.accounts.imported, report.audit_entries.imported) {
        (0, 0) => return Ok(()),
        (0, count) => format!("restored the audit log from a backup (entries: {count})"),
        (count, _) => format!("restored accounts from a backup (objects: {count})"),
    };
    let audit = Some(AuditEntry {
        number: 0,
        at_ms: time::now_ms(),
        by: caller.author.by.clone(),
        from: caller.author.from.clone(),
        action,
    });
    let changes = Vec::new();
    let recording = api
        .replicated()
        .directory()
        .change(ChangeAccounts { changes, audit });
    recording.await.map_err(|error| {
        let message = format!("The backup is imported, but the audit log may lack it: {error}.");
        ApiError::new(Code::ChangeRefused, message)
    })
}

/// The file, unless it has accounts.
async fn without_accounts(api: &Api, mut file: BackupFile) -> Result<Option<BackupFile>, ApiError> {
    let api = api.clone();
    let reading = tokio::task::spawn_blocking(move || {
        let has_accounts = api.replicated().holds_accounts(&mut file);
        has_accounts.map(|has_accounts| (!has_accounts).then_some(file))
    });
    let read = reading
        .await
        .map_err(|error| ApiError::internal(error.to_string()))?;
    read.map_err(|error| ApiError::new(Code::Refused, format!("The import failed: {error}.")))
}

fn with_advice(mut error: ApiError) -> ApiError {
    if error.code == Code::BodyTooLarge {
        error.message += " Its content cannot fit into the node's memory. To import what the cluster lacks, as far as \
            it fits, use raftmq ctl import.";
    }
    error
}

async fn receive(mut body: Arriving, api: &Api) -> Result<(BackupFile, ImportOptions), ApiError> {
    let config = api.config();
    let mut upload = Upload::new(Spool::new(&config.spool_dir));
    let (mut received, mut flushed) = (0, 0);
    if body.announced_bytes() > FLUSH_BYTES as u64 {
        check_space(&config.spool_dir, body.announced_bytes()).map_err(not_stored)?;
    }
    while let Some(part) = body
        .next_part(received.min(IN_MEMORY_BYTES) + upload.rest.len())
        .await?
    {
        upload.push(&part)?;
        if upload.rest.len() > config.max_body_bytes {
            return Err(too_large(config.max_body_bytes as u64));
        }
        received += part.len();
        if received - flushed >= FLUSH_BYTES {
            flushed = received;
            upload.file.flush_to_disk().await.map_err(not_stored)?;
            check_space(&config.spool_dir, received as u64 / 2).map_err(not_stored)?;
        }
    }
    let rest: BackupBody = body.parse(&upload.rest).await?;
    let expiry = match rest.restart_expiry {
        true => SessionExpiry::Restarts,
        false => SessionExpiry::Continues,
    };
    let removed = if rest.revive_removed {
        RemovedAccounts::Return
    } else {
        RemovedAccounts::StayRemoved
    };
    let file = upload.finish(&rest.file)?.into_file();
    Ok((file, ImportOptions { expiry, removed }))
}

/// Requires twice `bytes`, so that the logs still have space for the content of the file.
fn check_space(folder: &Path, bytes: u64) -> io::Result<()> {
    let disk = rustix::fs::statvfs(folder)?;
    match disk.f_bavail.saturating_mul(disk.f_frsize) / 2 >= bytes {
        true => Ok(()),
        false => Err(io::ErrorKind::StorageFull.into()),
    }
}
