//! The figures of fleets for the documentation, with all numbers of offline sessions in one table.

use super::page::{ROWS, cell, introduction, table, tables};
use super::{DEVICES, OWN};
use crate::suite::markdown::grid;
use crate::suite::numbers::exact;
use crate::suite::report::{Part, Report};

/// Figures that another table of the page gives or implies, and those that only describe the run.
const OMITTED: &[&str] = &[
    "tcp_us",
    "tls_counted_bytes",
    "storm_factor",
    "build_s",
    "built_mb",
    "started_mb",
    "device_bytes",
    "broadcast_mb",
    "rest_percent",
    "restart_all_s",
];

/// The machines for a fleet, the costs of devices, and the table of offline sessions.
pub(in crate::suite) fn summary(report: &Report) -> String {
    let mut text = introduction(report);
    let mut offline = Vec::new();
    for title in tables(report) {
        match has_offline_sessions(report, title) {
            true => offline.push(title),
            false => text += &table(report, title, OMITTED),
        }
    }
    if !offline.is_empty() {
        text += "\n### Three nodes with offline sessions\n\n";
        text += &side_by_side(report, &offline);
    }
    text
}

/// The rows of offline sessions are the last of [`ROWS`].
fn has_offline_sessions(report: &Report, title: &str) -> bool {
    let mut rows = ROWS.iter().skip_while(|(name, _)| *name != "build_s");
    rows.any(|(name, _)| report.median(Part::Fleet, title, OWN, name).is_some())
}

/// One column for each of these tables.
fn side_by_side(report: &Report, titles: &[&str]) -> String {
    let size = |title: &&str| {
        let devices = report.median(Part::Fleet, title, OWN, DEVICES);
        exact(devices.unwrap_or_default() as u64)
    };
    let sizes: Vec<_> = titles.iter().map(size).collect();
    let mut headings = vec!["sessions"];
    headings.extend(sizes.iter().map(String::as_str));
    let rows = ROWS.iter().filter_map(|&(name, label)| {
        let cells = titles.iter().map(|title| cell(report, title, OWN, name));
        if OMITTED.contains(&name) || cells.clone().all(|cell| cell.is_none()) {
            return None;
        }
        let mut row = vec![label.to_owned()];
        row.extend(cells.map(|cell| cell.unwrap_or_else(|| "–".into())));
        Some(row)
    });
    grid(&headings, rows)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::suite::report::tests::example;

    #[test]
    fn all_sizes_share_one_table_without_the_figures_of_other_tables() {
        let mut report = example();
        let large = [(DEVICES, 9_000.0), ("disk_mb", 9.0), ("copy_s", 2.0)];
        let small = [(DEVICES, 100.0), ("disk_mb", 1.0), ("rest_percent", 1.0)];
        let costs = [(DEVICES, 50.0), ("tcp_us", 100.0), ("tls_us", 400.0)];
        report.set((Part::Fleet, "Large", OWN), large);
        report.set((Part::Fleet, "Small", OWN), small);
        report.set((Part::Fleet, "Costs", OWN), costs);
        let expected = "\
            | --- | --- |\n\
            | connect with a full handshake: CPU µs | 400 |\n\n\
            ### Three nodes with offline sessions\n\n\
            | sessions | 100 | 9,000 |\n\
            | --- | --- | --- |\n\
            | disk of a node, MB | 1.00 | 9.00 |\n\
            | copy, s | – | 2.00 |\n";
        let text = summary(&report);
        assert!(text.ends_with(expected), "{text}");
    }
}
