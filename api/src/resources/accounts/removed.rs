//! `/accounts/forget_removed`: frees the names of removed users.

use axum::response::Response;
use raftmq_api_types::ForgottenNames;
use raftmq_proto::v1::{AccountChange, ForgetRemoved, account_change::Kind};
use schemars::JsonSchema;
use serde::Deserialize;

use super::change::Manager;
use crate::{
    endpoints::Endpoints, error::ApiError, http::body::JsonBody, openapi::Operation, reply,
};

const DETAIL: &str = "Unless logins are required, any client can then connect with such a name.";

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    let operation = Operation::json::<ForgottenNames>(
        "forget_removed_users",
        "Free the names of removed users",
    )
    .detail(DETAIL)
    .body::<Request>();
    endpoints.post(
        "/accounts/forget_removed",
        forget,
        operation.for_accounts_tokens().changes_accounts(),
    )
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "ForgetRemovedRequest")]
struct Request {
    /// Also the names that a certificate admitted. A certificate that is still valid then logs in again.
    #[serde(default)]
    with_certificates: bool,
    /// Only counts. It has no default, so that a `dry_run` in the query cannot be mistaken for it.
    dry_run: bool,
}

async fn forget(
    manager: Manager,
    JsonBody(request): JsonBody<Request>,
) -> Result<Response, ApiError> {
    let Request {
        with_certificates,
        dry_run,
    } = request;
    let mut answer = ForgottenNames {
        forgotten: 0,
        kept: 0,
        dry_run,
    };
    let changing = manager.change(|accounts| {
        if !with_certificates {
            answer.kept = accounts.removed_certified_count() as u64;
        }
        answer.forgotten = accounts.removed_count() as u64 - answer.kept;
        let change = (!dry_run && answer.forgotten > 0).then_some(AccountChange {
            kind: Some(Kind::ForgetRemoved(ForgetRemoved { with_certificates })),
            if_version: None,
        });
        Ok((
            Vec::from_iter(change),
            format!("forgot the names of removed users: {}", answer.forgotten),
        ))
    });
    changing.await?;
    Ok(reply::json(&answer))
}
