//! The time of an observation or an incident.

use raftmq_api_types::EpisodeRow;

/// The most by which the times of two observers of one event differ. A node examines the cluster about a second after
/// a change, and again one or two seconds later.
pub(super) const SLACK_MS: u64 = 3_000;

/// From a start to an end, in Unix milliseconds. An ongoing span ends at `u64::MAX`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Span {
    pub start_ms: u64,
    pub end_ms: u64,
}

impl Span {
    pub fn of(row: &EpisodeRow) -> Span {
        Span {
            start_ms: row.start_ms,
            end_ms: row.end_ms.unwrap_or(u64::MAX),
        }
    }

    pub fn length_ms(self, now_ms: u64) -> u64 {
        self.end_ms.min(now_ms).saturating_sub(self.start_ms)
    }

    pub fn widened(self, by_ms: u64) -> Span {
        Span {
            start_ms: self.start_ms.saturating_sub(by_ms),
            end_ms: self.end_ms.saturating_add(by_ms),
        }
    }

    pub fn joined(self, other: Span) -> Span {
        Span {
            start_ms: self.start_ms.min(other.start_ms),
            end_ms: self.end_ms.max(other.end_ms),
        }
    }

    pub fn has(self, time_ms: u64) -> bool {
        (self.start_ms..=self.end_ms).contains(&time_ms)
    }

    pub fn overlaps(self, other: Span) -> bool {
        self.start_ms <= other.end_ms && other.start_ms <= self.end_ms
    }

    /// Whether the spans overlap, as far as their observers can tell.
    pub fn touches(self, other: Span) -> bool {
        self.widened(SLACK_MS).overlaps(other)
    }
}
