//! Finds the connections of a user name, so that a change of one account need not look at all sessions.

use super::{connection::Connection, entries::SessionKey};
use rustc_hash::FxBuildHasher;
use std::{collections::BTreeSet, hash::BuildHasher};

/// The connected sessions that have a user name, by a hash of that name.
#[derive(Default)]
pub(crate) struct ConnectedUsers(BTreeSet<(u64, SessionKey)>);

fn entry_of(key: SessionKey, connection: &Connection) -> Option<(u64, SessionKey)> {
    let user_name: &str = connection.identity.user_name.as_deref()?;
    Some((FxBuildHasher.hash_one(user_name), key))
}

impl ConnectedUsers {
    pub(super) fn add(&mut self, key: SessionKey, connection: &Connection) {
        self.0.extend(entry_of(key, connection));
    }

    pub(super) fn remove(&mut self, key: SessionKey, connection: &Connection) {
        if let Some(entry) = entry_of(key, connection) {
            self.0.remove(&entry);
        }
    }

    /// The connections of this user, and those of any name with the same hash.
    pub fn candidates(&self, user_name: &str) -> impl Iterator<Item = SessionKey> + use<'_> {
        let hash = FxBuildHasher.hash_one(user_name);
        let first = SessionKey {
            index: 0,
            generation: 0,
        };
        let from_first = self.0.range((hash, first)..);
        from_first
            .take_while(move |(of, _)| *of == hash)
            .map(|(_, key)| *key)
    }
}
