//! Users, groups, roles, API tokens, their policy and the audit trail. `docs/internals/accounts.md` has the reasons.
//!
//! | module | concern |
//! | --- | --- |
//! | `check`, `change` | the limits of one object; changes, all or none |
//! | `permissions`, `role` | the decision of a user's roles; the index of the rules of one |
//! | `narrowing` | the grants to subscribe that a role narrows |
//! | `client_ids` | who may have a client identifier |
//! | `tree`, `catalog`, `user`, `removed`, `audit` | storage that is copied on write |
//! | `rotation` | old passwords |
//! | `temporary` | the users of `raftmq verify` |
//! | `bytes` | the memory of the objects |
//! | `stored` | the records of snapshots and backups |

mod audit;
mod bytes;
mod catalog;
mod change;
mod check;
mod client_ids;
mod narrowing;
mod permissions;
mod removed;
mod role;
mod rotation;
mod stored;
mod temporary;
mod tree;
mod user;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use raftmq_proto::v1;

pub(super) use bytes::{of_change, of_removed};
pub(super) use change::Effects;
pub use change::{AccountRefusal, CHANGES_MAX, Concerned, GROUPS_MAX, ROLES_MAX, TOKENS_MAX};
pub use check::{LINKS_MAX, NAME_BYTES_MAX, RULES_MAX, check};
pub use client_ids::{Claimer, ClientIdRefusal};
pub use narrowing::has_narrowed_grants;
pub use permissions::{Decision, Names, Permissions, Request, shadowed_denials};
pub(super) use rotation::Lost;
pub use temporary::{is_temporary_name, temporary_name};
pub use user::Login;

use crate::rules::TableRules;
use catalog::{Catalog, Link};
use role::Role;
use tree::Tree;
use user::{Profile, User};

/// All accounts. A clone takes constant time, and does not see later changes.
#[derive(Clone, Default)]
pub struct Accounts(Arc<State>);

#[derive(Clone, Default)]
struct State {
    version: u64,
    policy: v1::AccountPolicy,
    users: Tree<User>,
    client_ids: client_ids::ClientIds,
    /// An older protocol is in use, under which no identifier is reserved, no role narrows, and no name is remembered
    /// only for imports.
    is_held_back: bool,
    removed: removed::Removed,
    deadlines: rotation::Deadlines,
    roles: Catalog<Arc<Role>>,
    groups: Catalog<Group>,
    tokens: Arc<BTreeMap<String, v1::ApiToken>>,
    audit: Arc<audit::Trail>,
    /// The latest distinct profiles, for sharing. Sharing affects no result.
    profiles: VecDeque<Arc<Profile>>,
    /// The memory of users, groups, roles and tokens.
    objects_bytes: u64,
}

#[derive(Clone)]
struct Group {
    /// Without its links.
    plain: v1::Group,
    roles: Box<[Link]>,
}

impl super::Table {
    /// The users, groups, roles and tokens.
    pub fn accounts(&self) -> &Accounts {
        &self.accounts
    }
}

impl Accounts {
    /// The position of the command that last changed anything; 0: none.
    pub fn version(&self) -> u64 {
        self.0.version
    }

    /// Follows the protocol in use. Returns whether the rights of any client may have changed.
    pub(super) fn follow(&mut self, rules: TableRules, position: u64) -> bool {
        let is_held_back = !rules.isolates_users();
        if self.0.is_held_back == is_held_back {
            return false;
        }
        let state = Arc::make_mut(&mut self.0);
        state.is_held_back = is_held_back;
        let has_changed = !is_held_back && state.version != 0;
        if has_changed {
            state.version = position;
        }
        has_changed
    }

    /// Whether there is no object and no refused name, and the policy has its defaults.
    pub fn is_empty(&self) -> bool {
        let state = &*self.0;
        let defaults = v1::AccountPolicy {
            version: state.policy.version,
            ..Default::default()
        };
        state.objects_bytes == 0 && !state.removed.refuses_any() && state.policy == defaults
    }

    /// The settings for all accounts.
    pub fn policy(&self) -> &v1::AccountPolicy {
        &self.0.policy
    }

    /// A user. Its links are in the order in which they are checked.
    pub fn user(&self, name: &str) -> Option<v1::User> {
        self.0.user(name).map(|user| self.0.expanded(user))
    }

    /// The number of users.
    pub fn user_count(&self) -> usize {
        self.0.users.len()
    }

    /// The users whose names follow `after`, by name.
    pub fn users_after<'a>(
        &'a self,
        after: Option<&str>,
    ) -> impl Iterator<Item = v1::User> + use<'a> {
        let users = self.0.users.after(after.map(str::as_bytes));
        users.map(|user| self.0.expanded(user))
    }

    /// A role. Its rules are in the order of their falling priority.
    pub fn role(&self, name: &str) -> Option<v1::Role> {
        self.0.roles.get(name).map(|role| v1::Role::clone(role))
    }

    /// The number of roles.
    pub fn role_count(&self) -> usize {
        self.0.roles.len()
    }

    /// The roles, by name.
    pub fn roles(&self) -> impl Iterator<Item = v1::Role> {
        self.roles_after(None)
    }

    /// The roles whose names follow `after`, by name.
    pub fn roles_after<'a>(
        &'a self,
        after: Option<&str>,
    ) -> impl Iterator<Item = v1::Role> + use<'a> {
        self.0.roles.after(after).map(|role| v1::Role::clone(role))
    }

    /// A group. Its links are in the order in which they are checked.
    pub fn group(&self, name: &str) -> Option<v1::Group> {
        self.0.groups.get(name).map(|it| self.0.expanded_group(it))
    }

    /// The number of groups.
    pub fn group_count(&self) -> usize {
        self.0.groups.len()
    }

    /// The groups, by name.
    pub fn groups(&self) -> impl Iterator<Item = v1::Group> {
        self.groups_after(None)
    }

    /// The groups whose names follow `after`, by name.
    pub fn groups_after<'a>(
        &'a self,
        after: Option<&str>,
    ) -> impl Iterator<Item = v1::Group> + use<'a> {
        self.0
            .groups
            .after(after)
            .map(|it| self.0.expanded_group(it))
    }

    /// The users of a group, by name, with the priorities of their links. Scans all users, so call it on a clone.
    pub fn members<'a>(&'a self, group: &str) -> impl Iterator<Item = v1::AccountLink> + use<'a> {
        let id = self.0.groups.id_of(group);
        let users = id.map(|_| self.0.users.iter()).into_iter().flatten();
        users.filter_map(move |user| {
            let link = user.profile.groups.iter().find(|it| Some(it.id) == id)?;
            Some(v1::AccountLink {
                name: user.name().to_owned(),
                priority: link.priority,
            })
        })
    }

    /// The API tokens, by name.
    pub fn tokens(&self) -> impl Iterator<Item = &v1::ApiToken> {
        self.0.tokens.values()
    }

    /// The token with this SHA-256 hash.
    pub fn token_by_hash(&self, hash: &[u8]) -> Option<&v1::ApiToken> {
        self.tokens().find(|token| *token.hash == *hash)
    }

    /// The latest entries of the audit trail, the oldest first.
    pub fn audit(&self) -> impl DoubleEndedIterator<Item = &v1::AuditEntry> {
        self.0.audit.entries()
    }

    /// Whether this name is refused, because its user was removed. Requiring logins ends that, unless a certificate admitted
    /// the user.
    pub fn was_removed(&self, name: &str) -> bool {
        self.0.removed.refuses(name)
    }

    /// The facts for the login of a user. Allocates nothing.
    pub fn login(&self, name: &str) -> Option<Login<'_>> {
        self.0.user(name).map(User::login)
    }

    /// The rights and limits of a user.
    pub fn permissions(&self, name: &str) -> Option<Permissions> {
        Some(self.login_and_permissions(name)?.1)
    }

    /// Both with one search among the users.
    pub fn login_and_permissions(&self, name: &str) -> Option<(Login<'_>, Permissions)> {
        let user = self.0.user(name)?;
        let permissions = Permissions::new(self.0.roles_of(user), &self.0);
        Some((user.login(), permissions))
    }

    /// The rights and limits of clients without a user name; `None` without an anonymous group.
    pub fn anonymous_permissions(&self) -> Option<Permissions> {
        let group = self.0.groups.get(&self.0.policy.anonymous_group)?;
        let roles = self.0.roles.linked(&group.roles);
        Some(Permissions::new(roles, &self.0))
    }

    /// One limit of a user, from the first role that sets it. Allocates nothing.
    pub(super) fn limit(&self, name: &str, of: fn(&v1::RoleLimits) -> u64) -> Option<u64> {
        let roles = self.0.roles_of(self.0.user(name)?);
        let limits = roles.filter_map(|role| role.limits.as_ref());
        limits.map(of).find(|limit| *limit > 0)
    }
}

impl State {
    fn user(&self, name: &str) -> Option<&User> {
        self.users.get(name.as_bytes())
    }

    fn expanded(&self, user: &User) -> v1::User {
        let Profile { roles, groups, .. } = &*user.profile;
        user.expanded(self.roles.named(roles), self.groups.named(groups))
    }

    fn expanded_group(&self, group: &Group) -> v1::Group {
        v1::Group {
            roles: self.roles.named(&group.roles),
            ..group.plain.clone()
        }
    }

    /// The user's own roles, then those of each of its groups.
    fn roles_of<'a>(&'a self, user: &'a User) -> impl Iterator<Item = &'a Arc<Role>> {
        let groups = self.groups.linked(&user.profile.groups);
        let of_groups = groups.flat_map(|group| self.roles.linked(&group.roles));
        self.roles.linked(&user.profile.roles).chain(of_groups)
    }
}
