//! Returns freed memory to the operating system.
//!
//! mimalloc returns memory a second after it was freed, but checks the time only when a whole page becomes free. So an
//! idle node would keep the memory of its last burst.

use std::time::Duration;
use tokio::sync::watch;

const INTERVAL: Duration = Duration::from_millis(500);
/// A block of this size has a page of its own. Untouched, it needs no resident memory.
const BLOCK_BYTES: usize = 1 << 20;

/// Runs until the node ends.
pub(super) async fn give_back(mut ended: watch::Receiver<bool>) {
    while tokio::time::timeout(INTERVAL, ended.wait_for(|end| *end))
        .await
        .is_err()
    {
        drop(std::hint::black_box(Vec::<u8>::with_capacity(BLOCK_BYTES)));
    }
}
