//! Everyday uses, each of which must work at least as well as with any release.
//!
//! The table is in `everyday/uses`, and `everyday/README.md` explains its rows. The tests here check today's program
//! against the outcomes that the rows state. The module `long` also compares it with the released programs.

mod checks;
mod consumer;
mod long;
mod messages;
mod outcome;
mod publisher;
mod releases;
mod repeaters;
mod run;
mod scripted;
mod site;
mod table;
mod targets;

use self::releases::{Program, Release};
use self::run::{Machine, run_all};
use self::table::Row;

#[test]
fn all_uses_work() {
    assert_outcomes(&Program::today(), &short_rows(), Machine::Busy);
}

/// An operator lowers `cluster.max_protocol_version` to keep a rollback possible.
#[test]
fn the_uses_of_0dd0e25c_work_with_its_protocol() {
    let release = Release::of("0dd0e25c");
    let mut rows = short_rows();
    rows.retain(|row| row.since <= release && !row.fails_on.contains(&release));
    assert_outcomes(
        &Program::today_with_protocol_of(release),
        &rows,
        Machine::Busy,
    );
}

fn short_rows() -> Vec<Row> {
    let mut rows = table::rows();
    rows.retain(|row| !row.is_long);
    rows
}

fn assert_outcomes(program: &Program, rows: &[Row], machine: Machine) {
    let outcomes = run_all(program, rows, machine);
    let mut faults = Vec::new();
    for (row, outcome) in rows.iter().zip(outcomes) {
        faults.extend(outcome.err().map(|fault| format!("{}: {fault}", row.name)));
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}
