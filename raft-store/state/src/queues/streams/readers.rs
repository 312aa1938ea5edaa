//! The durable readers of one stream, in shards. A clone shares each shard until it changes.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::Range;
use std::sync::Arc;

use super::super::SessionId;
use super::{Members, Reader, ReaderKey, Standing};

/// The memory from which a stream takes no new reader. It holds about 250,000 with short filters.
pub const READERS_BYTES_MAX: u64 = 64 << 20;
/// The most groups of one stream, apart from the first few of each user. They outlive their members, and the leader examines all their bookings.
pub const GROUPS_MAX: usize = 1024;

/// The sessions are spread over `1 << SHARD_BITS` shards.
const SHARD_BITS: u32 = 6;
/// The shard of all groups.
const GROUPS: u8 = 1 << SHARD_BITS;

#[derive(Clone, Debug, Default)]
pub(super) struct Readers {
    /// None of them is empty.
    shards: BTreeMap<u8, Arc<Shard>>,
    bytes: u64,
    /// The number of groups that count for each user. None is 0.
    groups_by_user: Arc<BTreeMap<Box<str>, u32>>,
}

#[derive(Clone, Debug, Default)]
struct Shard {
    /// Sorted by key.
    readers: Vec<Arc<Reader>>,
    /// The number of readers at each position.
    positions: BTreeMap<(Standing, u64), u32>,
}

impl Shard {
    fn find(&self, key: ReaderKey<'_>) -> Result<usize, usize> {
        self.readers
            .binary_search_by(|reader| reader.key().cmp(&key))
    }

    fn enter(&mut self, position: (Standing, u64)) {
        *self.positions.entry(position).or_default() += 1;
    }

    fn leave(&mut self, position: (Standing, u64)) {
        if let Entry::Occupied(mut count) = self.positions.entry(position) {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
    }

    fn of_session(&self, session: SessionId) -> Range<usize> {
        let below = |session| {
            self.find(ReaderKey::Session {
                session,
                filter: "",
            })
            .unwrap_or_else(|at| at)
        };
        below(session)..below(SessionId(session.0.saturating_add(1)))
    }
}

/// Decides the order of the readers in a snapshot, so it is part of the format.
fn shard_of_session(session: SessionId) -> u8 {
    (session.0.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> (u64::BITS - SHARD_BITS)) as u8
}

/// The reader's key in [`Shard::positions`].
fn position_of(reader: &Reader) -> (Standing, u64) {
    (reader.standing, reader.kept_from())
}

fn shard_of(key: ReaderKey<'_>) -> u8 {
    match key {
        ReaderKey::Session { session, .. } => shard_of_session(session),
        ReaderKey::Group { .. } => GROUPS,
    }
}

impl Readers {
    pub fn get(&self, key: ReaderKey<'_>) -> Option<&Reader> {
        let shard = self.shards.get(&shard_of(key))?;
        Some(&shard.readers[shard.find(key).ok()?])
    }

    pub fn iter(&self) -> impl Iterator<Item = &Reader> {
        self.shards
            .values()
            .flat_map(|shard| &shard.readers)
            .map(Arc::as_ref)
    }

    fn all_groups(&self) -> &[Arc<Reader>] {
        self.shards.get(&GROUPS).map_or(&[], |shard| &shard.readers)
    }

    pub fn groups(&self) -> impl Iterator<Item = &Reader> {
        self.all_groups().iter().map(Arc::as_ref)
    }

    pub fn of_session(&self, session: SessionId) -> impl Iterator<Item = &Reader> {
        let shard = self.shards.get(&shard_of_session(session));
        let readers = shard.map(|shard| &shard.readers[shard.of_session(session)]);
        readers.into_iter().flatten().map(Arc::as_ref)
    }

    pub fn count(&self) -> usize {
        self.shards.values().map(|shard| shard.readers.len()).sum()
    }

    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    pub fn lowest_position(&self, standing: Standing) -> Option<u64> {
        let lowest = self.shards.values().filter_map(|shard| {
            shard
                .positions
                .range((standing, 0)..=(standing, u64::MAX))
                .next()
        });
        lowest.map(|((_, position), _)| *position).min()
    }

    pub fn group_count(&self) -> usize {
        self.all_groups().len()
    }

    pub fn groups_of(&self, user: &str) -> u32 {
        self.groups_by_user.get(user).copied().unwrap_or(0)
    }

    pub fn groups_by_user(&self) -> impl Iterator<Item = (&str, u32)> {
        self.groups_by_user
            .iter()
            .map(|(user, count)| (&**user, *count))
    }

    /// The user of a group's members never changes.
    pub fn set_members(&mut self, key: ReaderKey<'_>, members: Members) {
        let user = members.user().into();
        let earlier = self.change(key, |group| group.members.replace(Box::new(members)));
        if let Some(None) = earlier {
            *Arc::make_mut(&mut self.groups_by_user)
                .entry(user)
                .or_default() += 1;
        }
    }

    /// Returns `false` if a reader has this key already.
    pub fn insert(&mut self, reader: Reader) -> bool {
        let shard = Arc::make_mut(self.shards.entry(shard_of(reader.key())).or_default());
        let Err(at) = shard.find(reader.key()) else {
            return false;
        };
        self.bytes += reader.bytes();
        shard.enter(position_of(&reader));
        shard.readers.insert(at, Arc::new(reader));
        true
    }

    /// Changes a reader, and keeps the indexes right.
    pub fn change<T>(
        &mut self,
        key: ReaderKey<'_>,
        change: impl FnOnce(&mut Reader) -> T,
    ) -> Option<T> {
        let shard = self.shards.get_mut(&shard_of(key))?;
        let at = shard.find(key).ok()?;
        let shard = Arc::make_mut(shard);
        let reader = Arc::make_mut(&mut shard.readers[at]);
        let before = position_of(reader);
        let bytes = reader.bytes();
        let result = change(reader);
        self.bytes = self.bytes - bytes + reader.bytes();
        let after = position_of(reader);
        if after != before {
            shard.enter(after);
            shard.leave(before);
        }
        Some(result)
    }

    /// Returns whether the reader existed.
    pub fn remove(&mut self, key: ReaderKey<'_>) -> bool {
        self.remove_from(shard_of(key), |shard| {
            shard.find(key).map_or(0..0, |at| at..at + 1)
        })
    }

    pub fn remove_session(&mut self, session: SessionId) {
        self.remove_from(shard_of_session(session), |shard| shard.of_session(session));
    }

    fn remove_from(&mut self, number: u8, select: impl FnOnce(&Shard) -> Range<usize>) -> bool {
        let Some(shard) = self.shards.get_mut(&number) else {
            return false;
        };
        let places = select(shard);
        if places.is_empty() {
            return false;
        }
        let shard = Arc::make_mut(shard);
        for reader in shard.readers.drain(places).collect::<Vec<_>>() {
            self.bytes -= reader.bytes();
            shard.leave(position_of(&reader));
            if let Some(user) = reader.members().map(Members::user) {
                let counts = Arc::make_mut(&mut self.groups_by_user);
                match counts.get_mut(user) {
                    Some(count @ 2..) => *count -= 1,
                    _ => _ = counts.remove(user),
                }
            }
        }
        if shard.readers.is_empty() {
            self.shards.remove(&number);
        } else if shard.readers.capacity() > 4 * shard.readers.len() {
            shard.readers.shrink_to_fit();
        }
        true
    }
}
