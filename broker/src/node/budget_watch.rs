//! Reports the memory budget: its figures for the HTTP API, and a log line when a part becomes nearly full.

use raftmq_api::node::{MemoryPart, MemoryState};
use raftmq_engine::Engine;
use raftmq_mqtt::budget::{Budget, Part, WARNING_PERCENT};
use std::time::{Duration, Instant};

/// A warning ends when its part has stayed below this percentage of its limit for [`CALM`].
const RELIEF_PERCENT: u64 = 70;
/// Buffers fill and empty within seconds, so a lower threshold alone would not bound the number of lines.
const CALM: Duration = Duration::from_secs(60);

/// The budget, with the accounts of the queues and the readers and the limit of the connections up to date.
pub(super) fn measured(engine: &Engine) -> &Budget {
    let queues = engine.budget.of(Part::Queues);
    queues.set_used(engine.store.queues().bytes());
    let readers = engine.budget.of(Part::Readers);
    readers.set_used(engine.store.queues().fed_bytes());
    engine.budget.lend_to_connections();
    &engine.budget
}

pub(super) fn state(engine: &Engine) -> MemoryState {
    let budget = measured(engine);
    let parts = Part::ALL.map(|part| MemoryPart {
        name: part.name().to_owned(),
        used_bytes: budget.of(part).used_bytes(),
        limit_bytes: budget.of(part).limit_bytes(),
        share_bytes: budget.of(part).share_bytes(),
        limited: budget.of(part).limited(),
    });
    MemoryState {
        budget_bytes: budget.total_bytes(),
        parts: parts.into(),
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Change {
    NearlyFull,
    Relieved,
}

/// For each part with a warning, the last time at which it was above [`RELIEF_PERCENT`].
#[derive(Default)]
pub(super) struct BudgetWatch([Option<Instant>; Part::ALL.len()]);

impl BudgetWatch {
    /// Logs the changes since the last call.
    pub fn log(&mut self, budget: &Budget, now: Instant) {
        for (part, change) in self.changes(budget, now) {
            let account = budget.of(part);
            let (used_bytes, limit_bytes) = (account.used_bytes(), account.limit_bytes());
            let part = part.name();
            match change {
                Change::NearlyFull => tracing::warn!(
                    part,
                    used_bytes,
                    limit_bytes,
                    "a part of the memory budget has reached {WARNING_PERCENT} % of its limit; see raftmq ctl doctor"
                ),
                Change::Relieved => tracing::info!(
                    part,
                    used_bytes,
                    limit_bytes,
                    "a part of the memory budget has room again"
                ),
            }
        }
    }

    fn changes(&mut self, budget: &Budget, now: Instant) -> Vec<(Part, Change)> {
        let mut changes = Vec::new();
        // Caches are meant to be full, and connectors take turns in their share.
        let is_watched = |part: &Part| !matches!(part, Part::Caches | Part::Connectors);
        for part in Part::ALL.into_iter().filter(is_watched) {
            let (account, high_at) = (budget.of(part), &mut self.0[part as usize]);
            let is_high = account.used_bytes() > account.limit_bytes() / 100 * RELIEF_PERCENT;
            match *high_at {
                None if is_high && account.is_nearly_full() => {
                    *high_at = Some(now);
                    changes.push((part, Change::NearlyFull));
                }
                Some(_) if is_high => *high_at = Some(now),
                Some(last) if now.duration_since(last) >= CALM => {
                    *high_at = None;
                    changes.push((part, Change::Relieved));
                }
                _ => {}
            }
        }
        changes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_that_swings_around_the_threshold_is_logged_once() {
        let budget = Budget::new(1_000).with_share(Part::Table, 100);
        budget.of(Part::Caches).set_used(1_000);
        let (mut watch, start) = (BudgetWatch::default(), Instant::now());
        for (second, used_bytes, expected) in [
            (0, 79, None),
            (1, 80, Some(Change::NearlyFull)),
            (2, 0, None),
            (3, 100, None),
            (100, 75, None),
            (159, 70, None),
            (160, 70, Some(Change::Relieved)),
            (161, 80, Some(Change::NearlyFull)),
        ] {
            budget.of(Part::Table).set_used(used_bytes);
            let changes = watch.changes(&budget, start + Duration::from_secs(second));
            let expected = expected.map(|change| (Part::Table, change));
            assert_eq!(changes, Vec::from_iter(expected), "after {second} s");
        }
    }
}
