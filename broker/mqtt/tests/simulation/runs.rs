//! Runs a test with many seeds, and reports the seed that failed.

use super::dice::Dice;
use std::mem::DropGuard;
use std::{
    env,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

/// Interval between the progress reports of a long run.
const REPORT_EVERY: Duration = Duration::from_secs(30);

/// Runs `one` with the seed in `RAFTMQ_SEED`, for `RAFTMQ_FUZZ_SECONDS`, or by default with `seeds` seeds.
pub fn run(what: &str, seeds: u64, mut one: impl FnMut(&mut Dice)) {
    let mut with = |seed| {
        let _told = DropGuard::new(seed, |seed| {
            if std::thread::panicking() {
                println!("{what} failed: RAFTMQ_SEED={seed}");
            }
        });
        one(&mut Dice::new(seed));
    };
    if let Some(seed) = number("RAFTMQ_SEED") {
        return with(seed);
    }
    let Some(seconds) = number("RAFTMQ_FUZZ_SECONDS") else {
        return (0..seeds).for_each(with);
    };
    let mut seed = fresh();
    let (begin, first) = (Instant::now(), seed);
    let mut reported = begin;
    while begin.elapsed() < Duration::from_secs(seconds) {
        with(seed);
        seed = seed.wrapping_add(1);
        if reported.elapsed() > REPORT_EVERY {
            reported = Instant::now();
            println!(
                "{what}: {} executions from seed {first}",
                seed.wrapping_sub(first)
            );
        }
    }
    println!(
        "{what}: {} executions from seed {first} in {seconds} s",
        seed.wrapping_sub(first)
    );
}

fn number(variable: &str) -> Option<u64> {
    let text = env::var(variable).ok()?;
    Some(
        text.parse()
            .unwrap_or_else(|_| panic!("{variable} is a number")),
    )
}

fn fresh() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    Dice::new(now.expect("after 1970").as_nanos() as u64).number()
}
