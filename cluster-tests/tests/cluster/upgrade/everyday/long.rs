//! Compares today's program with the last release, on a quiet machine.

use super::outcome::{Outcome, regressions};
use super::run::{Machine, run_all};
use super::table;
use crate::upgrade::program::Program;

#[test]
#[ignore = "long: scripts/test --long runs it"]
fn no_use_is_worse_than_with_the_last_release() {
    let rows = table::rows();
    let outcomes = run_all(Program::Released, &rows, Machine::Quiet);
    let mut working = Vec::new();
    let mut baselines = Vec::new();
    for (row, outcome) in rows.into_iter().zip(outcomes) {
        if let Ok(Outcome::Passed(measures)) = outcome {
            working.push(row);
            baselines.push(measures);
        }
    }
    assert!(!working.is_empty(), "no row works with the release");
    let outcomes = run_all(Program::Present, &working, Machine::Quiet);
    let mut faults = Vec::new();
    for ((row, baseline), outcome) in working.iter().zip(&baselines).zip(outcomes) {
        let found = match outcome {
            Ok(Outcome::Passed(measures)) => regressions(baseline, &measures),
            Ok(Outcome::LeftOut) => Vec::new(),
            Err(fault) => vec![fault],
        };
        faults.extend(found.iter().map(|fault| format!("{}: {fault}", row.name)));
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

/// The comparison leaves out the rows that the release fails, and the ordinary run those that need a quiet machine.
#[test]
#[ignore = "long: scripts/test --long runs it"]
fn all_uses_work_in_time() {
    super::assert_outcomes(&table::rows(), Machine::Quiet);
}
