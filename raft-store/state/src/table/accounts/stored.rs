//! Accounts as the records of a snapshot and the items of a backup. A link follows the object that it names.

use std::sync::Arc;

use raftmq_proto::v1::{self, account_change::Kind};
use raftmq_proto::v1::{backup_item::Kind as Item, table_account::Kind as Record};

use super::super::Restored;
use super::{AccountRefusal, Accounts, Effects, check};

fn change(kind: Kind) -> v1::AccountChange {
    v1::AccountChange {
        kind: Some(kind),
        if_version: None,
    }
}

/// The version of the object that a change puts; `None` for a removal.
fn version_in(change: &v1::AccountChange) -> Option<u64> {
    match change.kind.as_ref()? {
        Kind::PutUser(user) => Some(user.version),
        Kind::PutGroup(group) => Some(group.version),
        Kind::PutRole(role) => Some(role.version),
        Kind::PutToken(token) => Some(token.version),
        Kind::PutPolicy(policy) => Some(policy.version),
        Kind::RemoveUser(_)
        | Kind::RemoveGroup(_)
        | Kind::RemoveRole(_)
        | Kind::RemoveToken(_)
        | Kind::ForgetRemoved(_) => None,
    }
}

fn no_object() -> AccountRefusal {
    AccountRefusal::Invalid("the record has no object".to_owned())
}

impl Accounts {
    /// Roles, groups, the policy and the users, each with its login version. The policy precedes the users, so that an
    /// import closes a cluster early.
    fn objects(&self) -> impl Iterator<Item = (v1::AccountChange, u64)> {
        let state = &*self.0;
        let policy = (state.policy.version != 0).then(|| Kind::PutPolicy(state.policy.clone()));
        let first = self
            .roles()
            .map(Kind::PutRole)
            .chain(self.groups().map(Kind::PutGroup));
        let first = first.chain(policy).map(|kind| (change(kind), 0));
        first.chain(state.users.iter().map(|user| {
            (
                change(Kind::PutUser(state.expanded(user))),
                user.login_version,
            )
        }))
    }

    fn token_objects(&self) -> impl Iterator<Item = v1::AccountChange> {
        self.tokens().cloned().map(Kind::PutToken).map(change)
    }

    /// The items of a backup, without the tokens. Empty accounts have none.
    pub(in crate::table) fn backup(&self) -> impl Iterator<Item = Item> {
        let objects = self.objects().map(|(object, _)| Item::Account(object));
        let items = objects.chain(self.0.removed.stored().map(Item::RemovedUser));
        (!self.is_empty()).then_some(items).into_iter().flatten()
    }

    /// The tokens as items of a backup.
    pub(in crate::table) fn backup_of_tokens(&self) -> impl Iterator<Item = Item> {
        self.token_objects().map(Item::Account)
    }

    /// Adds an object of a backup, unless the table has it. The policy counts as present once it was set.
    pub(in crate::table) fn import(
        &mut self,
        object: &v1::AccountChange,
        position: u64,
        effects: &mut Effects,
    ) -> Result<Restored, AccountRefusal> {
        version_in(object).ok_or_else(no_object)?;
        let known = object
            .kind
            .as_ref()
            .and_then(|kind| self.0.version_of(kind));
        if known.is_some_and(|version| version != 0) {
            return Ok(Restored::Existing);
        }
        let state = Arc::make_mut(&mut self.0);
        match state.change(object, position, effects) {
            // The table has the token under another name.
            Err(AccountRefusal::Exists) => return Ok(Restored::Existing),
            changed => changed?,
        }
        state.version = position;
        Ok(Restored::Added)
    }

    /// Adds a removed name of a backup. Never removes a user or a token.
    pub(in crate::table) fn import_removed(
        &mut self,
        removed: &v1::RemovedUser,
        position: u64,
    ) -> Result<Restored, AccountRefusal> {
        let name = &removed.name;
        let removal = if removed.is_token {
            Kind::RemoveToken
        } else {
            Kind::RemoveUser
        };
        let removal = removal(name.clone());
        let exists = self.0.version_of(&removal).is_some();
        check(&change(removal)).map_err(AccountRefusal::Invalid)?;
        let state = Arc::make_mut(&mut self.0);
        let is_added = if exists {
            false
        } else if removed.is_only_for_imports {
            state.removed.add(removed)
        } else {
            state.remember_removed(name, removed.by_certificate)
        };
        if !is_added {
            return Ok(Restored::Existing);
        }
        state.version = position;
        Ok(Restored::Added)
    }

    /// The records of a snapshot, in an order that depends on the content alone. None before the first change.
    pub(in crate::table) fn records(&self) -> impl Iterator<Item = v1::TableAccount> {
        let record = |kind, login_version| v1::TableAccount {
            kind: Some(kind),
            login_version,
        };
        let objects = self
            .objects()
            .map(move |(object, login)| record(Record::Object(object), login));
        let tokens = self.token_objects().map(Record::Object);
        let removed = self.0.removed.stored().map(Record::RemovedUser);
        let audit = self.audit().cloned().map(Record::Audit);
        let version = (self.version() != 0).then(|| Record::Version(self.version()));
        let rest = tokens.chain(removed).chain(audit).chain(version);
        objects.chain(rest.map(move |kind| record(kind, 0)))
    }

    /// Reads one of the [records](Accounts::records).
    pub(in crate::table) fn restore(
        &mut self,
        record: v1::TableAccount,
    ) -> Result<(), AccountRefusal> {
        let state = Arc::make_mut(&mut self.0);
        match record.kind.ok_or_else(no_object)? {
            Record::Version(version) => state.version = version,
            Record::Audit(entry) => Arc::make_mut(&mut state.audit).push(entry),
            Record::RemovedUser(user) => _ = state.removed.add(&user),
            Record::Object(object) => {
                let version = version_in(&object).ok_or_else(no_object)?;
                state.change(&object, version, &mut Effects::default())?;
                if let Some(Kind::PutUser(stored)) = &object.kind
                    && (record.login_version != version || stored.old_password.is_some())
                    && let Some(mut user) = state.user(&stored.name).cloned()
                {
                    user.login_version = record.login_version;
                    let old_version = stored.old_password.as_ref().map(|it| it.login_version);
                    user.edit_old_password(|old| old.login_version = old_version.unwrap_or(0));
                    state.users.insert(user);
                }
            }
        }
        Ok(())
    }
}
