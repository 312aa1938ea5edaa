//! The names of removed users, which must not be admitted as strangers.
//!
//! Required logins keep out a client that has only a name. A verified certificate counts as a login, so the names that
//! a certificate admitted are needed even then.

use std::sync::Arc;

use raftmq_proto::v1::RemovedUser;

use super::bytes::of_removed;
use super::tree::Tree;

#[derive(Clone, Default)]
pub(super) struct Removed {
    plain: Names,
    certified: Names,
}

#[derive(Clone, Default)]
struct Names {
    tree: Tree<Arc<str>>,
    bytes: u64,
}

impl Names {
    fn stored(&self, by_certificate: bool) -> impl Iterator<Item = RemovedUser> {
        self.tree.iter().map(move |name| RemovedUser {
            name: name.to_string(),
            by_certificate,
        })
    }
}

impl super::Accounts {
    /// The number of removed users whose names are kept.
    pub fn removed_count(&self) -> usize {
        self.0.removed.plain.tree.len() + self.removed_certified_count()
    }

    /// The number of those that a certificate admitted.
    pub fn removed_certified_count(&self) -> usize {
        self.0.removed.certified.tree.len()
    }
}

impl Removed {
    pub fn contains(&self, name: &str) -> bool {
        let has = |names: &Names| names.tree.get(name.as_bytes()).is_some();
        has(&self.plain) || has(&self.certified)
    }

    /// Returns whether the name is new.
    pub fn add(&mut self, name: &str, by_certificate: bool) -> bool {
        if self.contains(name) {
            return false;
        }
        let names = match by_certificate {
            true => &mut self.certified,
            false => &mut self.plain,
        };
        names.tree.insert(name.into());
        names.bytes += of_removed(name);
        true
    }

    pub fn forget(&mut self, name: &str) {
        for names in [&mut self.plain, &mut self.certified] {
            if names.tree.remove(name.as_bytes()).is_some() {
                names.bytes -= of_removed(name);
            }
        }
    }

    pub fn keep_only_certified(&mut self) {
        self.plain = Names::default();
    }

    pub fn stored(&self) -> impl Iterator<Item = RemovedUser> {
        self.plain.stored(false).chain(self.certified.stored(true))
    }

    pub fn bytes(&self) -> u64 {
        self.plain.bytes + self.certified.bytes
    }
}
