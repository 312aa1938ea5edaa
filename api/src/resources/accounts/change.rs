//! Proposes a change of the accounts in the name of its caller, and words the refusals.

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use raftmq_accounts::{AccountRefusal, Accounts, ChangeError, update};
use raftmq_api_types::Code;
use raftmq_mqtt::text::{Keep, shortened};
use raftmq_proto::v1::{AccountChange, AuditEntry, ChangeAccounts, account_change::Kind};
use raftmq_store::table::accounts::check;
use serde::Serialize;
use serde_json::Value;

use crate::api::Api;
use crate::time;
use crate::{error::ApiError, http::caller::Caller};

/// The table cuts an entry at 2,048 bytes, so a longer description goes on in further entries.
const ENTRY_BYTES_MAX: usize = 1_900;
/// Each further entry repeats this much of the verb and the name, so that a search for the name finds it.
const SUBJECT_BYTES_MAX: usize = 120;
/// The audit log has a fixed size, so one large change must not displace many others.
const ENTRIES_MAX: usize = 16;

/// A caller that may change accounts. Any other is refused before its body is read.
pub(super) struct Manager {
    pub(super) api: Api,
    caller: Caller,
}

impl FromRequestParts<Api> for Manager {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, api: &Api) -> Result<Self, ApiError> {
        let caller = parts.extensions.get::<Caller>().cloned();
        let caller = caller.ok_or_else(|| ApiError::internal("the request has no caller"))?;
        caller.may_manage_accounts()?;
        let api = api.clone();
        Ok(Manager { api, caller })
    }
}

impl Manager {
    /// Proposes the changes that `edit` returns with their description. `edit` runs again after a concurrent change.
    pub(super) async fn change(
        &self,
        mut edit: impl FnMut(&Accounts) -> Result<(Vec<AccountChange>, String), ApiError> + Send,
    ) -> Result<(), ApiError> {
        let directory = self.api.replicated().directory();
        let mut rest = Vec::new();
        update(directory, &self.caller.author, |accounts: &Accounts| {
            self.caller.confirm(&self.api)?;
            let (changes, action) = edit(accounts)?;
            rest = entries_of(&action);
            Ok::<_, ApiError>((changes, rest.remove(0)))
        })
        .await?;
        for action in rest {
            audit(&self.api, &self.caller, action).await;
        }
        Ok(())
    }
}

/// The texts of the entries for one description; at least one.
fn entries_of(action: &str) -> Vec<String> {
    let most = Keep::Bytes(ENTRIES_MAX * ENTRY_BYTES_MAX);
    let kept = shortened(action, most, "");
    let mut rest = kept.as_str();
    let subject = action.split(": ").next().unwrap_or_default();
    let again = shortened(subject, Keep::Bytes(SUBJECT_BYTES_MAX), "") + ": ... ";
    let mut entries = Vec::new();
    loop {
        let lead = if entries.is_empty() { "" } else { &again };
        let (part, further) = rest.split_at(rest.floor_char_boundary(ENTRY_BYTES_MAX));
        let is_whole = further.is_empty() && kept.len() == action.len();
        let end = if is_whole { "" } else { " ..." };
        entries.push(format!("{lead}{part}{end}"));
        if further.is_empty() {
            return entries;
        }
        rest = further;
    }
}

/// Notes the change of another `kind` of object, such as a stream, in the log and in the audit log.
pub(in crate::resources) async fn note_change(
    api: &Api,
    caller: Caller,
    kind: &str,
    action: String,
) {
    note(api, caller, &format!("changed a {kind}"), action).await;
}

/// The same for any `deed`, which completes "an administrator".
pub(in crate::resources) async fn note(api: &Api, caller: Caller, deed: &str, action: String) {
    for action in entries_of(&action) {
        let by = &caller.author.by;
        let from = &caller.author.from;
        tracing::info!(by, from, action, "an administrator {deed}");
        audit(api, &caller, action).await;
    }
}

async fn audit(api: &Api, caller: &Caller, action: String) {
    let entry = AuditEntry {
        number: 0,
        at_ms: time::now_ms(),
        by: caller.author.by.clone(),
        from: caller.author.from.clone(),
        action,
    };
    let only_entry = ChangeAccounts {
        changes: Vec::new(),
        audit: Some(entry),
    };
    if let Err(error) = api.replicated().directory().change(only_entry).await {
        tracing::warn!(%error, "the audit log may lack an entry about an administrator");
    }
}

/// A change that applies only if its object still has this version.
pub(super) fn checked(kind: Kind, version: u64) -> Result<AccountChange, String> {
    let change = AccountChange {
        kind: Some(kind),
        if_version: Some(version),
    };
    check(&change).map(|()| change)
}

/// The fields that a request has given, for the audit log. Secrets hide themselves.
pub(in crate::resources) fn described(action: String, body: &impl Serialize) -> String {
    let Ok(Value::Object(fields)) = serde_json::to_value(body) else {
        return action;
    };
    let given = fields.iter().filter(|(_, value)| !value.is_null());
    let given: Vec<_> = given
        .map(|(name, value)| format!("{name} = {value}"))
        .collect();
    match given.is_empty() {
        true => action,
        false => format!("{action}: {}", given.join(", ")),
    }
}

/// 400, with the reason as a sentence.
pub(super) fn invalid(reason: String) -> ApiError {
    refusal(Code::InvalidAccount, &reason)
}

fn refusal(code: Code, reason: &str) -> ApiError {
    ApiError::new(
        code,
        format!("Nothing was changed: {}.", reason.trim_end_matches('.')),
    )
}

impl From<ChangeError> for ApiError {
    fn from(error: ChangeError) -> ApiError {
        let code = match &error {
            ChangeError::Refused { refusal, .. } => match refusal {
                AccountRefusal::Invalid(_)
                | AccountRefusal::UnknownRole(_)
                | AccountRefusal::UnknownGroup(_) => Code::InvalidAccount,
                AccountRefusal::Exists => Code::AccountExists,
                _ => Code::ChangeRefused,
            },
            ChangeError::OlderMembers(_) => Code::ChangeRefused,
            ChangeError::TableFull => {
                let reason = "the memory for the cluster state is used up (mqtt.max_table_bytes)";
                return refusal(Code::TableFull, reason);
            }
            ChangeError::Unavailable(reason) => {
                let message = format!(
                    "The change is not confirmed: {reason}. Look whether it took effect, and try again."
                );
                return ApiError::new(Code::NoLeader, message);
            }
        };
        refusal(code, &error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_description_goes_on_in_further_entries() {
        assert_eq!(entries_of("short"), ["short"]);
        let long = format!("changed role: {}#", "ä".repeat(2_500));
        let entries = entries_of(&long);
        assert!(entries.iter().all(|entry| entry.len() <= 2_048));
        assert_eq!(entries.concat().replace(" ...changed role: ... ", ""), long);
        let cut = entries_of(&"x".repeat(1 << 20));
        assert_eq!(cut.len(), ENTRIES_MAX);
        assert!(cut[ENTRIES_MAX - 1].ends_with("..."));
    }
}
