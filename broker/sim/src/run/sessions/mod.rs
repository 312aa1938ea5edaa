//! Runs about the end of offline sessions and of their messages. Each kind has a range of seeds, and a script instead of random faults.

mod changed_settings;
mod default_expiry;
mod outages;
mod random_ids;
mod shared_disk;
mod steps;
mod worker;

use super::{Report, Run};
use crate::{machine::now_ms, node::Setup};

/// The seeds before this one change the [`default_expiry`]. The odd ones have a single node.
const FIRST_SEED_OF_OUTAGES: u64 = 4_100_000_000;
/// The seeds from this one on have clients with [`random_ids`]. The odd ones have a single node.
const FIRST_SEED_OF_RANDOM_IDS: u64 = 4_200_000_000;
/// The seeds from this one on restart nodes with [`changed_settings`].
const FIRST_SEED_OF_SETTINGS: u64 = 4_300_000_000;
/// In the seeds from this one on, a connector and a backlog have a [`shared_disk`].
const FIRST_SEED_OF_SHARED_DISK: u64 = 4_400_000_000;

pub(super) fn adjust(setup: &mut Setup, seed: u64) {
    match seed {
        ..FIRST_SEED_OF_OUTAGES => default_expiry::adjust(setup, seed),
        FIRST_SEED_OF_OUTAGES..FIRST_SEED_OF_RANDOM_IDS => outages::adjust(setup, seed),
        FIRST_SEED_OF_RANDOM_IDS..FIRST_SEED_OF_SETTINGS => random_ids::adjust(setup, seed),
        FIRST_SEED_OF_SETTINGS..FIRST_SEED_OF_SHARED_DISK => changed_settings::adjust(setup, seed),
        FIRST_SEED_OF_SHARED_DISK.. => shared_disk::adjust(setup),
    }
}

impl Run {
    pub(super) fn let_sessions_end(mut self) -> Report {
        self.is_fleet_held = true;
        // The history has the reason if a script gets stuck.
        let _ = match self.seed {
            ..FIRST_SEED_OF_OUTAGES => self.phases_with_defaults(),
            FIRST_SEED_OF_OUTAGES..FIRST_SEED_OF_RANDOM_IDS => self.phases_with_interruptions(),
            FIRST_SEED_OF_RANDOM_IDS..FIRST_SEED_OF_SETTINGS => self.phases_with_random_ids(),
            FIRST_SEED_OF_SETTINGS..FIRST_SEED_OF_SHARED_DISK => {
                self.phases_with_changed_settings()
            }
            FIRST_SEED_OF_SHARED_DISK.. => self.phases_with_shared_disk(),
        };
        let summary = format!("seed {}: {} ms simulated", self.seed, now_ms());
        self.into_report(summary)
    }
}
