//! The compact form of a user: 48 bytes in its tree, and one allocation for all its texts.

use std::sync::Arc;

use raftmq_proto::v1;

use super::catalog::Link;
use super::tree::Keyed;

/// The facts about a user that decide a login.
#[derive(Clone, Copy, PartialEq)]
pub struct Login<'a> {
    /// Empty: no password admits the user.
    pub password_hash: &'a str,
    /// The only client identifier that the user may have; empty: any.
    pub client_id: &'a str,
    /// Whether every login is refused.
    pub disabled: bool,
    /// Whether a verified certificate that names the user admits it.
    pub by_certificate: bool,
    /// Whether the user is exempt from access rules.
    pub superuser: bool,
    /// The position of the command that last changed one of the fields above.
    pub version: u64,
    /// The password before a rotation, while it is valid.
    pub old_password: Option<&'a v1::OldPassword>,
}

impl Login<'_> {
    /// Whether a client that has logged in under this version keeps its login.
    pub fn accepts(&self, version: u64) -> bool {
        let old = self.old_password;
        version == self.version || old.is_some_and(|old| old.login_version == version)
    }
}

/// The links and flags of a user. The users of a fleet have equal ones, and share them.
#[derive(Clone, PartialEq)]
pub(super) struct Profile {
    pub roles: Box<[Link]>,
    pub groups: Box<[Link]>,
    pub disabled: bool,
    pub by_certificate: bool,
    pub superuser: bool,
    /// It is here so that other users pay nothing for it.
    pub old_password: Option<Box<v1::OldPassword>>,
}

#[derive(Clone)]
pub(super) struct User {
    /// The result of [`texts_of`], joined.
    texts: Arc<str>,
    /// The end of each text but the last.
    ends: [u16; 4],
    pub profile: Arc<Profile>,
    pub version: u64,
    pub login_version: u64,
}

pub(super) fn texts_of(user: &v1::User) -> [&str; 5] {
    [
        &user.name,
        &user.password_hash,
        &user.client_id,
        &user.text_name,
        &user.text_description,
    ]
}

impl Keyed for User {
    fn key(&self) -> &[u8] {
        &self.texts.as_bytes()[..usize::from(self.ends[0])]
    }
}

impl User {
    /// The user must have passed [`super::check()`], which keeps the ends within 16 bits.
    pub fn new(user: &v1::User, profile: Arc<Profile>, version: u64) -> User {
        let texts = texts_of(user);
        let mut end = 0;
        let ends = std::array::from_fn(|at| {
            end += texts[at].len() as u16;
            end
        });
        User {
            texts: texts.concat().into(),
            ends,
            profile,
            version,
            login_version: version,
        }
    }

    fn texts(&self) -> [&str; 5] {
        let (all, [a, b, c, d]) = (&*self.texts, self.ends.map(usize::from));
        [&all[..a], &all[a..b], &all[b..c], &all[c..d], &all[d..]]
    }

    pub fn name(&self) -> &str {
        &self.texts[..usize::from(self.ends[0])]
    }

    pub fn text_bytes(&self) -> usize {
        self.texts.len()
    }

    pub fn login(&self) -> Login<'_> {
        let [_, password_hash, client_id, ..] = self.texts();
        Login {
            password_hash,
            client_id,
            disabled: self.profile.disabled,
            by_certificate: self.profile.by_certificate,
            superuser: self.profile.superuser,
            version: self.login_version,
            old_password: self.profile.old_password.as_deref(),
        }
    }

    /// Changes the old password, if there is one.
    pub fn edit_old_password(&mut self, edit: impl FnOnce(&mut v1::OldPassword)) {
        if self.profile.old_password.is_some()
            && let Some(old) = &mut Arc::make_mut(&mut self.profile).old_password
        {
            edit(old);
        }
    }

    /// The user as commands have it, with its links by name.
    pub fn expanded(&self, roles: Vec<v1::AccountLink>, groups: Vec<v1::AccountLink>) -> v1::User {
        let [name, password_hash, client_id, text_name, text_description] =
            self.texts().map(str::to_owned);
        v1::User {
            name,
            password_hash,
            client_id,
            disabled: self.profile.disabled,
            by_certificate: self.profile.by_certificate,
            superuser: self.profile.superuser,
            roles,
            groups,
            text_name,
            text_description,
            version: self.version,
            old_password: self.profile.old_password.as_deref().cloned(),
        }
    }
}
