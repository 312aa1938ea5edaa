//! Returns freed memory to the operating system.
//!
//! mimalloc returns memory some time after it was freed, but looks at the clock only while the program allocates or
//! frees. So an idle node would keep the memory of its last burst. And during that delay, large messages can use up a
//! small budget.

use mimalloc::sys::{mi_option_arena_purge_mult, mi_option_purge_delay};
use raftmq_config::Loaded;
use raftmq_platform::clock::until_tick;
use std::{env, time::Duration};
use tokio::sync::watch;

/// Half of mimalloc's default delay.
const INTERVAL: Duration = Duration::from_millis(500);
/// Below this budget, freed memory is returned at once. That costs system calls.
const SMALL_BUDGET_BYTES: u64 = 1 << 30;
/// mimalloc reads its delay from this variable, in milliseconds. The default is a second.
const PURGE_DELAY: &str = "MIMALLOC_PURGE_DELAY";

/// Sets how long the allocator keeps freed memory: for its delay, or with a small budget not at all.
pub fn suit_allocator_to_budget(loaded: &Loaded) {
    // By default, mimalloc waits for four times its delay.
    mimalloc::option_set(mi_option_arena_purge_mult, 1);
    let is_small = loaded.config.budget().total_bytes() < SMALL_BUDGET_BYTES;
    if is_small && env::var_os(PURGE_DELAY).is_none() {
        mimalloc::option_set(mi_option_purge_delay, 0);
    }
}

/// Runs until the node ends.
pub(super) async fn give_back(mut ended: watch::Receiver<bool>) {
    while tokio::time::timeout(until_tick(INTERVAL), ended.wait_for(|end| *end))
        .await
        .is_err()
    {
        // With force, it would also return the memory whose delay still runs, and which a busy node is about to reuse.
        let force = false;
        mimalloc::collect(force);
    }
}
