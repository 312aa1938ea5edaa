//! The random numbers that keep the ids of messages unique when a data directory is copied.
//!
//! Each leader records a new salt, which holds for all messages from there on. So a restored node, and each gateway that
//! starts from one image, gives its new messages other ids, and the messages in the copy keep theirs.

use std::sync::Arc;

use super::super::fields::{Fields, Malformed, put_u64};

/// The salts of one stream. Clones share their memory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Salts {
    /// The first sequence number that has each salt, and that salt.
    all: Arc<Vec<(u64, u64)>>,
    /// The first sequence number whose id has the short form of protocol version 17.
    pub(crate) folded_from: Option<u64>,
}

impl Salts {
    /// The salt for the id of a message; 0: it was stored before the first salt.
    ///
    /// It includes the message's time, because a copy goes on with the old salt until its leader has recorded a new one.
    pub(crate) fn number_of(&self, sequence: u64, written_ms: u64) -> u64 {
        let begun = &self.all[..self.all.partition_point(|(first, _)| *first <= sequence)];
        begun
            .last()
            .map_or(0, |(_, salt)| (salt ^ written_ms).max(1))
    }

    /// The first sequence number with the present leader's salt.
    pub fn renewed_at(&self) -> Option<u64> {
        self.all.last().map(|(first, _)| *first)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Gives the messages from `next` on this salt, and forgets the salts that end before `oldest`.
    pub(super) fn renew(&mut self, salt: u64, oldest: u64, next: u64) {
        let all = Arc::make_mut(&mut self.all);
        all.pop_if(|(first, _)| *first >= next);
        let begun = all.partition_point(|(first, _)| *first <= oldest);
        all.drain(..begun.saturating_sub(1));
        all.push((next, salt));
    }

    pub(super) fn append_to(&self, out: &mut Vec<u8>) {
        for (first, salt) in self.all.iter() {
            put_u64(out, *first);
            put_u64(out, *salt);
        }
    }

    pub(super) fn read(from: &mut Fields<'_>) -> Result<Salts, Malformed> {
        let mut all = Vec::new();
        while !from.is_empty() {
            all.push((from.u64()?, from.u64()?));
        }
        all.is_sorted()
            .then(|| Salts {
                all: Arc::new(all),
                folded_from: None,
            })
            .ok_or(Malformed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_message_keeps_its_salt_and_unused_salts_go() {
        let mut salts = Salts::default();
        for (salt, next) in [(10, 3), (20, 5), (30, 5)] {
            salts.renew(salt, 1, next);
        }
        assert_eq!(
            [2, 3, 4, 5].map(|sequence| salts.of(sequence, 0).number()),
            [0, 10, 10, 30]
        );
        assert_ne!(salts.of(5, 1), salts.of(5, 2));
        salts.folded_from = Some(4);
        assert_eq!(
            [3, 4].map(|sequence| format!("{:?}", salts.of(sequence, 0))),
            ["Separate(10)", "Folded(10)"]
        );
        salts.renew(40, 6, 9);
        assert_eq!(*salts.all, [(5, 30), (9, 40)]);
    }
}
