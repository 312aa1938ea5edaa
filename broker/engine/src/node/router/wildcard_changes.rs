//! The latest changes of wildcard filters. A cached entry is checked against them at its next use, so a change costs
//! the same with any number of entries.

use raftmq_mqtt::topic;
use std::collections::VecDeque;

/// An entry that has missed more changes counts as outdated: matching them would cost more than resolving it again.
const KEPT_MAX: usize = 64;
/// The change of a longer filter outdates all entries, so that the kept filters take at most 64 KiB.
const FILTER_BYTES_MAX: usize = 1024;

#[derive(Default)]
pub(super) struct WildcardChanges {
    count: u64,
    latest: VecDeque<Box<str>>,
}

impl WildcardChanges {
    /// The number of changes so far.
    pub fn count(&self) -> u64 {
        self.count
    }

    pub fn push(&mut self, filter: &str) {
        self.count += 1;
        if filter.len() > FILTER_BYTES_MAX {
            return self.latest.clear();
        }
        if self.latest.len() == KEPT_MAX {
            self.latest.pop_front();
        }
        self.latest.push_back(filter.into());
    }

    /// Whether no change after the first `checked` concerns `topic`. If so, advances `checked`.
    #[inline]
    pub fn spare(&self, topic: &str, checked: &mut u64) -> bool {
        *checked == self.count || self.check(topic, checked)
    }

    #[cold]
    fn check(&self, topic: &str, checked: &mut u64) -> bool {
        let Some(from) = (self.latest.len() as u64).checked_sub(self.count - *checked) else {
            return false;
        };
        let mut missed = self.latest.range(from as usize..);
        let is_spared = !missed.any(|filter| topic::matches(filter, topic));
        if is_spared {
            *checked = self.count;
        }
        is_spared
    }
}
