//! The time of one node, and the leader's rules for it. The readings of the clocks come in as arguments.

use std::collections::BTreeMap;
use std::time::Duration;

use raftmq_proto::v1::{ClockReport, ClusterTime};

use super::file::Saved;
use crate::clock::millis;

/// The steady time follows a correction up to this size. A larger one is a jump, which moves only the calendar.
pub(super) const STEP_MS_MAX: i64 = 3000;
/// A jump counts when the clocks have shown it for this long. A pause between two readings looks like one for a moment.
const JUMP_HOLD_MS: i64 = 250;
/// The same for a jump on which no majority agrees. Machines that get the time together do so within seconds.
const DISPUTED_JUMP_HOLD_MS: i64 = 10_000;
/// At a start with clocks that disagree, the leader waits this long for the voters that could decide.
const TIE_WAIT_MS: i64 = 3000;
/// An older report does not count. With long leases the limit is two leases.
const REPORT_AGE_MAX: Duration = Duration::from_secs(2);
/// A confirmed time is trusted for this many times the age of a report, which outlasts a failover.
const TRUSTED_REPORT_AGES: i64 = 5;

/// The clocks of this machine at one moment.
#[derive(Clone, Copy, Debug)]
pub(super) struct Clocks {
    pub(super) boot_ms: i64,
    pub(super) machine_ms: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    Unknown,
    /// The steady time is the boot time plus `base_ms`. A leader or a majority has confirmed it at this boot time.
    Cluster {
        base_ms: i64,
        confirmed_at_ms: i64,
    },
}

/// The boot time of the leader whose answer came last.
#[derive(Clone, Copy)]
struct Reference {
    token: u64,
    ahead_ms: i64,
    heard_at_ms: i64,
}

pub(super) struct Keeper {
    token: u64,
    age_max_ms: i64,
    source: Source,
    saved: Saved,
    reference: Option<Reference>,
    /// On the leader, by Raft id.
    reports: BTreeMap<u64, ClockReport>,
    tied_since_ms: Option<i64>,
    jumped_since_ms: Option<i64>,
}

impl Keeper {
    /// `token` must differ from that of every other process, and from 0.
    pub(super) fn new(token: u64, saved: Saved, lease: Duration) -> Self {
        Self {
            token,
            age_max_ms: millis(REPORT_AGE_MAX.max(lease * 2)).cast_signed(),
            source: Source::Unknown,
            saved,
            reference: None,
            reports: BTreeMap::new(),
            tied_since_ms: None,
            jumped_since_ms: None,
        }
    }

    pub(super) fn is_known(&self) -> bool {
        self.source != Source::Unknown
    }

    /// The steady time less the boot time. `None`: the node does not have the time of its cluster yet.
    pub(super) fn base_ms(&self) -> Option<i64> {
        match self.source {
            Source::Cluster { base_ms, .. } => Some(base_ms),
            Source::Unknown => None,
        }
    }

    pub(super) fn saved(&self) -> Saved {
        self.saved
    }

    /// Whether a leader may act on its time, and pass it on. A jump of the boot clock ends that, too.
    pub(super) fn is_trusted(&self, now: Clocks) -> bool {
        match self.source {
            Source::Unknown => false,
            Source::Cluster {
                confirmed_at_ms, ..
            } => now.boot_ms - confirmed_at_ms <= TRUSTED_REPORT_AGES * self.age_max_ms,
        }
    }

    /// This node's part of a request for a lease.
    pub(super) fn report(&self, now: Clocks) -> ClockReport {
        let is_recent = |it: &Reference| now.boot_ms - it.heard_at_ms <= self.age_max_ms;
        let reference = self.reference.filter(is_recent);
        ClockReport {
            token: reference.map_or(0, |it| it.token),
            leader_boot_ms: now.boot_ms + reference.map_or(0, |it| it.ahead_ms),
            machine_ms: now.machine_ms,
            steady_ms: self.base_ms().map(|base_ms| now.boot_ms + base_ms),
            offset_ms: self.saved.offset_ms,
            confirmed_ms: self.saved.confirmed_ms,
            set_back_ms: self.saved.set_back_ms,
        }
    }

    /// Takes the leader's answer to a request that was sent at the boot time `asked_at_ms`.
    pub(super) fn follow(&mut self, time: ClusterTime, asked_at_ms: i64, now: Clocks) {
        let trip_ms = now.boot_ms - asked_at_ms;
        let is_precise = trip_ms <= self.age_max_ms;
        if is_precise {
            self.reference = Some(Reference {
                token: time.token,
                ahead_ms: time.boot_ms.saturating_add(trip_ms / 2 - now.boot_ms),
                heard_at_ms: now.boot_ms,
            });
        }
        let Some(steady_ms) = time.steady_ms else {
            return;
        };
        // The leader has read its clock between the request and now. An own time that fits stays.
        let lowest = steady_ms.saturating_sub(now.boot_ms);
        let base_ms = match self.base_ms() {
            Some(own) => own.clamp(lowest, lowest.saturating_add(trip_ms)),
            None if is_precise => lowest.saturating_add(trip_ms / 2),
            None => return,
        };
        self.confirm(base_ms, time.offset_ms, now);
        self.saved.set_back_ms = time.set_back_ms;
    }

    fn confirm(&mut self, base_ms: i64, offset_ms: i64, now: Clocks) {
        self.source = Source::Cluster {
            base_ms,
            confirmed_at_ms: now.boot_ms,
        };
        self.saved = Saved {
            offset_ms,
            confirmed_ms: now.boot_ms.saturating_add(base_ms),
            set_back_ms: (self.saved.set_back_ms + self.saved.offset_ms)
                .saturating_sub(offset_ms)
                .max(0),
        };
    }

    /// On the leader: takes the report of another member.
    pub(super) fn note(&mut self, raft_id: u64, report: ClockReport) {
        if report.token == self.token {
            self.reports.insert(raft_id, report);
        }
    }

    /// On the leader: its part of an answer.
    pub(super) fn answer(&self, now: Clocks) -> ClusterTime {
        let base_ms = self.base_ms().filter(|_| self.is_trusted(now));
        ClusterTime {
            token: self.token,
            boot_ms: now.boot_ms,
            steady_ms: base_ms.map(|base_ms| now.boot_ms + base_ms),
            offset_ms: self.saved.offset_ms,
            set_back_ms: self.saved.set_back_ms,
            uses_own_clock: false,
        }
    }

    /// On the leader: corrects its time by the reports. `voters` are Raft ids, and may include `own_id`.
    pub(super) fn lead(&mut self, own_id: u64, voters: &[u64], now: Clocks) {
        let age_max_ms = self.age_max_ms;
        let is_recent = |at_ms: i64| now.boot_ms.abs_diff(at_ms) <= age_max_ms.unsigned_abs();
        self.reports.retain(|_, it| is_recent(it.leader_boot_ms));
        let own = ClockReport {
            leader_boot_ms: now.boot_ms,
            ..self.report(now)
        };
        self.reports.insert(own_id, own);
        let reports: Vec<_> = voters
            .iter()
            .filter_map(|id| self.reports.get(id))
            .copied()
            .collect();
        let Some(clocks) = Majority::of(&reports, voters.len()) else {
            return;
        };
        let trusted = self.base_ms().filter(|_| self.is_trusted(now));
        let own = trusted.map(|base_ms| (base_ms, self.saved.offset_ms));
        let is_complete = reports.len() == voters.len();
        let Some((base_ms, offset_ms)) =
            own.or_else(|| self.begin(&reports, &clocks, is_complete, now))
        else {
            return;
        };
        let calendar = base_ms + offset_ms;
        let error_ms = clocks.nearest_between(calendar) - calendar;
        if error_ms.abs() <= STEP_MS_MAX {
            self.jumped_since_ms = None;
            return self.confirm(base_ms + error_ms, offset_ms, now);
        }
        let since_ms = *self.jumped_since_ms.get_or_insert(now.boot_ms);
        // While the clocks jump one after another, their median can be a clock that was wrong before.
        let is_near = |it: &&ClockReport| {
            ahead_ms(it).abs_diff(calendar + error_ms) <= STEP_MS_MAX.unsigned_abs()
        };
        let hold_ms = match reports.iter().filter(is_near).count() > voters.len() / 2 {
            true => JUMP_HOLD_MS,
            false => DISPUTED_JUMP_HOLD_MS,
        };
        let has_held = now.boot_ms - since_ms >= hold_ms;
        if has_held {
            self.jumped_since_ms = None;
        }
        self.confirm(
            base_ms,
            offset_ms + if has_held { error_ms } else { 0 },
            now,
        );
    }

    /// The base and the offset for a leader without a trusted time. `None`: it waits for further reports.
    fn begin(
        &mut self,
        reports: &[ClockReport],
        clocks: &Majority,
        is_complete: bool,
        now: Clocks,
    ) -> Option<(i64, i64)> {
        let running = reports.iter().filter_map(|report| {
            Some((
                report.steady_ms?.saturating_sub(report.leader_boot_ms),
                report,
            ))
        });
        let mut running: Vec<_> = running.collect();
        running.sort_unstable_by_key(|(base_ms, _)| *base_ms);
        // Of two times the earlier one wins, because it lets nothing expire.
        if let Some((base_ms, _)) = running.get(running.len().saturating_sub(1) / 2) {
            let (_, latest) = running
                .iter()
                .max_by_key(|(_, report)| report.confirmed_ms)?;
            self.take_jumps_of(latest);
            return Some((*base_ms, latest.offset_ms));
        }
        let is_tied = !is_complete && clocks.spread_ms() > STEP_MS_MAX;
        if is_tied && now.boot_ms - *self.tied_since_ms.get_or_insert(now.boot_ms) < TIE_WAIT_MS {
            return None;
        }
        // One file can be wrong, so the one that gives the earliest time wins. A node without a file has no say.
        let starts = reports
            .iter()
            .map(|report| (start_after_stop(report, clocks, now), report));
        let (start, report) =
            starts.min_by_key(|((base_ms, _), report)| (report.confirmed_ms == 0, *base_ms))?;
        self.take_jumps_of(report);
        Some(start)
    }

    fn take_jumps_of(&mut self, report: &ClockReport) {
        self.saved.offset_ms = report.offset_ms;
        self.saved.set_back_ms = set_back_ms(report);
    }
}

/// A file of version 0.3.0 shows a jump back only by its offset.
fn set_back_ms(report: &ClockReport) -> i64 {
    report.set_back_ms.max(-report.offset_ms).max(0)
}

/// The base and the offset after a stop of all nodes, by the file of one node.
///
/// The stop counts as time that has passed, but not the part that undoes an earlier jump back. The steady time never
/// goes back behind the file.
fn start_after_stop(report: &ClockReport, clocks: &Majority, now: Clocks) -> (i64, i64) {
    let base_ms = report.confirmed_ms - now.boot_ms;
    let stopped_at_ms = base_ms + report.offset_ms;
    let advance_ms = (clocks.nearest_one(stopped_at_ms) - stopped_at_ms).max(0);
    let undone_ms = advance_ms.min(set_back_ms(report));
    (
        base_ms + advance_ms - undone_ms,
        report.offset_ms + undone_ms,
    )
}

/// The wall clock of a report, less the leader's boot time.
fn ahead_ms(report: &ClockReport) -> i64 {
    report.machine_ms.saturating_sub(report.leader_boot_ms)
}

/// The wall clocks that a majority vouches for, less the leader's boot time, ascending. A majority is at or after the
/// first one, and a majority is at or before the last one. With the reports of three voters, that is the median.
struct Majority(Vec<i64>);

impl Majority {
    fn of(reports: &[ClockReport], voters: usize) -> Option<Self> {
        let mut ahead: Vec<_> = reports.iter().map(ahead_ms).collect();
        ahead.sort_unstable();
        let first = ahead.len().checked_sub(voters / 2 + 1)?;
        Some(Self(ahead[first..=voters / 2].to_vec()))
    }

    fn ends(&self) -> (i64, i64) {
        (self.0[0], self.0[self.0.len() - 1])
    }

    fn spread_ms(&self) -> i64 {
        self.ends().1 - self.ends().0
    }

    fn nearest_between(&self, time_ms: i64) -> i64 {
        time_ms.clamp(self.ends().0, self.ends().1)
    }

    fn nearest_one(&self, time_ms: i64) -> i64 {
        let nearest = self.0.iter().min_by_key(|it| it.abs_diff(time_ms));
        nearest.copied().unwrap_or(time_ms)
    }
}

#[cfg(test)]
mod tests;
