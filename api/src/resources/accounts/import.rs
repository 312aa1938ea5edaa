//! `/accounts/import`: many roles, groups and users in one change.

use std::collections::HashSet;

use axum::response::Response;
use raftmq_accounts::Accounts;
use raftmq_api_types::{AccountImportReport, ByKind, Code, GeneratedPassword, RefusedAccount};
use raftmq_mqtt::budget::Part;
use raftmq_mqtt::text::{Keep, shortened};
use raftmq_proto::v1::{
    AccountChange, AccountLink, ChangeAccounts, Group, Role, User, account_change::Kind,
};
use raftmq_store::table::accounts::{CHANGES_MAX, shadowed_denials};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::change::{Manager, checked, described, invalid};
use super::fields::only_object;
use super::groups::{GroupChange, NewGroup};
use super::object::{Edit, Object};
use super::policy::PolicyChange;
use super::roles::{NewRole, RoleChange};
use super::users::{NewUser, UserChange};
use crate::api::Api;
use crate::endpoints::Endpoints;
use crate::openapi::Operation;
use crate::resources::accounts::difference::account_difference;
use crate::{error::ApiError, http::body::LargeJsonBody, reply};

/// Each node applies a request in one step, during which it reads no routes.
const OBJECTS_MAX: usize = 5_000;
/// Each chosen password takes about 40 ms to hash, and a request must end within 35 s even on a slow machine.
const CHOSEN_PASSWORDS_MAX: usize = 100;
/// The number of refused objects that an error names, and of objects that the audit trail names.
const NAMED_MAX: usize = 5;
/// An error cuts a name after this many bytes.
const NAME_BYTES_MAX: usize = 100;
const EXISTS: &str = "it exists already";

const DETAIL: &str = "Changes everything or nothing. Links may name roles and groups of the cluster or of the same \
    request. A request has at most 5,000 objects (see `large`), and 100 chosen passwords. A dry run lists every refused object; a \
    real run with one fails.";

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    let importing = Operation::json::<AccountImportReport>(
        "import_accounts",
        "Add many roles, groups and users at once",
    )
    .detail(DETAIL)
    .for_accounts_tokens()
    .body::<Body>()
    .destructive()
    .changes_accounts()
    .fails([Code::AccountExists]);
    endpoints.post("/accounts/import", import, importing)
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "AccountImport")]
struct Body {
    #[serde(default)]
    roles: Vec<NewRole>,
    #[serde(default)]
    groups: Vec<NewGroup>,
    #[serde(default)]
    users: Vec<NewUser>,
    policy: Option<PolicyChange>,
    #[serde(default)]
    existing: Existing,
    /// Only checks.
    #[serde(default)]
    dry_run: bool,
    #[serde(default, deserialize_with = "only_object")]
    remove: Option<Removals>,
    /// With `dry_run`: counts the subscriptions that the change would suspend. That reads all sessions.
    #[serde(default)]
    count_suspensions: bool,
    /// Allows 50,000 objects, for changes that must take effect together. All nodes pause while they apply them.
    #[serde(default)]
    large: bool,
}

/// The names of objects to remove in the same step. Names that do not exist are ignored.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "AccountRemovals")]
struct Removals {
    roles: Vec<String>,
    groups: Vec<String>,
    users: Vec<String>,
}

/// The treatment of a name that the cluster has already. With `replace`, a user keeps its password unless it brings
/// one. `update` is like it, but leaves out objects that would stay equal, also in a chosen password. `amend` changes
/// only the given fields, and refuses a new name.
#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "ExistingAccounts")]
enum Existing {
    #[default]
    Refuse,
    Keep,
    Replace,
    Update,
    Amend,
}

/// The objects of a request, with their names.
struct Import {
    roles: Vec<(String, RoleChange)>,
    groups: Vec<(String, GroupChange)>,
    users: Vec<(String, UserChange)>,
    policy: Option<PolicyChange>,
    existing: Existing,
    remove: Removals,
}

/// The changes that an import makes to one version of the accounts.
struct Plan<'a> {
    api: &'a Api,
    accounts: &'a Accounts,
    existing: Existing,
    /// The names in the request, and those that were found in the table, each with its kind.
    linkable: HashSet<(&'static str, String)>,
    changes: Vec<AccountChange>,
    /// The object behind each change, without a message.
    origins: Vec<RefusedAccount<'static>>,
    report: AccountImportReport<'static>,
    /// The accounts with all changes, unless the table refuses one.
    after: Option<Accounts>,
}

impl Import {
    fn plan<'a>(&self, api: &'a Api, accounts: &'a Accounts) -> Plan<'a> {
        let roles = self
            .roles
            .iter()
            .map(|(name, _)| (Role::KIND, name.clone()));
        let groups = self
            .groups
            .iter()
            .map(|(name, _)| (Group::KIND, name.clone()));
        let mut plan = Plan {
            api,
            accounts,
            existing: self.existing,
            linkable: roles.chain(groups).collect(),
            changes: Vec::new(),
            origins: Vec::new(),
            report: AccountImportReport::default(),
            after: None,
        };
        plan.add_all(&self.roles);
        plan.add_all(&self.groups);
        plan.add_all(&self.users);
        if let Some(policy) = &self.policy {
            let change = plan.change_policy(policy);
            plan.record("policy", 0, "", change.map(Some));
        }
        plan.report.removed = ByKind {
            users: plan.remove_all::<User>(&self.remove.users),
            groups: plan.remove_all::<Group>(&self.remove.groups),
            roles: plan.remove_all::<Role>(&self.remove.roles),
        };
        plan.try_out();
        plan
    }

    /// The description for the audit trail.
    fn action(&self, report: &AccountImportReport) -> String {
        let counts = |ByKind {
                          roles,
                          groups,
                          users,
                      }: &ByKind<u64>| {
            format!("users {users}, groups {groups}, roles {roles}")
        };
        let first: Vec<_> = self
            .users
            .iter()
            .take(NAMED_MAX)
            .map(|(name, _)| name)
            .collect();
        let mut action = format!(
            "imported accounts (created: {}; replaced: {}; first users: {first:?})",
            counts(&report.created),
            counts(&report.replaced)
        );
        let Removals {
            roles,
            groups,
            users,
        } = &self.remove;
        for (kind, names) in [("users", users), ("groups", groups), ("roles", roles)] {
            if !names.is_empty() {
                action += &format!("; removed {} {kind}: {names:?}", names.len());
            }
        }
        described(action, &self.policy)
    }
}

impl Plan<'_> {
    fn add_all<E: Edit>(&mut self, objects: &[(String, E)]) {
        let mut seen = HashSet::new();
        for (index, (name, edit)) in (0..).zip(objects) {
            let added = match seen.insert(name) {
                true => self.change(name, edit),
                false => Err("the request has this name twice".to_owned()),
            };
            self.record(<E::Object as Object>::KIND, index, name, added);
        }
    }

    /// Returns the number of those that exist.
    fn remove_all<T: Object>(&mut self, names: &[String]) -> u64 {
        let mut count = 0;
        for (index, name) in (0..).zip(names) {
            if let Some(known) = T::get(self.accounts, name) {
                self.record(
                    T::KIND,
                    index,
                    name,
                    checked(T::remove(name.clone()), known.version()).map(Some),
                );
                count += 1;
            }
        }
        count
    }

    fn record(
        &mut self,
        kind: &'static str,
        index: u64,
        name: &str,
        change: Result<Option<AccountChange>, String>,
    ) {
        let refused = |message| RefusedAccount {
            kind,
            index,
            name: name.to_owned(),
            message,
        };
        match change {
            Ok(None) => {}
            Ok(Some(change)) => {
                self.changes.push(change);
                self.origins.push(refused(String::new()));
            }
            Err(message) => self.report.refused.push(refused(message)),
        }
    }

    /// Applies the changes to a copy. That measures them, and finds the limits on the number of objects.
    fn try_out(&mut self) {
        let mut op = ChangeAccounts {
            changes: std::mem::take(&mut self.changes),
            audit: None,
        };
        match self.accounts.with_changes(&op, self.accounts.version() + 1) {
            Ok(after) => {
                self.report.bytes = after.bytes().saturating_sub(self.accounts.bytes());
                if self.existing == Existing::Update && self.report.refused.is_empty() {
                    self.leave_out_equal(&mut op.changes, &after);
                }
                self.after = Some(after);
            }
            // Otherwise the cause may be a link to a refused object.
            Err((change, refusal)) if self.report.refused.is_empty() => {
                let (origin, message) = (self.origins.drain(..).nth(change), refusal.to_string());
                self.report
                    .refused
                    .extend(origin.map(|origin| RefusedAccount { message, ..origin }));
            }
            Err(_) => {}
        }
        self.changes = op.changes;
    }

    fn leave_out_equal(&mut self, changes: &mut Vec<AccountChange>, after: &Accounts) {
        let (report, mut origins) = (&mut self.report, self.origins.iter());
        let differences = report.differences.insert(Vec::new());
        changes.retain(|change| {
            if matches!(
                change.kind,
                Some(Kind::RemoveUser(_) | Kind::RemoveGroup(_) | Kind::RemoveRole(_))
            ) {
                return true;
            }
            let difference = account_difference(change, [self.accounts, after], self.api);
            let kind = origins.next().map(|origin| origin.kind);
            if let (None, Some(kind)) = (&difference, kind.filter(|kind| *kind != "policy")) {
                *report.replaced.of(kind) -= 1;
                *report.kept.of(kind) += 1;
            }
            difference.map(|it| differences.push(it)).is_some()
        });
    }

    /// `None` for an object that is kept.
    fn change<E: Edit>(&mut self, name: &str, edit: &E) -> Result<Option<AccountChange>, String> {
        let kind = <E::Object as Object>::KIND;
        let old = <E::Object as Object>::get(self.accounts, name);
        if old.is_some() {
            self.report.existing.of(kind).push(name.to_owned());
            match self.existing {
                Existing::Refuse => return Err(EXISTS.to_owned()),
                Existing::Replace | Existing::Update | Existing::Amend => {}
                Existing::Keep => {
                    *self.report.kept.of(kind) += 1;
                    return Ok(None);
                }
            }
        }
        let mut object = match self.existing {
            Existing::Amend => old.ok_or("it does not exist")?,
            _ => E::blank(name.to_owned(), old),
        };
        let password = edit.apply(&mut object)?;
        let version = object.version();
        let change = checked(object.put(), version)?;
        let names = |links: &[AccountLink]| {
            links
                .iter()
                .map(|link| link.name.clone())
                .collect::<Vec<_>>()
        };
        match &change.kind {
            Some(Kind::PutRole(role)) => self.report.warnings.extend(shadowed_denials(role)),
            Some(Kind::PutGroup(group)) => self.can_link::<Role>(names(&group.roles))?,
            Some(Kind::PutUser(user)) => {
                self.can_link::<Role>(names(&user.roles))?;
                self.can_link::<Group>(names(&user.groups))?;
            }
            _ => {}
        }
        let report = &mut self.report;
        let counts = if version > 0 {
            &mut report.replaced
        } else {
            &mut report.created
        };
        *counts.of(kind) += 1;
        report
            .passwords
            .extend(password.map(|password| GeneratedPassword {
                name: name.to_owned(),
                password,
            }));
        Ok(Some(change))
    }

    fn change_policy(&mut self, policy: &PolicyChange) -> Result<AccountChange, String> {
        let change = policy.change(self.accounts)?;
        self.can_link::<Group>(
            policy
                .anonymous_group
                .clone()
                .filter(|name| !name.is_empty()),
        )?;
        Ok(change)
    }

    fn can_link<T: Object>(
        &mut self,
        names: impl IntoIterator<Item = String>,
    ) -> Result<(), String> {
        for key in names.into_iter().map(|name| (T::KIND, name)) {
            if !self.linkable.contains(&key) && T::get(self.accounts, &key.1).is_none() {
                return Err(format!("the {} {:?} does not exist", T::KIND, key.1));
            }
            self.linkable.insert(key);
        }
        Ok(())
    }
}

fn named(kind: &str, name: &str, message: &str) -> String {
    format!(
        "{kind} {:?}: {message}",
        shortened(name, Keep::Bytes(NAME_BYTES_MAX), "...")
    )
}

fn failure(refused: &[RefusedAccount]) -> ApiError {
    let first = refused.iter().take(NAMED_MAX);
    let first: Vec<_> = first
        .map(|one| named(one.kind, &one.name, one.message.trim_end_matches('.')))
        .collect();
    let (code, remedy) = match refused.iter().all(|one| one.message == EXISTS) {
        true => (
            Code::AccountExists,
            "Set \"existing\" to \"keep\" or \"replace\"",
        ),
        false => (Code::InvalidAccount, "A dry run lists them all"),
    };
    let (count, first) = (refused.len(), first.join("; "));
    ApiError::new(
        code,
        format!("Nothing was changed, because of refused objects ({count}): {first}. {remedy}."),
    )
}

async fn import(
    manager: Manager,
    LargeJsonBody(body): LargeJsonBody<Body>,
) -> Result<Response, ApiError> {
    let mut import = Import {
        roles: body.roles.into_iter().map(Into::into).collect(),
        groups: body.groups.into_iter().map(Into::into).collect(),
        users: body.users.into_iter().map(Into::into).collect(),
        policy: body.policy,
        existing: body.existing,
        remove: body.remove.unwrap_or_default(),
    };
    let chosen = import
        .users
        .iter()
        .filter(|(_, user)| user.has_chosen_password())
        .count();
    let removed =
        import.remove.roles.len() + import.remove.groups.len() + import.remove.users.len();
    let objects_max = if body.large { CHANGES_MAX } else { OBJECTS_MAX };
    if import.roles.len() + import.groups.len() + import.users.len() + removed > objects_max
        || chosen > CHOSEN_PASSWORDS_MAX
    {
        let message = format!(
            "An import has at most {objects_max} objects, and {CHOSEN_PASSWORDS_MAX} users with a chosen password. \
             Send several requests, as raftmq ctl accounts import does."
        );
        return Err(ApiError::new(Code::BodyTooLarge, message));
    }
    let table = manager.api.config().budget.of(Part::Table).clone();
    let free_bytes = table.limit_bytes().saturating_sub(table.used_bytes());
    let (dry_run, mut report) = (body.dry_run, AccountImportReport::default());
    let (api, updates) = (&manager.api, import.existing == Existing::Update);
    for (name, user) in &mut import.users {
        if user.has_chosen_password() && (updates || !dry_run) {
            let present = api.replicated().directory().read()?.user(name);
            let unchanged = present
                .as_ref()
                .filter(|_| updates)
                .map(|user| user.password_hash.clone());
            let known = unchanged.into_iter().chain(user.hash_to_roll_back(present));
            let hashed = user.hash_password(known.collect()).await;
            hashed.map_err(|message| invalid(named("user", name, &message)))?;
        }
    }
    if dry_run {
        let accounts = api.replicated().directory().read()?;
        let plan = import.plan(api, &accounts);
        report = plan.report;
        report.passwords.clear();
        if let Some(after) = plan.after.filter(|_| body.count_suspensions) {
            report.suspended_subscriptions = Some(api.replicated().count_suspensions(after).await);
            report.can_suspend = Some(true);
        }
    } else {
        let importing = manager.change(|accounts| {
            let plan = import.plan(api, accounts);
            report = plan.report;
            match report.refused.is_empty() {
                true => Ok((plan.changes, import.action(&report))),
                false => Err(failure(&report.refused)),
            }
        });
        importing.await?;
    }
    Ok(reply::json(&AccountImportReport {
        dry_run,
        free_bytes,
        ..report
    }))
}
