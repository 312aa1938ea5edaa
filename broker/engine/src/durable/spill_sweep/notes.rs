//! The sweep's notes on one file. Its witnesses tell, without a read, about how much of it has died since.

use raftmq_store::queues::{Queues, SessionId, SpillFile, SpillId, Survey, Witness};

/// A file that is half dead waits until it has lost nothing for this long, because its consumer may be about to finish
/// it. The open file and one with expiring messages are read at most this often.
const SETTLED_MS: u64 = 4_000;
/// While disk space is short, a file is thinned for this part of it.
const SHORT_PARTS: u64 = 16;

/// How urgently dead space is wanted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Space {
    Ample,
    /// The files are near their limit.
    Short,
    /// They have reached it, or the disks are nearly full.
    Missing,
}

pub(super) struct Notes {
    /// The time of the last survey, or else of the first sight.
    surveyed_at_ms: u64,
    /// The size of the file at that survey, and that of its live part.
    bytes: u64,
    live_bytes: u64,
    witnesses: Vec<Witness>,
    dead_witnesses: usize,
    /// When a witness last died.
    changed_at_ms: u64,
    /// When expired messages call for thinning, however few they are.
    expiry_ms: Option<u64>,
    /// Set if no member has the file intact: the last spill that can have an entry in it.
    last_spill: Option<SpillId>,
}

impl Notes {
    pub fn new(now_ms: u64) -> Notes {
        Notes {
            surveyed_at_ms: now_ms,
            bytes: 0,
            live_bytes: 0,
            witnesses: Vec::new(),
            dead_witnesses: 0,
            changed_at_ms: now_ms,
            expiry_ms: None,
            last_spill: None,
        }
    }

    pub fn count_dead(&mut self, queues: &Queues, now_ms: u64) {
        let all = self.witnesses.iter();
        let dead = all.filter(|it| !queues.is_live(it, now_ms)).count();
        if std::mem::replace(&mut self.dead_witnesses, dead) != dead {
            self.changed_at_ms = now_ms;
        }
    }

    fn dead_bytes(&self) -> u64 {
        let died = self.live_bytes * self.dead_witnesses as u64;
        let died_bytes = died / self.witnesses.len().max(1) as u64;
        (self.bytes + died_bytes).saturating_sub(self.live_bytes)
    }

    /// About the bytes that thinning frees while disk space is short.
    pub fn dead_bytes_to_free(&self) -> u64 {
        match self.dead_bytes() {
            bytes if bytes >= self.bytes / SHORT_PARTS => bytes,
            _ => 0,
        }
    }

    fn is_sparse(&self, space: Space, now_ms: u64) -> bool {
        let is_settled = now_ms.abs_diff(self.changed_at_ms) >= SETTLED_MS;
        match space {
            Space::Ample => is_settled && self.dead_bytes() > self.bytes / 2,
            // A full queue drops from its front all the time. Copying that file again and again would take longer than
            // its messages need to go.
            Space::Short if !is_settled => self.dead_bytes() > self.bytes / 4 * 3,
            Space::Short | Space::Missing => self.dead_bytes_to_free() > 0,
        }
    }

    /// Whether the file is worth a read.
    pub fn is_due(&self, file: SpillFile, space: Space, now_ms: u64) -> bool {
        let has_rested = now_ms.abs_diff(self.surveyed_at_ms) >= SETTLED_MS;
        if self.last_spill.is_some() {
            return has_rested;
        }
        let has_died = !self.witnesses.is_empty() && self.dead_witnesses == self.witnesses.len();
        if file.bytes != self.bytes {
            return !file.is_open || has_rested;
        }
        let has_expired = self.expiry_ms.is_some_and(|at_ms| at_ms <= now_ms);
        has_died || self.is_sparse(space, now_ms) || (has_expired && has_rested)
    }

    /// Notes a survey. Returns whether to thin the file. `is_limited` tells the queues that have a limit of their own.
    pub fn take(
        &mut self,
        file: SpillFile,
        survey: &Survey,
        is_limited: impl Fn(SessionId) -> bool,
        space: Space,
        now_ms: u64,
    ) -> bool {
        // Expired messages must leave a limited queue soon. In the others they can wait for the last of their file.
        let limited = survey.expiries.iter().filter(|it| is_limited(*it.0));
        let first_limited_ms = limited.map(|(_, at_ms)| *at_ms).min();
        *self = Notes {
            surveyed_at_ms: now_ms,
            bytes: file.bytes,
            live_bytes: survey.live_bytes,
            witnesses: survey.witnesses.clone(),
            dead_witnesses: 0,
            changed_at_ms: self.changed_at_ms,
            expiry_ms: first_limited_ms.or(survey.last_expiry_ms),
            last_spill: None,
        };
        let mut expired = survey.expired_sessions.iter();
        survey.live_bytes == 0
            || self.is_sparse(space, now_ms)
            || expired.any(|session| survey.expiries.is_empty() || is_limited(*session))
    }

    /// Notes that a file cannot be judged. Returns the last spill that can have an entry in it.
    pub fn take_loss(&mut self, file: SpillFile, last_spill: SpillId, now_ms: u64) -> SpillId {
        let known = self.last_spill.filter(|_| self.bytes == file.bytes);
        *self = Notes {
            bytes: file.bytes,
            live_bytes: file.bytes,
            last_spill: known.or(Some(last_spill)),
            ..Notes::new(now_ms)
        };
        known.unwrap_or(last_spill)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_is_still_losing_messages_is_copied_only_when_little_is_left_or_the_disk_is_full()
    {
        let is_sparse = |dead_bytes: u64, space, now_ms| {
            let notes = Notes {
                bytes: 160,
                live_bytes: 160 - dead_bytes,
                ..Notes::new(0)
            };
            notes.is_sparse(space, now_ms)
        };
        let least_dead = |space, now_ms| (0..=160).find(|dead| is_sparse(*dead, space, now_ms));
        let spaces = [Space::Ample, Space::Short, Space::Missing];
        assert_eq!(
            spaces.map(|it| least_dead(it, 0)),
            [None, Some(121), Some(10)]
        );
        assert_eq!(
            spaces.map(|it| least_dead(it, SETTLED_MS)),
            [Some(81), Some(10), Some(10)]
        );
    }
}
