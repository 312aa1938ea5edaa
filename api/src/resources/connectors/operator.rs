//! Admits the caller, changes a connector in its name, and notes the change in the log and in the audit trail.

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use raftmq_api_types::Code;
use raftmq_connector_api::ConnectorChange;
use raftmq_store::ConnectorError;

use crate::api::Api;
use crate::resources::accounts::{note, note_change};
use crate::{error::ApiError, http::caller::Caller};

/// The errors of every change.
pub(super) const FAILURES: [Code; 4] = [
    Code::InvalidConnector,
    Code::UnknownConnector,
    Code::ChangeRefused,
    Code::NoLeader,
];

/// A caller that may use connectors. Any other is refused before its body is read.
pub(super) struct Operator {
    pub(super) api: Api,
    caller: Caller,
}

impl FromRequestParts<Api> for Operator {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, api: &Api) -> Result<Self, ApiError> {
        let caller = parts.extensions.get::<Caller>().cloned();
        let caller = caller.ok_or_else(|| ApiError::internal("the request has no caller"))?;
        caller.may_manage_connectors()?;
        Ok(Operator {
            api: api.clone(),
            caller,
        })
    }
}

impl Operator {
    /// Notes an action that changes nothing.
    pub(super) async fn note(&self, action: String) {
        note(&self.api, self.caller.clone(), "tested a connector", action).await;
    }

    /// Makes the change that `action` describes. It has its own task, so a caller that hangs up cannot avoid the entry.
    pub(super) async fn make(
        &self,
        name: &str,
        change: ConnectorChange,
        action: String,
    ) -> Result<u64, ApiError> {
        self.caller.confirm(&self.api)?;
        let (api, caller, name) = (self.api.clone(), self.caller.clone(), name.to_owned());
        let making = tokio::spawn(async move {
            let made = api.replicated().connectors().change(&name, change).await;
            match &made {
                Ok(_) => note_change(&api, caller, "connector", action).await,
                Err(ConnectorError::Unavailable(_)) => {
                    let (by, from) = (caller.author.by, caller.author.from);
                    tracing::info!(
                        by,
                        from,
                        action,
                        "a change of a connector was not confirmed"
                    );
                }
                Err(_) => {}
            }
            made
        });
        let stopping = |_| {
            ApiError::new(
                Code::Stopping,
                "The node stops. The change may have taken effect.",
            )
        };
        Ok(making.await.map_err(stopping)??)
    }
}

impl From<ConnectorError> for ApiError {
    fn from(error: ConnectorError) -> ApiError {
        let why = error.to_string();
        let why = why.trim_end_matches('.');
        let code = match error {
            ConnectorError::Invalid(_) => Code::InvalidConnector,
            ConnectorError::Exists(_) => Code::ConnectorExists,
            ConnectorError::NoConnector(_) => Code::UnknownConnector,
            ConnectorError::Full(_)
            | ConnectorError::NotUpgraded(_)
            | ConnectorError::Conflict(_) => Code::ChangeRefused,
            ConnectorError::LosesUnread(loss) => return loss.into(),
            ConnectorError::Unavailable(_) => {
                let message = format!(
                    "The request is not confirmed: {why}. Look whether it took effect, and try again."
                );
                return ApiError::new(Code::NoLeader, message);
            }
        };
        ApiError::new(code, format!("Nothing was changed: {why}."))
    }
}
