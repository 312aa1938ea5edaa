//! The length of tests that repeat a race.

/// An ordinary run divides the rounds by this number, to fit the time of CI.
const SHORT_DIVISOR: u64 = 5;

/// The number of rounds to play: `long` if `RAFTMQ_LONG` is set, and fewer otherwise.
#[must_use]
pub fn rounds(long: u64) -> u64 {
    match std::env::var_os("RAFTMQ_LONG") {
        Some(_) => long,
        None => long.div_ceil(SHORT_DIVISOR),
    }
}
