//! Returns freed memory to the operating system.
//!
//! mimalloc returns memory a second after it was freed, but checks the time only when a whole page becomes free. So an
//! idle node would keep the memory of its last burst. And in that second, large messages can use up a small budget.

use raftmq_config::Loaded;
use raftmq_platform::clock::until_tick;
use std::{env, os::unix::process::CommandExt, process::Command, time::Duration};
use tokio::sync::watch;

const INTERVAL: Duration = Duration::from_millis(500);
/// A block of this size has a page of its own. Untouched, it needs no resident memory.
const BLOCK_BYTES: usize = 1 << 20;
/// Below this budget, freed memory is returned at once. That costs system calls.
const SMALL_BUDGET_BYTES: u64 = 1 << 30;
const PURGE_DELAY: &str = "MIMALLOC_PURGE_DELAY";

/// With a small budget, replaces this process by one whose allocator keeps no freed memory. mimalloc reads its options
/// only at the start, and has no safe function to set them. Call this before any thread is started.
pub fn suit_allocator_to_budget(loaded: &Loaded) {
    // A pipe cannot be read twice.
    let is_repeatable = loaded.file.as_ref().is_none_or(|file| file.is_file());
    if loaded.config.budget().total_bytes() < SMALL_BUDGET_BYTES
        && env::var_os(PURGE_DELAY).is_none()
        && is_repeatable
        && let Ok(program) = env::current_exe()
    {
        let mut arguments = env::args_os();
        let name = arguments.next().unwrap_or_default();
        let mut command = Command::new(program);
        let error = command
            .arg0(name)
            .args(arguments)
            .env(PURGE_DELAY, "0")
            .exec();
        eprintln!("raftmq: cannot start again with {PURGE_DELAY}=0, which saves memory: {error}");
    }
}

/// Runs until the node ends.
pub(super) async fn give_back(mut ended: watch::Receiver<bool>) {
    while tokio::time::timeout(until_tick(INTERVAL), ended.wait_for(|end| *end))
        .await
        .is_err()
    {
        drop(std::hint::black_box(Vec::<u8>::with_capacity(BLOCK_BYTES)));
    }
}
