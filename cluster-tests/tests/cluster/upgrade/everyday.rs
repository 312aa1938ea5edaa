//! Everyday uses, each of which must work at least as well as with the last release.
//!
//! The table is in `everyday/uses`, and `everyday/README.md` explains its rows. The tests here check today's program
//! against the outcomes that the rows state. The module `long` also compares it with the released program.

mod checks;
mod consumer;
mod long;
mod messages;
mod outcome;
mod publisher;
mod repeaters;
mod run;
mod scripted;
mod site;
mod table;
mod targets;

use self::run::{Machine, run_all};
use self::table::Row;
use super::program::Program;

#[test]
fn all_uses_work() {
    let mut rows = table::rows();
    rows.retain(|row| !row.is_long);
    assert_outcomes(&rows, Machine::Busy);
}

fn assert_outcomes(rows: &[Row], machine: Machine) {
    let outcomes = run_all(Program::Present, rows, machine);
    let mut faults = Vec::new();
    for (row, outcome) in rows.iter().zip(outcomes) {
        faults.extend(outcome.err().map(|fault| format!("{}: {fault}", row.name)));
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}
