//! The bytes of each user, for its limits.

use std::sync::Arc;

use super::PagedMap;

/// A sum of bytes for each name. A name whose sum is 0 has no entry.
#[derive(Clone, Debug, Default)]
pub(crate) struct BytesByName(PagedMap<(Arc<str>, u64)>);

impl BytesByName {
    pub fn get(&self, name: &str) -> u64 {
        self.0.get(name).map_or(0, |(_, sum)| *sum)
    }

    pub fn add(&mut self, name: impl AsRef<str> + Into<Arc<str>>, bytes: u64) {
        match self.0.find::<str>(name.as_ref()) {
            Some(handle) => self.0[handle].1 += bytes,
            None if bytes > 0 => _ = self.0.insert((name.into(), bytes)),
            None => {}
        }
    }

    pub fn subtract(&mut self, name: &str, bytes: u64) {
        match self.0.find(name) {
            Some(handle) if self.0[handle].1 > bytes => self.0[handle].1 -= bytes,
            Some(handle) => _ = self.0.remove(handle),
            None => {}
        }
    }
}

impl PartialEq for BytesByName {
    fn eq(&self, other: &Self) -> bool {
        let mut sums = self.0.values().iter();
        self.0.len() == other.0.len() && sums.all(|(name, sum)| other.get(name) == *sum)
    }
}
