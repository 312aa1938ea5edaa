//! Old passwords: which logins outlast a change of a user, and when an old password ends.
//!
//! Each password has its own login version. A rotation gives the present one to the old password, so its clients stay.

use std::sync::Arc;

use raftmq_proto::v1::{self, account_change::Kind};

use super::tree::{Keyed, Tree};
use super::user::User;
use super::{Accounts, Effects, Login};

/// The table follows this many clients of an old password. With more, it cannot tell when the last one has changed.
const CLIENTS_MAX: usize = 16;
/// Stands for clients that the table has not followed.
const UNKNOWN_CLIENT: u32 = u32::MAX;
/// Repeated logins over HTTP cost one command in this time.
const NOTE_INTERVAL_MS: u64 = 60_000;

/// The clients of a user that lose their login.
#[derive(Clone, Copy, Default, PartialEq)]
pub(in crate::table) struct Lost {
    /// Those of the password that was the present one before the change.
    pub present: bool,
    /// Those of the password that was the old one.
    pub old: bool,
}

impl Lost {
    pub const ALL: Lost = Lost {
        present: true,
        old: true,
    };
}

/// If the change only swaps the user's two passwords, each keeps its login version. Returns whether it does.
pub(super) fn roll_back(new: &mut User, known: &User) -> bool {
    let before = known.login();
    let after = new.login();
    let Some(returning) = before
        .old_password
        .filter(|old| old.hash == after.password_hash)
    else {
        return false;
    };
    let is_swap = after
        .old_password
        .is_some_and(|old| old.hash == before.password_hash)
        && returning.login_version < known.version
        && have_same_terms(before, after);
    if is_swap {
        new.login_version = returning.login_version;
        new.edit_old_password(|old| {
            old.login_version = before.version;
            old.is_new_one_used = true;
            old.last_login_ms = 0;
            old.clients = Vec::from_iter(returning.is_new_one_used.then_some(UNKNOWN_CLIENT));
        });
    }
    is_swap
}

/// Whether two logins differ at most in their passwords.
fn have_same_terms(one: Login<'_>, other: Login<'_>) -> bool {
    let flags = |login: Login<'_>| (login.disabled, login.by_certificate, login.superuser);
    flags(one) == flags(other) && one.client_id == other.client_id
}

/// Notes a login with either password.
fn note(old: &mut v1::OldPassword, client_id: &str, login_version: u64, now_ms: u64) {
    let is_old = login_version == old.login_version;
    match is_old {
        true => old.last_login_ms = now_ms,
        false => old.is_new_one_used = true,
    }
    let client = crc32fast::hash(client_id.as_bytes());
    match old.clients.binary_search(&client) {
        _ if old.clients.len() >= CLIENTS_MAX => {}
        Err(at) if is_old => old.clients.insert(at, client),
        Ok(at) if !is_old => _ = old.clients.remove(at),
        _ => {}
    }
}

/// Sets the login versions of a user that has been put at `position`.
pub(super) fn follow(new: &mut User, known: Option<&User>, position: u64) -> Lost {
    // No position is that high, so no claim has this version.
    new.edit_old_password(|old| old.login_version = !position);
    let Some(before) = known.map(User::login) else {
        return Lost::default();
    };
    let after = new.login();
    let is_same_password = before.password_hash == after.password_hash;
    let old_hash = after.old_password.map(|old| old.hash.as_str());
    let is_rotated = old_hash == Some(before.password_hash);
    let kept = before.old_password.filter(|it| old_hash == Some(&it.hash));
    let lost = match have_same_terms(before, after) {
        true => Lost {
            present: !is_same_password && !is_rotated,
            old: kept.is_none(),
        },
        false => Lost::ALL,
    };
    if is_same_password && !lost.present {
        new.login_version = before.version;
    }
    let was_used = before.old_password.is_some_and(|it| it.is_new_one_used);
    new.edit_old_password(|old| {
        old.is_new_one_used = is_same_password && was_used;
        old.last_login_ms = kept.map_or(0, |kept| kept.last_login_ms);
        old.clients = kept.map(|kept| kept.clients.clone()).unwrap_or_default();
        match kept {
            Some(kept) if !lost.old => old.login_version = kept.login_version,
            None if !lost.present && is_rotated => old.login_version = before.version,
            _ => {}
        }
    });
    match before.old_password {
        Some(_) => lost,
        None => Lost {
            old: lost.present,
            ..lost
        },
    }
}

/// The users with an old password, by its end.
#[derive(Clone, Default)]
pub(super) struct Deadlines(Tree<Deadline>);

/// The time in big-endian order, followed by the user's name.
#[derive(Clone)]
struct Deadline(Arc<[u8]>);

impl Keyed for Deadline {
    fn key(&self) -> &[u8] {
        &self.0
    }
}

impl Deadlines {
    fn of(user: &User) -> Option<Deadline> {
        let until = user.profile.old_password.as_ref()?.until_ms.to_be_bytes();
        Some(Deadline([&until, user.name().as_bytes()].concat().into()))
    }

    pub fn replace(&mut self, before: Option<&User>, after: Option<&User>) {
        if let Some(deadline) = before.and_then(Deadlines::of) {
            self.0.remove(deadline.key());
        }
        if let Some(deadline) = after.and_then(Deadlines::of) {
            self.0.insert(deadline);
        }
    }
}

impl Accounts {
    /// The number of users with an old password.
    pub fn old_password_count(&self) -> usize {
        self.0.deadlines.0.len()
    }

    /// The steady time at which each old password ends, and its user. The earliest comes first.
    pub fn old_passwords(&self) -> impl Iterator<Item = (u64, &str)> {
        self.0.deadlines.0.iter().filter_map(|deadline| {
            let (until, name) = deadline.0.split_first_chunk()?;
            Some((u64::from_be_bytes(*until), str::from_utf8(name).ok()?))
        })
    }

    pub(in crate::table) fn first_old_password(&self) -> Option<(u64, &str)> {
        (self.old_password_count() > 0).then(|| self.old_passwords().next())?
    }

    pub(in crate::table) fn end_old_password(
        &mut self,
        name: &str,
        position: u64,
        effects: &mut Effects,
    ) {
        let user = self.user(name).map(|user| v1::User {
            old_password: None,
            ..user
        });
        let change = v1::AccountChange {
            kind: user.map(Kind::PutUser),
            if_version: None,
        };
        let state = Arc::make_mut(&mut self.0);
        // The user has passed all checks before.
        if state.change(&change, position, effects).is_ok() {
            state.version = position;
        }
    }

    /// Whether the command would tell the table something new.
    pub fn is_worth_noting(&self, op: &v1::NoteLogin) -> bool {
        let Some(old) = self.login(&op.user).and_then(|login| login.old_password) else {
            return false;
        };
        let mut noted = old.clone();
        note(&mut noted, "", op.login_version, op.now_ms);
        noted.is_new_one_used != old.is_new_one_used
            || noted.clients != old.clients
            || noted.last_login_ms.abs_diff(old.last_login_ms) >= NOTE_INTERVAL_MS
    }

    /// Notes a login of a user with two passwords. `client_id` is empty for one over HTTP.
    pub(in crate::table) fn note_login(
        &mut self,
        name: &str,
        client_id: &str,
        login_version: u64,
        now_ms: u64,
    ) {
        if let Some(mut user) = self
            .0
            .user(name)
            .filter(|user| user.login().accepts(login_version))
            .cloned()
        {
            user.edit_old_password(|old| note(old, client_id, login_version, now_ms));
            Arc::make_mut(&mut self.0).users.insert(user);
        }
    }

    /// Notes the first login with the new password, for old log entries. No version changes, because no right does.
    pub(in crate::table) fn note_new_password(&mut self, name: &str) {
        if let Some(mut user) = self.0.user(name).cloned() {
            user.edit_old_password(|old| old.is_new_one_used = true);
            Arc::make_mut(&mut self.0).users.insert(user);
        }
    }
}
