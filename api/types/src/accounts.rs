//! Users, groups, tokens and the policy.

use crate::{MissingNode, Word, versions::known_fields};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A change of the accounts.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[schemars(rename = "AuditEntry")]
pub struct AuditRow {
    /// From 1, without gaps. The oldest entries are dropped.
    pub number: u64,
    /// RFC 3339.
    pub at: String,
    /// Unix milliseconds.
    pub at_ms: u64,
    /// The name of the token, or the MQTT user.
    pub by: String,
    /// Its IP address.
    pub from: String,
    /// The change in words, without secrets.
    pub action: String,
}

/// A role or group. Higher priorities are checked first, then the names.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "AccountLink")]
pub struct Link {
    pub name: String,
    #[serde(default = "link_priority")]
    pub priority: i32,
}

/// The effect of requiring logins.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct LoginForecast {
    /// All such clients of the nodes that answered.
    pub count: u64,
    /// The first of them, by client identifier.
    pub clients: Vec<UncheckedClient>,
    /// The clients of these nodes are not counted.
    pub missing_nodes: Vec<MissingNode>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct UncheckedClient {
    pub clientid: String,
    /// Empty for an anonymous client.
    pub username: String,
    pub ip_address: String,
    pub listener: String,
    pub node_id: u64,
    /// A user of this name exists by now, so the client can log in again if it has the password.
    pub has_account: bool,
}

/// A group. `/accounts/users?group=NAME` lists its members.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[schemars(rename = "UserGroup")]
pub struct GroupRow {
    pub name: String,
    #[serde(deserialize_with = "known_fields")]
    pub roles: Vec<Link>,
    pub text_name: String,
    pub text_description: String,
}

/// The password before a rotation, while it is valid.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[schemars(rename = "OldPassword")]
pub struct OldPasswordRow {
    /// RFC 3339. Its connections end then.
    pub valid_until: String,
    /// The connections that have logged in with it.
    pub connections: u64,
    /// Whether the user has ever logged in with the new password.
    pub is_new_one_used: bool,
    /// RFC 3339. The last login with the old password since the rotation, over MQTT or HTTP.
    pub last_login_at: Option<String>,
    /// Whether the last login of some client had the old password, even if that client is offline now.
    pub has_clients: bool,
}

impl OldPasswordRow {
    pub fn is_in_use(&self) -> bool {
        self.connections > 0 || self.has_clients || !self.is_new_one_used
    }
}

/// The settings for all accounts.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[schemars(rename = "AccountPolicy")]
pub struct Policy {
    /// Every client needs a login.
    pub require_login: bool,
    /// Only if true: this node's `mqtt.require_login` requires logins, regardless of `require_login`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub require_login_by_setting: Option<bool>,
    /// Only if true: new connections need a login, because there are users, and this node has a listener without
    /// `allow_anonymous`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub require_login_by_users: Option<bool>,
    /// Only if true: an anonymous group admits clients from any machine, because this node has a listener without
    /// `allow_anonymous`, and no login is required.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub anonymous_group_admits: Option<bool>,
    /// The group whose roles apply to clients without a user name.
    pub anonymous_group: Option<String>,
    #[serde(deserialize_with = "known_fields")]
    pub defaults: Defaults,
    pub counts: AccountCounts,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[schemars(inline)]
pub struct AccountCounts {
    pub users: u64,
    pub groups: u64,
    pub roles: u64,
    pub tokens: u64,
    /// Removed users whose names are kept, so that no client logs in with them unchecked.
    #[serde(default)]
    pub removed_names: u64,
}

/// The names of removed users that were forgotten, or would be in a dry run.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ForgottenNames {
    pub forgotten: u64,
    /// Names that stay, because a certificate admitted their users.
    pub kept: u64,
    pub dry_run: bool,
}

/// The result if no rule of a role matches. With allow, the rules of rmqtt-acl still apply.
#[derive(Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "AccessDefaults")]
pub struct Defaults {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub publish: Option<AccessDefault>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub receive: Option<AccessDefault>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subscribe: Option<AccessDefault>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unsubscribe: Option<AccessDefault>,
}

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum AccessDefault {
    Allow,
    Deny,
}

/// The permissions of a token: everything; reading, but no secrets; or only users, groups, roles and the policy.
#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "TokenScope")]
pub enum Scope {
    #[default]
    Full,
    ReadOnly,
    Accounts,
}

/// A token of this API.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[schemars(rename = "Token")]
pub struct TokenRow {
    pub name: String,
    pub scope: Word<Scope>,
    /// RFC 3339.
    pub created_at: String,
    /// Only in the answer to the request that has created it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
}

/// A user.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[schemars(rename = "User")]
pub struct UserRow {
    pub name: String,
    /// The only client identifier that the user may have; null: any.
    pub client_id: Option<String>,
    pub disabled: bool,
    /// A verified client certificate that names the user admits it without a password.
    pub by_certificate: bool,
    /// Exempt from access rules, apart from those for `$CONTROL`.
    pub superuser: bool,
    #[serde(deserialize_with = "known_fields")]
    pub roles: Vec<Link>,
    #[serde(deserialize_with = "known_fields")]
    pub groups: Vec<Link>,
    pub text_name: String,
    pub text_description: String,
    pub has_password: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub old_password: Option<OldPasswordRow>,
    /// Its connections in the whole cluster.
    pub connections: u64,
    /// Only in the answer to the request that has generated it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub password: Option<String>,
}

/// The priority of a link that names none, as in mosquitto.
pub const LINK_PRIORITY: i32 = -1;

fn link_priority() -> i32 {
    LINK_PRIORITY
}
