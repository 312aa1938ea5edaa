//! Changes accounts, and notes the consequences for connected clients.

use std::cmp::Reverse;
use std::sync::Arc;

use bytes::Bytes;
use raftmq_proto::v1::{self, account_change::Kind};

use super::bytes::of_change;
use super::user::{Profile, User};
use super::{Accounts, Group, Lost, State, check, rotation};
use crate::rules::TableRules;

/// The most changes in one command, which holds the table's lock for all of them.
pub const CHANGES_MAX: usize = 50_000;
/// The most roles. A converted ACL file can have one for each user.
pub const ROLES_MAX: usize = 1_000_000;
/// The most groups.
pub const GROUPS_MAX: usize = 100_000;
/// The most API tokens. A request compares its token with each.
pub const TOKENS_MAX: usize = 1_000;
/// Number of recent profiles that are kept for sharing.
const PROFILES_MAX: usize = 16;

/// Why a change was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AccountRefusal {
    /// The result of [`check()`].
    #[error("{0}")]
    Invalid(String),
    /// The object must not exist, or another token has the same hash.
    #[error("it exists already")]
    Exists,
    /// The object must exist.
    #[error("it does not exist")]
    NotFound,
    /// The object has changed since the proposer read it.
    #[error("it was changed in the meantime")]
    VersionDiffers,
    /// A link names this role.
    #[error("there is no role {0:?}")]
    UnknownRole(String),
    /// A link or the policy names this group.
    #[error("there is no group {0:?}")]
    UnknownGroup(String),
    /// The anonymous group cannot be removed.
    #[error("it is the group of anonymous clients")]
    IsAnonymousGroup,
    /// The limit on roles, groups, tokens or the changes of one command is reached.
    #[error("there are too many")]
    TooMany,
}

/// The clients whose login, rights or limits may have changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Concerned {
    /// Only tokens or texts have changed, or objects were created.
    #[default]
    Nobody,
    /// The clients with these user names.
    Users(Vec<Arc<str>>),
    /// A role, a group or the policy has changed.
    Everybody,
}

impl Concerned {
    fn add(&mut self, name: &str) {
        match self {
            Concerned::Nobody => *self = Concerned::Users(vec![name.into()]),
            Concerned::Users(names) => names.push(name.into()),
            Concerned::Everybody => {}
        }
    }
}

/// The consequences of changes for sessions.
#[derive(Default)]
pub(in crate::table) struct Effects {
    pub concerned: Concerned,
    /// Users whose sessions end.
    pub removed: Vec<String>,
    /// Users whose connections end, because their [`super::Login`] has changed.
    pub logged_out: Vec<String>,
    /// Users that lose one of two passwords, with their login versions before the change.
    pub partly_logged_out: Vec<(String, u64, Lost)>,
    /// Users whose two passwords were swapped, with their login versions before the change. `None` without
    /// [`TableRules::keeps_connections_at_rollback`].
    pub rolled_back: Option<Vec<(String, u64)>>,
    /// Logins were not required before.
    pub begins_to_require_login: bool,
}

type Changed = Result<(), AccountRefusal>;

impl Accounts {
    /// The accounts after a command, which is not applied. For dry runs and tests; `position` is the new version.
    ///
    /// # Errors
    /// The index of the refused change, and the reason.
    pub fn with_changes(
        &self,
        op: &v1::ChangeAccounts,
        position: u64,
    ) -> Result<Accounts, (usize, AccountRefusal)> {
        let mut changed = self.clone();
        changed
            .change(op, position, TableRules::PRESENT)
            .map(|_| changed)
    }

    /// Applies all changes or none.
    pub(in crate::table) fn change(
        &mut self,
        op: &v1::ChangeAccounts,
        position: u64,
        rules: TableRules,
    ) -> Result<Effects, (usize, AccountRefusal)> {
        let changes_max = rules.account_changes_max();
        if op.changes.len() > changes_max {
            return Err((changes_max, AccountRefusal::TooMany));
        }
        let (mut state, mut effects) = (State::clone(&self.0), Effects::default());
        effects.rolled_back = rules.keeps_connections_at_rollback().then(Vec::new);
        for (at, change) in op.changes.iter().enumerate() {
            let changed = state.change(change, position, &mut effects);
            changed.map_err(|refusal| (at, refusal))?;
        }
        // Dropping the old state first saves a copy of the trail.
        self.0 = Arc::new(state);
        let state = Arc::make_mut(&mut self.0);
        state.version = position;
        if let Some(entry) = &op.audit {
            Arc::make_mut(&mut state.audit).add(entry);
        }
        Ok(effects)
    }
}

impl State {
    /// Applies one change. A refusal leaves the state as it was.
    pub(super) fn change(
        &mut self,
        change: &v1::AccountChange,
        version: u64,
        effects: &mut Effects,
    ) -> Changed {
        check(change).map_err(AccountRefusal::Invalid)?;
        let Some(kind) = &change.kind else {
            return Ok(());
        };
        self.check_version(kind, change.if_version)?;
        let freed = self.bytes_of_known(kind);
        match kind {
            Kind::PutUser(user) => self.put_user(user, version, effects)?,
            Kind::PutGroup(group) => self.put_group(group, version, effects)?,
            Kind::PutRole(role) => self.put_role(role, version, effects)?,
            Kind::PutToken(token) => self.put_token(token, version)?,
            Kind::PutPolicy(policy) => self.put_policy(policy, version, effects)?,
            Kind::RemoveUser(name) => {
                let user = self.users.remove(name.as_bytes());
                self.deadlines.replace(user.as_ref(), None);
                let bound = user.as_ref().map_or("", |user| user.login().client_id);
                self.client_ids.rebind(bound, "");
                let by_certificate = user.is_some_and(|user| user.profile.by_certificate);
                self.remember_removed(name, by_certificate);
                effects.concerned.add(name);
                effects.removed.push(name.clone());
            }
            Kind::RemoveGroup(name) if *name == self.policy.anonymous_group => {
                return Err(AccountRefusal::IsAnonymousGroup);
            }
            Kind::RemoveGroup(name) => {
                self.groups.remove(name);
                effects.concerned = Concerned::Everybody;
            }
            Kind::RemoveRole(name) => {
                self.client_ids.replace_role(self.roles.get(name), None);
                self.roles.remove(name);
                effects.concerned = Concerned::Everybody;
            }
            Kind::ForgetRemoved(forget) if forget.with_certificates => {
                self.removed = Default::default()
            }
            Kind::ForgetRemoved(_) => self.removed.keep_only_certified(),
            Kind::RemoveToken(name) => {
                Arc::make_mut(&mut self.tokens).remove(name);
                self.remember_removed_token(name);
            }
        }
        self.objects_bytes = self.objects_bytes + of_change(change) - freed;
        Ok(())
    }

    /// The version of the object that a change names, if that exists.
    pub(super) fn version_of(&self, kind: &Kind) -> Option<u64> {
        match kind {
            Kind::PutUser(v1::User { name, .. }) | Kind::RemoveUser(name) => {
                self.user(name).map(|user| user.version)
            }
            Kind::PutGroup(v1::Group { name, .. }) | Kind::RemoveGroup(name) => {
                self.groups.get(name).map(|group| group.plain.version)
            }
            Kind::PutRole(v1::Role { name, .. }) | Kind::RemoveRole(name) => {
                self.roles.get(name).map(|role| role.version)
            }
            Kind::PutToken(v1::ApiToken { name, .. }) | Kind::RemoveToken(name) => {
                self.tokens.get(name).map(|token| token.version)
            }
            Kind::PutPolicy(_) => Some(self.policy.version),
            Kind::ForgetRemoved(_) => None,
        }
    }

    fn check_version(&self, kind: &Kind, wanted: Option<u64>) -> Changed {
        let is_removal = matches!(
            kind,
            Kind::RemoveUser(_) | Kind::RemoveGroup(_) | Kind::RemoveRole(_) | Kind::RemoveToken(_)
        );
        if wanted.is_none() && !is_removal {
            return Ok(());
        }
        match (self.version_of(kind), wanted) {
            (None, Some(0)) if !is_removal => Ok(()),
            (None, _) => Err(AccountRefusal::NotFound),
            (Some(_), None) => Ok(()),
            (Some(known), Some(wanted)) if known == wanted => Ok(()),
            // The policy always exists, and has version 0 at first.
            (Some(_), Some(0)) if !matches!(kind, Kind::PutPolicy(_)) => {
                Err(AccountRefusal::Exists)
            }
            (Some(_), Some(_)) => Err(AccountRefusal::VersionDiffers),
        }
    }

    fn put_user(&mut self, user: &v1::User, version: u64, effects: &mut Effects) -> Changed {
        let (roles, groups) = (
            self.roles.resolve(&user.roles),
            self.groups.resolve(&user.groups),
        );
        let profile = self.shared(Profile {
            roles: roles.map_err(AccountRefusal::UnknownRole)?,
            groups: groups.map_err(AccountRefusal::UnknownGroup)?,
            disabled: user.disabled,
            by_certificate: user.by_certificate,
            superuser: user.superuser,
            old_password: user.old_password.clone().map(Box::new),
        });
        let mut new = User::new(user, profile, version);
        let known = self.users.get(user.name.as_bytes());
        let lost = match (known, &mut effects.rolled_back) {
            (Some(known), Some(rolled_back)) if rotation::roll_back(&mut new, known) => {
                rolled_back.push((user.name.clone(), known.login_version));
                Lost::default()
            }
            _ => rotation::follow(&mut new, known, version),
        };
        if let Some(old) = known {
            if lost == Lost::ALL {
                effects.logged_out.push(user.name.clone());
            } else if lost != Lost::default() {
                let name = user.name.clone();
                (effects.partly_logged_out).push((name, old.login_version, lost));
            }
            let roles = |user| self.roles_of(user).map(Arc::as_ptr);
            if lost != Lost::default() || !roles(old).eq(roles(&new)) {
                effects.concerned.add(&user.name);
            }
        } else {
            self.removed.forget_user(&user.name);
        }
        self.deadlines.replace(known, Some(&new));
        let bound = known.map_or("", |known| known.login().client_id);
        self.client_ids.rebind(bound, &user.client_id);
        self.users.insert(new);
        Ok(())
    }

    fn shared(&mut self, profile: Profile) -> Arc<Profile> {
        if profile.old_password.is_some() {
            return Arc::new(profile);
        }
        if let Some(known) = self.profiles.iter().find(|known| ***known == profile) {
            return known.clone();
        }
        let profile = Arc::new(profile);
        self.profiles.truncate(PROFILES_MAX - 1);
        self.profiles.push_front(profile.clone());
        profile
    }

    fn put_group(&mut self, group: &v1::Group, version: u64, effects: &mut Effects) -> Changed {
        let roles = self.roles.resolve(&group.roles);
        let roles = roles.map_err(AccountRefusal::UnknownRole)?;
        match self.groups.get(&group.name) {
            None if self.groups.len() >= GROUPS_MAX => return Err(AccountRefusal::TooMany),
            Some(old) if self.roles.named(&old.roles) != self.roles.named(&roles) => {
                effects.concerned = Concerned::Everybody;
            }
            _ => {}
        }
        let plain = v1::Group {
            roles: Vec::new(),
            version,
            ..group.clone()
        };
        self.groups.put(&group.name, Group { plain, roles });
        Ok(())
    }

    fn put_role(&mut self, role: &v1::Role, version: u64, effects: &mut Effects) -> Changed {
        let mut new = role.clone();
        new.version = version;
        // The sort is stable: among equal priorities, the earlier rule decides.
        new.rules.sort_by_key(|rule| Reverse(rule.priority));
        match self.roles.get(&role.name) {
            None if self.roles.len() >= ROLES_MAX => return Err(AccountRefusal::TooMany),
            Some(old) if !super::permissions::decide_alike(old, &new) => {
                effects.concerned = Concerned::Everybody;
            }
            _ => {}
        }
        self.client_ids
            .replace_role(self.roles.get(&role.name), Some(&new));
        self.roles.put(&role.name, Arc::new(super::Role::new(new)));
        Ok(())
    }

    fn put_token(&mut self, token: &v1::ApiToken, version: u64) -> Changed {
        let mut others = self.tokens.values().filter(|it| it.name != token.name);
        if others.any(|other| other.hash == token.hash) {
            return Err(AccountRefusal::Exists);
        }
        if self.tokens.len() >= TOKENS_MAX && !self.tokens.contains_key(&token.name) {
            return Err(AccountRefusal::TooMany);
        }
        let kept = v1::ApiToken {
            // A slice would keep the whole log entry in memory.
            hash: Bytes::copy_from_slice(&token.hash),
            version,
            ..token.clone()
        };
        Arc::make_mut(&mut self.tokens).insert(token.name.clone(), kept);
        self.removed.forget_token(&token.name);
        Ok(())
    }

    fn put_policy(
        &mut self,
        policy: &v1::AccountPolicy,
        version: u64,
        effects: &mut Effects,
    ) -> Changed {
        let group = &policy.anonymous_group;
        if !group.is_empty() && self.groups.get(group).is_none() {
            return Err(AccountRefusal::UnknownGroup(group.clone()));
        }
        let begins_to_require_login = policy.requires_login && !self.policy.requires_login;
        self.policy = v1::AccountPolicy {
            version,
            ..policy.clone()
        };
        if begins_to_require_login {
            effects.begins_to_require_login = true;
            self.stop_refusing_plain_names();
        }
        effects.concerned = Concerned::Everybody;
        Ok(())
    }
}
