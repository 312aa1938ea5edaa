//! `/accounts`: the settings for all accounts, and their numbers.

use axum::extract::State;
use axum::response::Response;
use raftmq_accounts::Accounts;
use raftmq_api_types::{AccessDefault, AccountCounts, Defaults, Policy};
use raftmq_proto::v1::{AccountChange, account_change::Kind};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::change::{Manager, checked, described, invalid};
use super::fields::{assign, clearable, if_set, only_object};
use super::object::read;
use crate::api::Api;
use crate::endpoints::Endpoints;
use crate::openapi::Operation;
use crate::{
    error::ApiError,
    http::{body::JsonBody, parameters::Parameters},
    reply,
};

const CHANGING: &str = "Requiring logins ends the connections whose login nobody has checked. /accounts/forecast \
    names them.";

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    let showing =
        Operation::json::<Policy>("get_account_policy", "Return the settings for all accounts");
    let changing = Operation::json::<Policy>(
        "change_account_policy",
        "Require logins, or change the defaults for access",
    )
    .detail(CHANGING)
    .body::<PolicyChange>();
    endpoints
        .get(
            "/accounts",
            show,
            showing.for_accounts_tokens().reads_accounts(),
        )
        .patch(
            "/accounts",
            change,
            changing.for_accounts_tokens().changes_accounts(),
        )
}

/// Fields that are left out keep their values.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "AccountPolicyChange")]
pub(super) struct PolicyChange {
    /// Every client needs a login.
    require_login: Option<bool>,
    /// The group whose roles apply to clients without a user name; null or empty: none.
    #[serde(
        default,
        deserialize_with = "clearable",
        skip_serializing_if = "Option::is_none"
    )]
    pub(super) anonymous_group: Option<String>,
    #[serde(default, deserialize_with = "only_object")]
    defaults: Option<Defaults>,
}

impl PolicyChange {
    pub(super) fn change(&self, accounts: &Accounts) -> Result<AccountChange, String> {
        let mut policy = accounts.policy().clone();
        assign(&mut policy.requires_login, &self.require_login);
        assign(&mut policy.anonymous_group, &self.anonymous_group);
        if let Some(defaults) = &self.defaults {
            for (flag, given, meaning) in [
                (
                    &mut policy.allows_publish,
                    defaults.publish,
                    AccessDefault::Allow,
                ),
                (
                    &mut policy.denies_receive,
                    defaults.receive,
                    AccessDefault::Deny,
                ),
                (
                    &mut policy.allows_subscribe,
                    defaults.subscribe,
                    AccessDefault::Allow,
                ),
                (
                    &mut policy.denies_unsubscribe,
                    defaults.unsubscribe,
                    AccessDefault::Deny,
                ),
            ] {
                assign(flag, &given.map(|given| given == meaning));
            }
        }
        checked(Kind::PutPolicy(policy), accounts.policy().version)
    }
}

pub(super) fn shown(accounts: &Accounts, api: &Api) -> Policy {
    let policy = accounts.policy();
    let verdict = |allows| {
        Some(if allows {
            AccessDefault::Allow
        } else {
            AccessDefault::Deny
        })
    };
    Policy {
        require_login: policy.requires_login,
        require_login_by_setting: if_set(api.config().requires_login),
        require_login_by_users: if_set(
            api.config().users_require_login && accounts.has_lasting_user(),
        ),
        anonymous_group_admits: if_set(api.config().users_require_login && !policy.requires_login),
        anonymous_group: if_set(policy.anonymous_group.clone()),
        defaults: Defaults {
            publish: verdict(policy.allows_publish),
            receive: verdict(!policy.denies_receive),
            subscribe: verdict(policy.allows_subscribe),
            unsubscribe: verdict(!policy.denies_unsubscribe),
        },
        counts: AccountCounts {
            users: accounts.user_count() as u64,
            groups: accounts.group_count() as u64,
            roles: accounts.role_count() as u64,
            tokens: accounts.tokens().count() as u64,
            removed_names: accounts.removed_count() as u64,
        },
    }
}

async fn show(State(api): State<Api>, query: Parameters) -> Result<Response, ApiError> {
    let (accounts, qualifiers) = read(&api, &query).await?;
    Ok(qualifiers.attach(reply::json(&shown(&accounts, &api))))
}

async fn change(
    manager: Manager,
    JsonBody(edit): JsonBody<PolicyChange>,
) -> Result<Response, ApiError> {
    let changing = manager.change(|accounts| {
        let change = edit.change(accounts).map_err(invalid)?;
        Ok((
            vec![change],
            described("changed the policy".to_owned(), &edit),
        ))
    });
    changing.await?;
    let accounts = manager.api.replicated().accounts();
    Ok(reply::json(&shown(&accounts, &manager.api)))
}
