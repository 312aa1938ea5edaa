//! Returns freed memory to the operating system.
//!
//! mimalloc keeps freed memory for a delay, but looks at the clock only after very many allocations. So an idle node would
//! keep the memory of its last burst. And during the default delay, large messages can use up a small budget.

use mimalloc::sys::{
    mi_option_arena_purge_immediate_size, mi_option_arena_purge_mult, mi_option_purge_delay,
};
use raftmq_config::Config;
use raftmq_platform::clock::until_tick;
use std::{env, ffi::c_long, time::Duration};
use tokio::sync::watch;

/// mimalloc reads its delay from this variable, in milliseconds. The default is a second.
const PURGE_DELAY: &str = "MIMALLOC_PURGE_DELAY";
/// Half of the default delay.
const INTERVAL: Duration = Duration::from_millis(500);

/// Below this budget, the following three values apply.
const SMALL_BUDGET_BYTES: u64 = 1 << 30;
/// With 0, the system would take and clear the pages of each message, which doubles the CPU time for one of 256 KiB.
const SHORT_DELAY_MS: c_long = 10;
const SHORT_INTERVAL: Duration = Duration::from_millis(100);
/// A block of this size returns without a delay, because a few hundred of them are the whole budget.
const LARGE_BLOCK_KIB: c_long = 512;

fn has_small_budget(config: &Config) -> bool {
    config.budget().total_bytes() < SMALL_BUDGET_BYTES
}

/// Sets how long the allocator keeps freed memory.
pub fn suit_allocator_to_budget(config: &Config) {
    // By default, mimalloc waits for four times its delay.
    mimalloc::option_set(mi_option_arena_purge_mult, 1);
    if has_small_budget(config) && env::var_os(PURGE_DELAY).is_none() {
        mimalloc::option_set(mi_option_purge_delay, SHORT_DELAY_MS);
        mimalloc::option_set(mi_option_arena_purge_immediate_size, LARGE_BLOCK_KIB);
    }
}

/// The time between two rounds of [`give_back`].
pub(super) fn interval(config: &Config) -> Duration {
    if has_small_budget(config) {
        SHORT_INTERVAL
    } else {
        INTERVAL
    }
}

/// Runs until the node ends.
pub(super) async fn give_back(interval: Duration, mut ended: watch::Receiver<bool>) {
    while tokio::time::timeout(until_tick(interval), ended.wait_for(|end| *end))
        .await
        .is_err()
    {
        // With force, it would also return the memory whose delay still runs, and which a busy node is about to reuse.
        let force = false;
        mimalloc::collect(force);
    }
}
