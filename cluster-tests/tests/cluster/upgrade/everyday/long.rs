//! Compares today's program with each release, on a quiet machine.

use super::outcome::{Outcome, regressions};
use super::releases::{Program, Release};
use super::run::{Machine, run_all};
use super::table::{self, Row};

/// A release's fault can be a race. So a row that has passed with the release gets this many further runs to show it.
const FURTHER_RUNS: usize = 5;

#[test]
#[ignore = "long: scripts/test --long runs it"]
fn no_use_is_worse_than_with_34d1315() {
    compare_with(Release::of("34d1315"));
}

#[test]
#[ignore = "long: scripts/test --long runs it"]
fn no_use_is_worse_than_with_127ce49f() {
    compare_with(Release::of("127ce49f"));
}

#[test]
#[ignore = "long: scripts/test --long runs it"]
fn no_use_is_worse_than_with_0dd0e25c() {
    compare_with(Release::of("0dd0e25c"));
}

#[test]
#[ignore = "long: scripts/test --long runs it"]
fn no_use_is_worse_than_with_af6ea831() {
    compare_with(Release::of("af6ea831"));
}

#[test]
#[ignore = "long: scripts/test --long runs it"]
fn no_use_is_worse_than_with_48640ff9() {
    compare_with(Release::of("48640ff9"));
}

#[test]
#[ignore = "long: scripts/test --long runs it"]
fn no_use_is_worse_than_with_1ad730dd() {
    compare_with(Release::of("1ad730dd"));
}

/// The comparisons leave out the rows that a release fails, and the ordinary run those that need a quiet machine.
#[test]
#[ignore = "long: scripts/test --long runs it"]
fn all_uses_work_in_time() {
    super::assert_outcomes(&Program::today(), &table::rows(), Machine::Quiet);
}

fn compare_with(release: Release) {
    let mut rows = table::rows();
    rows.retain(|row| row.since <= release);
    let released = Program::released(release);
    let outcomes = run_all(&released, &rows, Machine::Quiet);
    let mut faults = Vec::new();
    let mut working = Vec::new();
    let mut baselines = Vec::new();
    for (row, outcome) in rows.into_iter().zip(outcomes) {
        let Ok(Outcome::Passed(measures)) = outcome else {
            continue;
        };
        if row.fails_on.contains(&release) && !fails_in_further_runs(&released, &row) {
            faults.push(format!("{}: does not show the release's fault", row.name));
        }
        working.push(row);
        baselines.push(measures);
    }
    assert!(!working.is_empty(), "no row works with {release:?}");
    for program in [Program::today(), Program::today_with_protocol_of(release)] {
        let outcomes = run_all(&program, &working, Machine::Quiet);
        for ((row, baseline), outcome) in working.iter().zip(&baselines).zip(outcomes) {
            let found = match outcome {
                Ok(Outcome::Passed(measures)) => regressions(baseline, &measures),
                Ok(Outcome::LeftOut) => Vec::new(),
                Err(fault) => vec![fault],
            };
            let name = format!("{}, {}", row.name, program.name);
            faults.extend(found.iter().map(|fault| format!("{name}: {fault}")));
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

fn fails_in_further_runs(program: &Program, row: &Row) -> bool {
    let run = |_| run_all(program, std::slice::from_ref(row), Machine::Quiet);
    let mut outcomes = (0..FURTHER_RUNS).flat_map(run);
    outcomes.any(|outcome| outcome.is_err())
}
