//! A bounded map of the clients that were written last.

use std::sync::Arc;

use rustc_hash::FxHashMap;

/// Entries of one generation: 2.1 MiB with values of 8 bytes.
pub(super) const GENERATION_MAX: usize = 100_000;

/// Values by the hash of a client identifier. It remembers a client until at least 100,000 others have been written.
///
/// A full generation replaces the previous one, so the content depends only on the order of the writes. A clone shares
/// each generation until it changes.
#[derive(Clone, Debug, Default)]
pub struct Recent<V> {
    /// The current generation, then the previous one.
    pub(super) generations: [Arc<FxHashMap<u64, V>>; 2],
}

impl<V: Copy + PartialEq> Recent<V> {
    /// The last value of a client.
    #[inline]
    pub fn get(&self, client: u64) -> Option<V> {
        self.generations
            .iter()
            .find_map(|generation| generation.get(&client))
            .copied()
    }

    /// Whether the current generation has this value, so that writing it would change nothing.
    #[inline]
    pub(super) fn is_current(&self, client: u64, value: V) -> bool {
        self.generations[0].get(&client) == Some(&value)
    }

    /// Writes the value of a client.
    pub fn insert(&mut self, client: u64, value: V) {
        let [current, previous] = &mut self.generations;
        if current.len() >= GENERATION_MAX && !current.contains_key(&client) {
            *previous = std::mem::take(current);
        }
        Arc::make_mut(current).insert(client, value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_is_remembered_for_one_whole_generation_and_at_most_for_two() {
        let (mut recent, generation) = (Recent::default(), GENERATION_MAX as u64);
        (0..2 * generation).for_each(|client| recent.insert(client, client));
        assert_eq!(recent.get(0), Some(0));
        recent.insert(1, 7);
        assert_eq!(
            [0, 1, generation].map(|client| recent.get(client)),
            [None, Some(7), Some(generation)]
        );
    }
}
