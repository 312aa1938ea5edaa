//! Changes a stream in the name of the caller, and notes the change in the log and in the audit trail.

use raftmq_api_types::Code;
use raftmq_store::StreamError;

use crate::api::Api;
use crate::http::version::version_changed;
use crate::replicated::streams::StreamChange;
use crate::resources::accounts::note_change;
use crate::{error::ApiError, http::caller::Caller};

/// The errors of every change.
pub(super) const FAILURES: [Code; 2] = [Code::ChangeRefused, Code::NoLeader];

/// Makes the change that `action` describes. It has its own task, so a caller that hangs up cannot avoid the entry.
pub(super) async fn make(
    api: &Api,
    caller: Caller,
    name: &str,
    change: StreamChange,
    action: String,
) -> Result<(), ApiError> {
    caller.confirm(api)?;
    let (api, name) = (api.clone(), name.to_owned());
    let making = tokio::spawn(async move {
        let made = api.replicated().streams().change(&name, change).await;
        match &made {
            Ok(()) => note_change(&api, caller, "stream", action).await,
            Err(StreamError::Unavailable(_)) => {
                let (by, from) = (caller.author.by, caller.author.from);
                tracing::info!(by, from, action, "a change of a stream was not confirmed");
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

impl From<StreamError> for ApiError {
    fn from(error: StreamError) -> ApiError {
        let why = error.to_string();
        let code = match error {
            StreamError::Invalid(_) => Code::InvalidStream,
            StreamError::Exists(_) => Code::StreamExists,
            StreamError::NoStream(_) => Code::UnknownStream,
            StreamError::NoReader => Code::UnknownReader,
            StreamError::Full(_) | StreamError::NotUpgraded(_) => Code::ChangeRefused,
            StreamError::LosesUnread(loss) => return loss.into(),
            StreamError::Overtaken => return version_changed(),
            StreamError::Unavailable(_) => {
                let message = format!(
                    "The change is not confirmed: {why}. Look whether it took effect, and try again."
                );
                return ApiError::new(Code::NoLeader, message);
            }
        };
        ApiError::new(
            code,
            format!("Nothing was changed: {}.", why.trim_end_matches('.')),
        )
    }
}
