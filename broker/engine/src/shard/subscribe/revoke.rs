//! Logins and access rules can change during the lifetime of a connection or a session. The shard then disconnects the
//! clients whose login no longer holds, and ends the subscriptions and wills that the rules deny.
//!
//! The [review](crate::shard::policy::reading) withholds denied messages at once. The commands of this module follow,
//! and each patrol repeats them until the table has applied them.

use super::{Subscriptions, removal::Cause};
use crate::{
    account::AccountChanges,
    engine::Engine,
    ids::shard_of,
    scheduler,
    shard::{policy::rights::Denied, sessions::SessionKey},
};
use raftmq_mqtt::codec::ReasonCode;
use raftmq_proto::v1;
use raftmq_store::{Slice, table::Outcome};
use raftmq_telemetry::log_limit::LogLimit;
use std::{sync::Arc, time::Instant};

/// Rate-limited, because one reload can concern every session.
static REVOKED: LogLimit = LogLimit::new(10);

/// The source of logins or rules that has changed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::shard) enum Change {
    /// Only the users of a login plugin.
    Accounts,
    /// A plugin was loaded, unloaded or reloaded.
    Anything,
    /// The accounts in the table.
    Table,
}

impl Subscriptions<'_> {
    /// Applies a change of the plugins to all sessions of the shard.
    pub(in crate::shard) fn revoke_all(&mut self, change: Change) {
        for key in self.deliverer.sessions.keys() {
            self.end_revoked_login(key);
            let entry = self.deliverer.sessions.get_mut(key);
            if let Some(entry) = entry.filter(|_| change == Change::Anything) {
                let denied = entry.begin_review(self.engine, self.extensions);
                self.end_denied(key, denied);
            }
        }
        self.me
            .spawn(|shard| super::revoke_offline::run(shard, change));
    }

    /// Applies changes of the table's accounts. Returns whether they concern a session on any node.
    pub(in crate::shard) fn follow_accounts(&mut self, changes: &AccountChanges) -> bool {
        // A whole fleet can have one user. The walk through all sessions finds those in slices.
        let has_many_sessions = || {
            let table = self.engine.store.table().read();
            let mut sessions = changes.users.iter().flat_map(|it| table.sessions_of(it));
            sessions.nth(Slice::STEPS).is_some()
        };
        if changes.concern_everybody || has_many_sessions() {
            for key in self.deliverer.sessions.keys() {
                self.follow_account(key);
            }
            if changes.are_live {
                self.me
                    .spawn(|shard| super::revoke_offline::run(shard, Change::Table));
            }
            return true;
        }
        let (mut keys, mut client_ids, mut has_sessions) =
            (Vec::new(), Vec::<Arc<str>>::new(), false);
        let (sessions, shards) = (&*self.deliverer.sessions, self.engine.mailboxes.len());
        for user in &changes.users {
            keys.extend(sessions.users.candidates(user));
            let table = self.engine.store.table().read();
            for session in table.sessions_of(user) {
                has_sessions = true;
                if shard_of(&session.client_id, shards) == self.deliverer.id {
                    keys.extend(
                        sessions
                            .find(&session.client_id)
                            .filter(|_| !session.connected),
                    );
                    client_ids.push(session.client_id.clone());
                }
            }
        }
        for key in keys {
            self.follow_account(key);
        }
        if changes.are_live && !client_ids.is_empty() {
            self.me
                .spawn(|shard| super::revoke_offline::run_for(shard, client_ids));
        }
        has_sessions
    }

    fn follow_account(&mut self, key: SessionKey) {
        let Some(entry) = self.deliverer.sessions.get_mut(key) else {
            return;
        };
        let Some(connection) = entry.connection.as_deref_mut() else {
            // The next connection filters by its own rights.
            entry.read_filter = None;
            return;
        };
        let table = self.engine.store.table().read();
        let identity = &mut connection.identity;
        let has_new_roles =
            identity.follow(table.accounts(), &entry.client_id, &connection.listener);
        drop(table);
        if identity.is_withdrawn {
            self.end_revoked_login(key);
        } else if has_new_roles {
            let is_in_doubt = connection.has_withheld_output();
            let denied = entry.begin_review(self.engine, self.extensions);
            self.end_denied(key, denied);
            if is_in_doubt {
                let why = "the rights of the client have changed while this node had no contact with a majority";
                self.disconnector().close(key, ReasonCode::ServerBusy, why);
            }
        }
    }

    /// Disconnects the client, without its will, if its login no longer holds.
    pub(in crate::shard) fn end_revoked_login(&mut self, key: SessionKey) {
        let Some(entry) = self.deliverer.sessions.get_mut(key) else {
            return;
        };
        let connection = entry.connection.as_deref();
        if !connection.is_some_and(|it| {
            it.identity
                .is_revoked(&entry.client_id, &it.listener, self.extensions)
        }) {
            return;
        }
        let reason = match connection.is_some_and(|it| it.identity.is_withdrawn) {
            true => ReasonCode::AdministrativeAction,
            false => ReasonCode::NotAuthorized,
        };
        if let Some(login) = &mut entry.last_login {
            login.is_will_denied = true;
        }
        let why = "the login of the client has been revoked";
        self.disconnector().close(key, reason, why);
    }

    /// Ends the denied parts of a connected session that is under review.
    pub(in crate::shard) fn review(&mut self, key: SessionKey) {
        let entry = self.deliverer.sessions.get_mut(key);
        if let Some(entry) = entry.filter(|entry| entry.connection.is_some()) {
            let denied = entry.continue_review(self.engine, self.extensions);
            self.end_denied(key, denied);
        }
    }

    fn end_denied(&mut self, key: SessionKey, denied: Denied) {
        let entry = self.deliverer.sessions.get(key);
        let Some(entry) = entry.filter(|_| !denied.is_empty() && self.engine.lease.is_held())
        else {
            return;
        };
        let will = drop_will_op(
            self.engine,
            &entry.client_id,
            entry.ownership.epoch(),
            &denied,
        );
        if will.is_some() || !denied.subscriptions.is_empty() {
            log_denied(&entry.client_id, &denied);
        }
        if let Some(op) = will {
            let engine = self.engine.clone();
            scheduler::spawn(async move { _ = engine.proposer.propose(op).await });
        }
        if denied.subscriptions.is_empty() {
            return;
        }
        let Some((removal, op)) = self.begin_removal(key, denied.subscriptions, Cause::Denied)
        else {
            return;
        };
        let (engine, me) = (self.engine.clone(), self.me.clone());
        scheduler::spawn(async move {
            let outcome = engine.proposer.propose(op).await;
            let Ok(Outcome::Unsubscribed { existed }) = outcome else {
                return;
            };
            me.enter(|shard| shard.subscriptions().finish_removal(removal, &existed));
        });
    }
}

/// The command that ends a denied will. `None` also while a member is too old for it.
pub(super) fn drop_will_op(
    engine: &Engine,
    client_id: &str,
    epoch: u64,
    denied: &Denied,
) -> Option<v1::Op> {
    (denied.will && engine.guards_users()).then(|| {
        let client_id = client_id.to_owned();
        v1::Op {
            kind: Some(v1::op::Kind::DropWill(v1::DropWill { client_id, epoch })),
        }
    })
}

pub(super) fn log_denied(client_id: &str, denied: &Denied) {
    let Some(left_out) = REVOKED.admit(Instant::now()) else {
        return;
    };
    let left_out = Some(left_out).filter(|count| *count > 0);
    if let Some(first) = denied.subscriptions.first() {
        tracing::info!(
            client_id,
            first = first.filter,
            count = denied.subscriptions.len(),
            left_out,
            "subscriptions ended: access rules deny them to their client now"
        );
    }
    if denied.will {
        tracing::info!(
            client_id,
            left_out,
            "a will ended: its client may no longer publish it"
        );
    }
}
