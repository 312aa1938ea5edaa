//! Decides who may have a client identifier. The first of these applies:
//!
//! 1. An identifier that is bound to users is reserved for them.
//! 2. An identifier in the form that the broker assigns is free. It is random, so it keeps nobody out.
//! 3. The first of the client's roles that has a `client_id_prefix` requires that prefix.
//!
//! A prefix binds only the clients of its role. If it kept others out, setting one would lock out every back end whose
//! identifier happens to begin like it.

use std::sync::Arc;

use raftmq_mqtt::client_id::{is_reserved, looks_assigned};
use raftmq_proto::v1;

use super::tree::{Keyed, Tree};
use super::{Accounts, NAME_BYTES_MAX, Role, State};

/// Why a client may not have an identifier.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClientIdRefusal {
    /// The identifier is bound to another user.
    #[error("the client identifier is reserved for another user")]
    Reserved,
    /// A role of the client requires another prefix.
    #[error("the client identifier does not begin with the client_id_prefix of its role")]
    OutsidePrefix,
    /// The identifier also begins with the prefix of a user with a longer name.
    #[error("the client identifier begins with the client_id_prefix of another user")]
    OtherPrefix,
}

/// A client that wants an identifier, or has it.
#[derive(Clone, Copy, Debug)]
pub struct Claimer<'a> {
    /// The identifier.
    pub client_id: &'a str,
    /// Empty: none.
    pub user_name: &'a str,
    /// Whether it has logged in as the table's user of that name.
    pub is_table_user: bool,
}

/// A bound identifier, and the number of its users.
#[derive(Clone)]
struct Binding {
    client_id: Arc<str>,
    users: u32,
}

impl Keyed for Binding {
    fn key(&self) -> &[u8] {
        self.client_id.as_bytes()
    }
}

/// Follows the users and roles, so that a claim searches neither.
#[derive(Clone, Default)]
pub(super) struct ClientIds {
    bindings: Tree<Binding>,
    roles_with_prefix: usize,
}

impl ClientIds {
    /// Notes that a user's identifier changes. An empty one stands for none.
    pub fn rebind(&mut self, old: &str, new: &str) {
        if old == new {
            return;
        }
        if let Some(mut binding) = self.bindings.remove(old.as_bytes())
            && binding.users > 1
        {
            binding.users -= 1;
            self.bindings.insert(binding);
        }
        if !new.is_empty() {
            let known = self.bindings.get(new.as_bytes());
            let users = known.map_or(0, |binding| binding.users) + 1;
            let client_id = new.into();
            self.bindings.insert(Binding { client_id, users });
        }
    }

    /// Notes that a role is added, replaced or removed.
    pub fn replace_role(&mut self, old: Option<&Arc<Role>>, new: Option<&v1::Role>) {
        self.roles_with_prefix += usize::from(new.and_then(prefix_of).is_some());
        self.roles_with_prefix -= usize::from(old.and_then(|role| prefix_of(role)).is_some());
    }
}

pub(super) fn prefix_of(role: &v1::Role) -> Option<&str> {
    let prefix = role.limits.as_ref()?.client_id_prefix.as_str();
    (!prefix.is_empty()).then_some(prefix)
}

impl Accounts {
    /// Whether a client may have its identifier. Allocates nothing.
    ///
    /// # Errors
    /// The reason to refuse the client.
    pub fn check_client_id(&self, claimer: Claimer<'_>) -> Result<(), ClientIdRefusal> {
        let state = &*self.0;
        let client_id = claimer.client_id;
        let index = &state.client_ids;
        let is_bound = index.bindings.get(client_id.as_bytes()).is_some();
        let has_rule = is_bound || index.roles_with_prefix > 0;
        if !has_rule || state.is_held_back || is_reserved(client_id) {
            return Ok(());
        }
        if is_bound {
            let login = self.login(claimer.user_name);
            let is_own =
                claimer.is_table_user && login.is_some_and(|own| own.client_id == client_id);
            return is_own.ok_or(ClientIdRefusal::Reserved);
        }
        match state.prefix_for(claimer) {
            Some(template) if !looks_assigned(client_id) => state.check_prefix(claimer, template),
            _ => Ok(()),
        }
    }
}

impl State {
    fn prefix_for(&self, claimer: Claimer<'_>) -> Option<&str> {
        if claimer.is_table_user {
            return self.prefix_of_user(claimer.user_name);
        }
        if !claimer.user_name.is_empty() {
            return None;
        }
        let anonymous = self.groups.get(&self.policy.anonymous_group)?;
        let mut roles = self.roles.linked(&anonymous.roles);
        roles.find_map(|role| prefix_of(role))
    }

    fn prefix_of_user(&self, name: &str) -> Option<&str> {
        let mut roles = self.roles_of(self.user(name)?);
        roles.find_map(|role| prefix_of(role))
    }

    fn check_prefix(&self, claimer: Claimer<'_>, template: &str) -> Result<(), ClientIdRefusal> {
        let Some((head, tail)) = template.split_once("%u") else {
            let fits = claimer.client_id.starts_with(template);
            return fits.ok_or(ClientIdRefusal::OutsidePrefix);
        };
        let name = claimer.user_name;
        let rest = claimer.client_id.strip_prefix(head).unwrap_or_default();
        let after_name = rest.strip_prefix(name);
        if name.is_empty() || !after_name.is_some_and(|after| after.starts_with(tail)) {
            return Err(ClientIdRefusal::OutsidePrefix);
        }
        // With `%u-`, the identifier `north-east-1` fits the users `north` and `north-east`. The longer name has it.
        let is_end_of_other_name = |end: usize| {
            rest.split_at_checked(end).is_some_and(|(other, after)| {
                after.starts_with(tail) && self.prefix_of_user(other) == Some(template)
            })
        };
        if (name.len() + 1..=rest.len().min(NAME_BYTES_MAX)).any(is_end_of_other_name) {
            return Err(ClientIdRefusal::OtherPrefix);
        }
        Ok(())
    }
}
