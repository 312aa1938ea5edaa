//! The result of an import of accounts.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

/// An object that an import with `update` creates or changes.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct AccountDifference<'a> {
    #[schemars(extend("enum" = ["role", "group", "user", "policy"]))]
    pub kind: &'a str,
    pub name: String,
    pub is_new: bool,
    /// The old and the new value of each field that changes. A password is `(hidden)`. Empty for a new object.
    pub fields: BTreeMap<String, [Value; 2]>,
}

/// The effect of an import, or the expected one.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct AccountImportReport<'a> {
    pub dry_run: bool,
    pub created: ByKind<u64>,
    pub replaced: ByKind<u64>,
    pub kept: ByKind<u64>,
    pub removed: ByKind<u64>,
    /// Only with `count_suspensions`: the subscriptions that the roles allow now, and would deny afterwards.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub suspended_subscriptions: Option<u64>,
    /// Only with `count_suspensions`, and always `true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub can_suspend: Option<bool>,
    /// The denials of the given roles that can never apply.
    pub warnings: Vec<String>,
    /// The names that the cluster had already.
    pub existing: ByKind<Vec<String>>,
    /// The generated passwords. No later answer shows them. Empty in a dry run.
    pub passwords: Vec<GeneratedPassword>,
    /// Empty except in a dry run.
    #[serde(borrow)]
    pub refused: Vec<RefusedAccount<'a>>,
    /// Only with `update`, and if nothing is refused. The other objects count as kept.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub differences: Option<Vec<AccountDifference<'a>>>,
    /// About how much the cluster state grows.
    pub bytes: u64,
    /// The room in the cluster state before the import.
    pub free_bytes: u64,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[schemars(inline)]
pub struct ByKind<T> {
    pub roles: T,
    pub groups: T,
    pub users: T,
}

impl<T> ByKind<T> {
    pub fn of(&mut self, kind: &str) -> &mut T {
        match kind {
            "role" => &mut self.roles,
            "group" => &mut self.groups,
            _ => &mut self.users,
        }
    }
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[schemars(inline)]
pub struct GeneratedPassword {
    pub name: String,
    pub password: String,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[schemars(inline)]
pub struct RefusedAccount<'a> {
    #[schemars(extend("enum" = ["role", "group", "user", "policy"]))]
    pub kind: &'a str,
    /// Its position in its array of the request, from 0.
    pub index: u64,
    pub name: String,
    pub message: String,
}
