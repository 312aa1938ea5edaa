//! The clock by which sessions expire: the steady time, less the outages of the cluster.
//!
//! An offline session keeps its deadline on this clock. So an outage moves all deadlines at once, and changes no session.
//!
//! Nobody can write down the start of an outage. While a persistent session exists, the leader therefore owes a `Tick`
//! now and then, and an outage counts from the last one. The table learns of its end in one of two ways:
//!
//! 1. A command has a time that is well beyond the owed `Tick`. So the first command after a long outage moves the
//!    deadlines before it can find a session expired, whichever node has proposed it.
//! 2. The leader reports it in a `Tick`. That covers an outage that has ended before a `Tick` was owed.
//!
//! Applying the table depends on the constants below, so other values need a new protocol version.

use std::ops::Range;

use raftmq_proto::v1::TableSessionClock;

use super::{Session, Table};

/// The longest time between two owed `Tick`s. It bounds the time by which an outage is overestimated, and costs an idle
/// cluster one log entry.
const TICK_INTERVAL_MS_MAX: u64 = 60_000;
/// The shortest time between two owed `Tick`s. Expiry intervals are whole seconds.
const TICK_INTERVAL_MS_MIN: u64 = 1_000;
/// A `Tick` is owed after this fraction of the time to the next expiry, so that short intervals stay precise.
const TICK_INTERVAL_DIVISOR: u64 = 4;
/// An owed `Tick` may be this late without an outage. That covers an election with the default timeouts.
const LATENESS_MS_MAX: u64 = 2_000;

/// For each command with a time, the table calls `notice_gap`, applies the command, and calls `expect_tick` or `rest`.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct SessionClock {
    /// The length of all outages together. Each is rounded up, so that a session needs only 4 bytes for its part.
    outages_seconds: u32,
    last_outage_ms: Range<u64>,
    /// The latest time at which the cluster is known to have served.
    served_ms: u64,
    /// `None`: there is no persistent session, or protocol 19 is not in use.
    tick_due_ms: Option<u64>,
}

fn whole_seconds(ms: u64) -> u32 {
    u32::try_from(ms.div_ceil(1_000)).unwrap_or(u32::MAX)
}

impl SessionClock {
    /// The length of all outages together.
    pub fn outages_seconds(&self) -> u32 {
        self.outages_seconds
    }

    /// The steady time less the time on this clock.
    pub fn lag_ms(&self) -> u64 {
        u64::from(self.outages_seconds) * 1_000
    }

    /// The length of the outages before this time. A disconnect can be applied after an outage that it preceded.
    pub fn outages_seconds_before(&self, at_ms: u64) -> u32 {
        let Range { start, end } = self.last_outage_ms;
        let later_ms = end.saturating_sub(at_ms.max(start));
        self.outages_seconds.saturating_sub(whole_seconds(later_ms))
    }

    /// Counts an outage if the owed `Tick` is overdue at `now_ms`.
    pub fn notice_gap(&mut self, now_ms: u64) {
        let is_overdue = |due_ms: u64| now_ms.saturating_sub(due_ms) > LATENESS_MS_MAX;
        if self.tick_due_ms.is_some_and(is_overdue) {
            self.end_outage(now_ms);
        }
    }

    /// Counts the time since the cluster last served as an outage.
    pub fn end_outage(&mut self, now_ms: u64) {
        if self.tick_due_ms.is_none() || now_ms <= self.served_ms {
            return;
        }
        let seconds = whole_seconds(now_ms - self.served_ms);
        self.outages_seconds = self.outages_seconds.saturating_add(seconds);
        // A command from the middle of an outage ends only its first part.
        if self.last_outage_ms.end != self.served_ms {
            self.last_outage_ms.start = self.served_ms;
        }
        self.last_outage_ms.end = now_ms;
        self.note_service(now_ms);
    }

    /// Records that the cluster serves at `now_ms`, which settles the owed `Tick`.
    pub fn note_service(&mut self, now_ms: u64) {
        self.served_ms = self.served_ms.max(now_ms);
        self.tick_due_ms = None;
    }

    /// Makes the leader owe a `Tick` well before the next expiry, which is a steady time.
    pub fn expect_tick(&mut self, now_ms: u64, next_expiry_ms: Option<u64>) {
        let now_ms = now_ms.max(self.served_ms);
        if self.tick_due_ms.is_none() {
            self.served_ms = now_ms;
        }
        let left_ms = next_expiry_ms.map_or(u64::MAX, |at_ms| at_ms.saturating_sub(now_ms));
        let interval_ms =
            (left_ms / TICK_INTERVAL_DIVISOR).clamp(TICK_INTERVAL_MS_MIN, TICK_INTERVAL_MS_MAX);
        let due_ms = now_ms.saturating_add(interval_ms);
        self.tick_due_ms = Some(self.tick_due_ms.map_or(due_ms, |owed| owed.min(due_ms)));
    }

    /// Lets the leader owe no `Tick`.
    pub fn rest(&mut self) {
        self.tick_due_ms = None;
    }

    /// `None` if the clock has only defaults. The hash of the table covers this choice.
    pub fn stored(&self) -> Option<TableSessionClock> {
        (*self != Self::default()).then_some(TableSessionClock {
            outages_seconds: self.outages_seconds,
            last_outage_start_ms: self.last_outage_ms.start,
            last_outage_end_ms: self.last_outage_ms.end,
            served_ms: self.served_ms,
            tick_due_ms: self.tick_due_ms,
        })
    }

    pub fn restored(stored: TableSessionClock) -> Self {
        Self {
            outages_seconds: stored.outages_seconds,
            last_outage_ms: stored.last_outage_start_ms..stored.last_outage_end_ms,
            served_ms: stored.served_ms,
            tick_due_ms: stored.tick_due_ms,
        }
    }

    /// The steady time from which an offline session's interval counts: its disconnect, plus the outages since.
    pub fn offline_from_ms(&self, session: &Session) -> u64 {
        let later_seconds = self
            .outages_seconds
            .saturating_sub(session.earlier_outages_seconds);
        let later_ms = u64::from(later_seconds) * 1_000;
        session.disconnected_at_ms.saturating_add(later_ms)
    }
}

impl Table {
    /// When an offline session expires unless there is another outage, Unix milliseconds.
    pub fn expires_at_ms(&self, session: &Session) -> Option<u64> {
        let lag_ms = self.session_clock.lag_ms();
        Some(session.deadline_ms()?.saturating_add(lag_ms))
    }

    /// When the leader owes a `Tick` although nothing may be due, Unix milliseconds.
    pub fn tick_owed_ms(&self) -> Option<u64> {
        let has_sessions = self.sessions.persistent() > 0;
        // The sessions of an older protocol have no owed `Tick` until the first command with a time.
        (has_sessions && self.rules().discounts_outages())
            .then(|| self.session_clock.tick_due_ms.unwrap_or(0))
    }
}
