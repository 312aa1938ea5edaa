//! Applies changes of accounts to the sessions, and checks claims against the accounts.

use std::collections::BTreeSet;
use std::sync::Arc;

use raftmq_proto::v1;

use super::super::accounts::{AccountRefusal, Claimer, Concerned, Effects};
use super::super::attributes::Attributes;
use super::super::{EndReason, Epoch, Outcome, Refusal, Restored, Session, Table, TableEvent};
use super::Run;

/// The steps of a slice that the change of a user takes.
const USER_STEPS: usize = 4;

impl Table {
    /// Whether a user of the table ends the session of another user by its claim. It does if the accounts no longer let
    /// that one have the identifier. Until then the session stays, so that a mistyped binding or prefix deletes nothing.
    pub fn evicts_squatter(&self, claimer: Claimer<'_>) -> bool {
        let is_squatting = |session: &Session| {
            let holder = Claimer {
                client_id: claimer.client_id,
                user_name: session.user_name(),
                is_table_user: session.is_of_table_user(),
            };
            holder.user_name != claimer.user_name && self.accounts.check_client_id(holder).is_err()
        };
        claimer.is_table_user && self.session(claimer.client_id).is_some_and(is_squatting)
    }
}

fn claimer_of(op: &v1::ClaimSession) -> Claimer<'_> {
    let attributes = op.attributes.as_ref();
    Claimer {
        client_id: &op.client_id,
        user_name: attributes.map_or("", |attributes| &attributes.username),
        is_table_user: attributes.is_some_and(|attributes| attributes.is_table_user),
    }
}

impl Run<'_> {
    pub(super) fn follow_rules_of_accounts(&mut self, epoch: Epoch) {
        let rules = self.table.rules();
        if self.table.accounts.follow(rules, epoch.0) {
            let event = TableEvent::AccountsChanged(Concerned::Everybody);
            self.applied.events.push(event);
        }
    }

    /// The form of a claim that [evicts a squatter](Table::evicts_squatter): it inherits nothing, and so needs no guard.
    pub(super) fn evicting_claim(&self, op: &v1::ClaimSession) -> Option<v1::ClaimSession> {
        let evicts = self.table.evicts_squatter(claimer_of(op));
        evicts.then(|| v1::ClaimSession {
            clean_start: true,
            user_guard: None,
            ..op.clone()
        })
    }

    pub(super) fn change_accounts(&mut self, epoch: Epoch, op: &v1::ChangeAccounts) -> Outcome {
        let rules = self.table.rules();
        match self.table.accounts.change(op, epoch.0, rules) {
            Ok(effects) => {
                self.enforce(effects, op.audit.as_ref().map_or(0, |entry| entry.at_ms));
                Outcome::AccountsChanged
            }
            Err((change, refusal)) => Outcome::AccountsRefused { change, refusal },
        }
    }

    pub(super) fn restore_account(
        &mut self,
        epoch: Epoch,
        item: &v1::AccountChange,
        now_ms: u64,
    ) -> Result<Restored, Refusal> {
        let mut effects = Effects::default();
        match self.table.accounts.import(item, epoch.0, &mut effects) {
            Ok(Restored::Added) => {
                self.enforce(effects, now_ms);
                Ok(Restored::Added)
            }
            Ok(other) => Ok(other),
            Err(AccountRefusal::TooMany) => Err(Refusal::TooMany),
            Err(_) => Err(Refusal::Malformed),
        }
    }

    /// A node checks a login before it proposes the claim. The accounts may have changed in between.
    pub(super) fn check_login(&self, op: &v1::ClaimSession) -> Result<(), Refusal> {
        let accounts = &self.table.accounts;
        let claimer = claimer_of(op);
        let name = claimer.user_name;
        let is_table_user = claimer.is_table_user;
        if accounts.version() == 0 && !is_table_user {
            return Ok(());
        }
        let is_current = match accounts.login(name) {
            Some(login) => {
                let old = login.old_password;
                let has_ended = old.is_some_and(|old| {
                    old.login_version == op.login_version && old.until_ms <= op.now_ms
                });
                is_table_user && login.accepts(op.login_version) && !login.disabled && !has_ended
            }
            None if is_table_user => false,
            None if op.is_login_checked => true,
            None => !accounts.policy().requires_login && !accounts.was_removed(name),
        };
        if !is_current {
            return Err(Refusal::LoginOutdated);
        }
        accounts
            .check_client_id(claimer)
            .map_err(Refusal::ClientId)?;
        let known = self.table.sessions.get(&op.client_id);
        let known = known
            .filter(|session| session.is_of_table_user() && !self.table.evicts_squatter(claimer));
        if known.is_some_and(|session| self.table.is_of_other_user(session, name, op.now_ms)) {
            return Err(Refusal::OtherUser);
        }
        let connections = self.table.connections_of(name);
        let is_takeover = known.is_some_and(|session| session.connected);
        let is_reached = |max: u64| connections as u64 >= max;
        let limit = || accounts.limit(name, |limits| limits.connections.into());
        if connections > 0 && !is_takeover && limit().is_some_and(is_reached) {
            return Err(Refusal::TooManyConnections);
        }
        if op.expiry_seconds > 0 && is_table_user && !known.is_some_and(|it| it.is_persistent) {
            let offline = self.table.session_count_of(name) - connections;
            let limit = || accounts.limit(name, |limits| limits.offline_sessions.into());
            if offline > 0 && limit().is_some_and(|max| offline as u64 >= max) {
                return Err(Refusal::TooManySessions);
            }
        }
        Ok(())
    }

    /// Notes which password an admitted claim has used. Returns whether it is the old one.
    pub(super) fn note_password(&mut self, op: &v1::ClaimSession) -> bool {
        let rules = self.table.rules();
        let accounts = &mut self.table.accounts;
        let name = op.attributes.as_ref().map_or("", |it| &it.username);
        let login = (accounts.old_password_count() > 0).then(|| accounts.login(name));
        let Some(old) = login.and_then(|login| login?.old_password) else {
            return false;
        };
        let is_old = old.login_version == op.login_version;
        if rules.notes_each_login() {
            accounts.note_login(name, &op.client_id, op.login_version, op.now_ms);
        } else if !is_old && !old.is_new_one_used {
            accounts.note_new_password(name);
        }
        is_old
    }

    pub(super) fn note_login(&mut self, op: &v1::NoteLogin) -> Outcome {
        self.table
            .accounts
            .note_login(&op.user, "", op.login_version, op.now_ms);
        Outcome::Recorded
    }

    /// After a rollback, the sessions of the old password have the present one, and the others the old one.
    fn swap_passwords(&mut self, name: &str, login_version: u64) {
        let swapped: Vec<_> = self
            .table
            .sessions_of(name)
            .map(|session| {
                let by_old_password = !session.has_old_password(login_version);
                (
                    session.client_id.clone(),
                    v1::ClientAttributes {
                        by_old_password,
                        ..session.attributes()
                    },
                )
            })
            .collect();
        for (client_id, attributes) in swapped {
            let attributes = Attributes::new(&attributes, &mut self.table.sessions.kinds);
            self.table
                .sessions
                .update(&client_id, |session| session.attributes = attributes);
        }
    }

    pub(super) fn expire_old_passwords(&mut self, epoch: Epoch, now_ms: u64) {
        let (mut slice, mut effects) = (self.slice(), Effects::default());
        while let Some((until_ms, name)) = self.table.accounts.first_old_password()
            && until_ms <= now_ms
            && slice.admit(USER_STEPS + self.table.session_count_of(name))
        {
            let name = name.to_owned();
            (self.table.accounts).end_old_password(&name, epoch.0, &mut effects);
        }
        if !effects.partly_logged_out.is_empty() {
            self.enforce(effects, now_ms);
        }
    }

    /// Ends sessions and connections in the entry that withdraws their login. If their nodes did it, a node that fails
    /// first would leave their wills to be published.
    fn enforce(&mut self, effects: Effects, now_ms: u64) {
        for client_id in self.clients_named(&effects.removed) {
            self.forget_will(&client_id);
            let why = "its user was removed";
            self.end_session(&client_id, now_ms, why, EndReason::Administrator);
        }
        for client_id in self.clients_named(&effects.logged_out) {
            self.log_out(&client_id, now_ms, "its user was changed or disabled");
        }
        for (name, login_version, lost) in &effects.partly_logged_out {
            let is_lost = |session: &&Session| match session.has_old_password(*login_version) {
                true => lost.old,
                false => lost.present,
            };
            let sessions = self.table.sessions_of(name).filter(is_lost);
            for client_id in Vec::from_iter(sessions.map(|it| it.client_id.clone())) {
                self.log_out(&client_id, now_ms, "its password is no longer valid");
            }
        }
        for (name, login_version) in effects.rolled_back.iter().flatten() {
            self.swap_passwords(name, *login_version);
        }
        if effects.begins_to_require_login && self.table.accounts.policy().requires_login {
            for client_id in self.clients_that(|session| session.is_unchecked) {
                self.log_out(&client_id, now_ms, "logins are required");
            }
        }
        let event = TableEvent::AccountsChanged(effects.concerned);
        self.applied.events.push(event);
    }

    /// The sessions with these user names, in order. Includes those that were claimed before the user was created,
    /// which takes a scan of all sessions.
    fn clients_named(&self, names: &[String]) -> Vec<Arc<str>> {
        let names: BTreeSet<&str> = names.iter().map(String::as_str).collect();
        if !names.is_empty() && self.table.sessions.users.named_others > 0 {
            return self.clients_that(|session| names.contains(session.user_name()));
        }
        let sessions = names.iter().flat_map(|name| self.table.sessions_of(name));
        let mut clients: Vec<_> = sessions.map(|it| it.client_id.clone()).collect();
        clients.sort_unstable();
        clients
    }

    fn clients_that(&self, is_wanted: impl Fn(&Session) -> bool) -> Vec<Arc<str>> {
        let sessions = self.table.sessions.unordered().filter(|it| is_wanted(it));
        let mut clients: Vec<_> = sessions.map(|it| it.client_id.clone()).collect();
        clients.sort_unstable();
        clients
    }

    fn forget_will(&mut self, client_id: &str) {
        let sessions = &mut self.table.sessions;
        sessions.update(client_id, |session| session.will = None);
    }

    /// Ends the connection and the will of a session. A persistent session stays.
    fn log_out(&mut self, client_id: &str, now_ms: u64, reason: &str) {
        self.forget_will(client_id);
        let session = self.table.sessions.get(client_id);
        let Some(session) = session.filter(|session| session.connected) else {
            return;
        };
        if session.expiry_seconds > 0 {
            self.applied.events.push(TableEvent::Disconnected {
                client_id: session.client_id.clone(),
                node: session.node,
                epoch: session.epoch,
            });
        }
        // A command without a time must not make the session expire.
        let now_ms = now_ms.max(session.attributes.connected_at_ms());
        self.go_offline(client_id, now_ms, reason, EndReason::Administrator);
    }
}
