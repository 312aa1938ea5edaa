//! Old passwords: which logins outlast a change of a user, and when an old password ends.
//!
//! Each password has its own login version. A rotation gives the present one to the old password, so its clients stay.

use std::sync::Arc;

use raftmq_proto::v1::{self, account_change::Kind};

use super::tree::{Keyed, Tree};
use super::user::User;
use super::{Accounts, Effects};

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
    let rest = |it: super::Login<'_>| (it.disabled, it.by_certificate, it.superuser);
    let lost = match rest(before) == rest(after) && before.client_id == after.client_id {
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

    /// Notes the first login with the new password. No version changes, because no right does.
    pub(in crate::table) fn note_new_password(&mut self, name: &str) {
        if let Some(mut user) = self.0.user(name).cloned() {
            user.edit_old_password(|old| old.is_new_one_used = true);
            Arc::make_mut(&mut self.0).users.insert(user);
        }
    }
}
