//! The memory of accounts, estimated from above like that of the table's other items.

use raftmq_proto::v1::{self, account_change::Kind};

use super::super::bytes::allocated;
use super::{Accounts, State, user::texts_of};

/// A user in its tree, the header of its texts, and a profile of its own.
const USER_BYTES: u64 = 140;
/// An old password, and its deadline in their tree.
const OLD_PASSWORD_BYTES: u64 = 256;
/// A bound client identifier in its index.
const BINDING_BYTES: u64 = 64;
const LINK_BYTES: u64 = 14;
/// A role, group or token with its entries in all indexes.
const OBJECT_BYTES: u64 = 450;
const RULE_BYTES: u64 = 64;
/// A removed name in its tree.
const REMOVED_BYTES: u64 = 56;
/// A command that creates nothing may add this much to a full table, for a denying rule or a longer hash.
const REVOKING_BYTES: u64 = 8 << 10;

fn of_user(text_bytes: usize, links: usize) -> u64 {
    USER_BYTES + allocated(text_bytes) + LINK_BYTES * links as u64
}

fn of_binding(client_id: &str) -> u64 {
    if client_id.is_empty() {
        return 0;
    }
    BINDING_BYTES + allocated(client_id.len())
}

fn of_old_password(name: &str, old: Option<&v1::OldPassword>) -> u64 {
    old.map_or(0, |old| {
        OLD_PASSWORD_BYTES + allocated(name.len() + old.hash.len())
    })
}

fn of_group(group: &v1::Group, links: usize) -> u64 {
    let texts = 2 * group.name.len() + group.text_name.len() + group.text_description.len();
    OBJECT_BYTES + allocated(texts) + LINK_BYTES * links as u64
}

fn of_role(role: &v1::Role) -> u64 {
    let prefix = role.limits.as_ref().map_or(0, |limits| {
        limits.topic_prefix.len() + limits.client_id_prefix.len()
    });
    let texts = 2 * role.name.len() + role.text_name.len() + role.text_description.len();
    let rules = role.rules.iter();
    let rules = rules.map(|rule| RULE_BYTES + allocated(rule.topic.len()));
    // The index takes up to twice as much as the rules.
    let copies = if role.rules.len() < super::role::INDEXED_RULES_MIN {
        1
    } else {
        3
    };
    OBJECT_BYTES + allocated(texts + prefix) + copies * rules.sum::<u64>()
}

fn of_token(token: &v1::ApiToken) -> u64 {
    OBJECT_BYTES + allocated(2 * token.name.len())
}

pub(in crate::table) fn of_removed(name: &str) -> u64 {
    REMOVED_BYTES + allocated(name.len())
}

/// The object that a change puts, if it replaces nothing.
pub(in crate::table) fn of_change(change: &v1::AccountChange) -> u64 {
    match &change.kind {
        Some(Kind::PutUser(user)) => {
            let text_bytes = texts_of(user).iter().map(|text| text.len()).sum();
            of_user(text_bytes, user.roles.len() + user.groups.len())
                + of_binding(&user.client_id)
                + of_old_password(&user.name, user.old_password.as_ref())
        }
        Some(Kind::PutGroup(group)) => of_group(group, group.roles.len()),
        Some(Kind::PutRole(role)) => of_role(role),
        Some(Kind::PutToken(token)) => of_token(token),
        _ => 0,
    }
}

impl State {
    /// The existing object that a change replaces or removes; 0: none.
    pub(super) fn bytes_of_known(&self, kind: &Kind) -> u64 {
        let bytes = match kind {
            Kind::PutUser(v1::User { name, .. }) | Kind::RemoveUser(name) => {
                self.user(name).map(|user| {
                    let links = user.profile.roles.len() + user.profile.groups.len();
                    of_user(user.text_bytes(), links)
                        + of_binding(user.login().client_id)
                        + of_old_password(name, user.login().old_password)
                })
            }
            Kind::PutGroup(v1::Group { name, .. }) | Kind::RemoveGroup(name) => {
                let group = self.groups.get(name);
                group.map(|group| of_group(&group.plain, group.roles.len()))
            }
            Kind::PutRole(v1::Role { name, .. }) | Kind::RemoveRole(name) => {
                self.roles.get(name).map(|role| of_role(role))
            }
            Kind::PutToken(v1::ApiToken { name, .. }) | Kind::RemoveToken(name) => {
                self.tokens.get(name).map(of_token)
            }
            Kind::PutPolicy(_) | Kind::ForgetRemoved(_) => None,
        };
        bytes.unwrap_or(0)
    }
}

impl Accounts {
    /// See [`crate::table::Table::bytes`].
    pub fn bytes(&self) -> u64 {
        self.0.objects_bytes + self.0.removed.bytes() + self.0.audit.bytes()
    }

    /// The room that the changes need. An operator must be able to withdraw rights and to replace a token in a full
    /// table, so small changes of existing objects need none, and neither do tokens, whose number is limited.
    pub(in crate::table) fn growth(&self, changes: &[v1::AccountChange]) -> u64 {
        let (mut created, mut grown) = (0, 0);
        for change in changes {
            match &change.kind {
                Some(Kind::PutToken(_)) | None => {}
                Some(kind) => match self.0.bytes_of_known(kind) {
                    0 => created += of_change(change),
                    known => grown += of_change(change).saturating_sub(known),
                },
            }
        }
        match created == 0 && grown <= REVOKING_BYTES {
            true => 0,
            false => created + grown,
        }
    }
}
