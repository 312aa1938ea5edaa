//! `/accounts/audit`: the latest changes of the accounts, with their authors.

use axum::extract::State;
use axum::response::Response;
use raftmq_api_types::AuditRow;
use raftmq_proto::v1::AuditEntry;

use super::object::read;
use crate::api::Api;
use crate::endpoints::Endpoints;
use crate::openapi::Operation;
use crate::time;
use crate::{
    error::ApiError,
    http::{page::encode_cursor, parameters::Parameters, rows::rows},
};

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    let listing = Operation::json::<Vec<AuditRow>>(
        "get_account_audit",
        "Return the changes of the accounts, the newest first",
    );
    endpoints.get(
        "/accounts/audit",
        list,
        listing.for_accounts_tokens().reads_accounts().paged(),
    )
}

fn audit_row(entry: &AuditEntry) -> AuditRow {
    AuditRow {
        number: entry.number,
        at: time::rfc3339(entry.at_ms),
        at_ms: entry.at_ms,
        by: entry.by.clone(),
        from: entry.from.clone(),
        action: entry.action.clone(),
    }
}

async fn list(State(api): State<Api>, query: Parameters) -> Result<Response, ApiError> {
    let (limit, cursor) = (query.limit()? as usize, query.cursor::<u64>()?);
    let (accounts, mut qualifiers) = read(&api, &query).await?;
    qualifiers.total = query.total()?.then(|| accounts.audit().count() as u64);
    let mut older = accounts
        .audit()
        .rev()
        .filter(|entry| cursor.is_none_or(|cursor| entry.number < cursor));
    let page: Vec<_> = older.by_ref().take(limit).map(audit_row).collect();
    let last = older.next().and(page.last());
    qualifiers.next_cursor = last.and_then(|last| encode_cursor(&last.number));
    Ok(qualifiers.attach(rows(page, |row, out| serde_json::to_writer(out, row))))
}
