//! The names of removed users and tokens. An import must not revive them, and a user must not be admitted as a stranger.
//!
//! Required logins keep out a client that has only a name. A verified certificate counts as a login, so the names that
//! a certificate admitted must be refused even then. The other names then serve only imports.

use std::sync::Arc;

use raftmq_proto::v1::{self, RemovedUser, account_change::Kind};

use super::bytes::of_removed;
use super::tree::Tree;
use super::{State, is_temporary_name};

/// A user is in at most one of the first three.
#[derive(Clone, Default)]
pub(super) struct Removed {
    plain: Names,
    certified: Names,
    for_imports: Names,
    tokens: Names,
}

#[derive(Clone, Default)]
struct Names {
    tree: Tree<Arc<str>>,
    bytes: u64,
}

impl Names {
    fn contains(&self, name: &str) -> bool {
        self.tree.get(name.as_bytes()).is_some()
    }

    /// Returns whether the name is new.
    fn add(&mut self, name: &str) -> bool {
        let is_new = !self.contains(name);
        if is_new {
            self.tree.insert(name.into());
            self.bytes += of_removed(name);
        }
        is_new
    }

    fn forget(&mut self, name: &str) {
        if self.tree.remove(name.as_bytes()).is_some() {
            self.bytes -= of_removed(name);
        }
    }

    fn stored(&self, kind: RemovedUser) -> impl Iterator<Item = RemovedUser> {
        self.tree.iter().map(move |name| RemovedUser {
            name: name.to_string(),
            ..kind
        })
    }
}

impl super::Accounts {
    /// The number of removed users and tokens whose names are kept.
    pub fn removed_count(&self) -> usize {
        self.0.removed.all().iter().map(|it| it.tree.len()).sum()
    }

    /// The number of the users that a certificate admitted.
    pub fn removed_certified_count(&self) -> usize {
        self.0.removed.certified.tree.len()
    }

    /// Whether this object of a backup is a user or a token that was removed here.
    pub fn would_revive(&self, object: &v1::AccountChange) -> bool {
        let removed = &self.0.removed;
        match &object.kind {
            Some(Kind::PutUser(user)) => removed.has_user(&user.name),
            Some(Kind::PutToken(token)) => removed.tokens.contains(&token.name),
            _ => false,
        }
    }
}

impl State {
    /// Returns whether the name was added.
    pub(super) fn remember_removed(&mut self, name: &str, by_certificate: bool) -> bool {
        let is_refused = by_certificate || !self.policy.requires_login;
        if !is_refused && (self.is_held_back || is_temporary_name(name)) {
            return false;
        }
        self.removed.add(&RemovedUser {
            name: name.to_owned(),
            by_certificate,
            is_only_for_imports: !is_refused,
            is_token: false,
        })
    }

    pub(super) fn remember_removed_token(&mut self, name: &str) {
        if !self.is_held_back {
            self.removed.tokens.add(name);
        }
    }

    /// Required logins begin to refuse the clients that have only a name.
    pub(super) fn stop_refusing_plain_names(&mut self) {
        let plain = std::mem::take(&mut self.removed.plain);
        for name in plain.tree.iter() {
            self.remember_removed(name, false);
        }
    }
}

impl Removed {
    fn all(&self) -> [&Names; 4] {
        [
            &self.plain,
            &self.certified,
            &self.for_imports,
            &self.tokens,
        ]
    }

    pub fn refuses(&self, name: &str) -> bool {
        self.plain.contains(name) || self.certified.contains(name)
    }

    pub fn refuses_any(&self) -> bool {
        self.plain.bytes + self.certified.bytes > 0
    }

    fn has_user(&self, name: &str) -> bool {
        self.refuses(name) || self.for_imports.contains(name)
    }

    /// Returns whether the name is new, or is refused from now on.
    pub fn add(&mut self, removed: &RemovedUser) -> bool {
        let name = &removed.name;
        if removed.is_token {
            return self.tokens.add(name);
        }
        if self.refuses(name) {
            return false;
        }
        if removed.is_only_for_imports {
            return self.for_imports.add(name);
        }
        self.for_imports.forget(name);
        if removed.by_certificate {
            self.certified.add(name)
        } else {
            self.plain.add(name)
        }
    }

    pub fn forget_user(&mut self, name: &str) {
        for names in [&mut self.plain, &mut self.certified, &mut self.for_imports] {
            names.forget(name);
        }
    }

    pub fn forget_token(&mut self, name: &str) {
        self.tokens.forget(name);
    }

    pub fn keep_only_certified(&mut self) {
        *self = Removed {
            certified: std::mem::take(&mut self.certified),
            ..Removed::default()
        };
    }

    pub fn stored(&self) -> impl Iterator<Item = RemovedUser> {
        let kind = |by_certificate, is_only_for_imports, is_token| RemovedUser {
            name: String::new(),
            by_certificate,
            is_only_for_imports,
            is_token,
        };
        let plain = self.plain.stored(kind(false, false, false));
        let certified = self.certified.stored(kind(true, false, false));
        let for_imports = self.for_imports.stored(kind(false, true, false));
        let tokens = self.tokens.stored(kind(false, true, true));
        plain.chain(certified).chain(for_imports).chain(tokens)
    }

    pub fn bytes(&self) -> u64 {
        self.all().iter().map(|names| names.bytes).sum()
    }
}
