//! The differences between an ordinary run and `scripts/test --long`.

use std::time::Duration;

use crate::START;

/// An ordinary run divides the rounds by this number, to fit the time of CI.
const SHORT_DIVISOR: u64 = 5;

/// Whether `RAFTMQ_LONG` is set.
#[must_use]
pub fn is_long() -> bool {
    std::env::var_os("RAFTMQ_LONG").is_some()
}

/// The number of rounds in a test that repeats a race: `long` in a long run, and fewer otherwise.
#[must_use]
pub fn rounds(long: u64) -> u64 {
    match is_long() {
        true => long,
        false => long.div_ceil(SHORT_DIVISOR),
    }
}

/// An upper bound on real time, for a test in a module `timed`. A long run has the machine to itself, and gets `limit`.
/// An ordinary run may share the machine, so its bound only guards against a hang.
#[must_use]
pub fn bound(limit: Duration) -> Duration {
    match is_long() {
        true => limit,
        false => limit.max(START),
    }
}
