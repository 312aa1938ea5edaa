//! Calculates the machine of a node for each measured size of a fleet.

use std::fmt::Write;

use super::page::tables;
use super::{DEVICES, OWN};
use crate::suite::numbers::{exact, precise};
use crate::suite::report::{Part, Report};

/// A node warns when a part of its budget is this full.
const WARNING_LEVEL: f64 = 0.8;
/// The limit of the connections with all that they can borrow, as a part of the budget.
const CONNECTIONS_SHARE_MAX: f64 = 0.675;
/// The shares of the table and the queues. They lend in proportion, while both stay below this level.
const LENDERS_SHARE: f64 = 0.45;
const LENDER_FILL_LEVEL: f64 = 0.7;
/// The assumed time between two visits of a device.
const VISIT_INTERVAL_S: f64 = 600.0;
/// The part of its cores that a node should keep busy at most.
const LOAD_MAX: f64 = 0.5;
/// The measurements had two cores, and a node with one was not tried.
const CORES_MIN: f64 = 2.0;
/// The smallest machine that is recommended.
const MEMORY_GB_MIN: f64 = 1.0;

const LABELS: [&str; 9] = [
    "measured: memory of a node, all devices offline, GB",
    "measured: restart of all nodes, s",
    "memory of a node with half of the devices connected, GB",
    "`node.max_memory` with the default shares, GB",
    "all devices connect again: CPU time of a node, s",
    "busy cores of a node",
    "**cores of a machine**",
    "**memory of a machine**, devices mostly offline, GB",
    "**memory of a machine**, devices always connected, GB",
];

/// It is empty unless the report has all figures that the calculation needs.
pub(super) fn section(report: &Report) -> String {
    let columns = tables(report)
        .into_iter()
        .filter_map(|title| column(report, title));
    let (sizes, columns): (Vec<_>, Vec<_>) = columns.unzip();
    if columns.is_empty() {
        return String::new();
    }
    let mut text = format!(
        "## Machines for a fleet\n\n\
         The table is for each of three nodes. Its first two rows are measured, and the others are calculated from the \
         same run.\n\n| devices | {} |\n| --- |{}\n",
        sizes.join(" | "),
        " --- |".repeat(sizes.len())
    );
    for (row, label) in LABELS.iter().enumerate() {
        let cell = |column: &[f64; 9]| match label.starts_with("**") {
            true => exact(column[row].ceil() as u64),
            false => precise(column[row]),
        };
        let cells: Vec<_> = columns.iter().map(cell).collect();
        let _ = writeln!(text, "| {label} | {} |", cells.join(" | "));
    }
    text + "\nThe calculation assumes:\n\n\
        - A device has a persistent session with two subscriptions, and uses TLS with a P-256 certificate. Password \
        checks and\n  queued messages come on top.\n\
        - One node may fail, so each of the others must be able to hold half of the connections.\n\
        - Each device connects every 10 minutes for one queued message, and the cores are at most half busy.\n\
        - The parts of the [memory budget](memory.md) stay below the 80 % at which a node warns. The budget is the \
        memory of the\n  machine by default. A larger `mqtt.max_table_bytes` lets a smaller machine hold the \
        sessions.\n\n"
}

/// The number of devices, and a value for each label.
fn column(report: &Report, title: &str) -> Option<(String, [f64; 9])> {
    let own = |name: &str| report.median(Part::Fleet, title, OWN, name);
    // The measurement with the most clients.
    let cost = |name: &str| {
        let mut titles = tables(report).into_iter().rev();
        titles.find_map(|title| report.median(Part::Fleet, title, OWN, name))
    };
    let devices = own(DEVICES)?;
    let offline_gb = own("started_mb")?.max(own("built_mb").unwrap_or(0.0)) / 1e3;
    let connections_gb = |bytes: f64| devices / 2.0 * bytes / 1e9;
    let online_gb = offline_gb + connections_gb(cost("tls_bytes")? + cost("socket_bytes")?);
    let table_budget_gb = own("table_budget_mb")? / 1e3 / WARNING_LEVEL;
    let unlendable_gb = own("table_budget_mb")? / 1e3 * LENDERS_SHARE / LENDER_FILL_LEVEL;
    let needed_gb = connections_gb(cost("tls_counted_bytes")?) / WARNING_LEVEL + unlendable_gb;
    let budget_gb = table_budget_gb.max(needed_gb / CONNECTIONS_SHARE_MAX);
    let of_node_s = |us: f64| devices * us / 1e6 / 3.0;
    let connect_s = of_node_s(cost("return_3_us")? + cost("tls_us")? - cost("tcp_us")?);
    let visits_s = connect_s + of_node_s(cost("queue_3_us")?);
    let cores = own("rest_percent")? / 100.0 + visits_s / VISIT_INTERVAL_S;
    let values = [
        offline_gb,
        own("restart_all_s")?,
        online_gb,
        budget_gb,
        connect_s,
        cores,
        (cores / LOAD_MAX).max(CORES_MIN),
        table_budget_gb.max(offline_gb).max(MEMORY_GB_MIN),
        budget_gb.max(online_gb).max(MEMORY_GB_MIN),
    ];
    Some((exact(devices as u64), values))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::suite::report::tests::example;

    #[test]
    fn a_machine_holds_the_table_and_half_of_the_connections() {
        let mut report = example();
        let fleet = [
            (DEVICES, 1e6),
            ("started_mb", 500.0),
            ("table_budget_mb", 4_000.0),
            ("rest_percent", 10.0),
            ("restart_all_s", 9.0),
        ];
        report.set((Part::Fleet, "Large", OWN), fleet);
        assert_eq!(section(&report), "");
        let costs = [
            ("tls_bytes", 5_000.0),
            ("socket_bytes", 3_000.0),
            ("tls_counted_bytes", 9_000.0),
            ("tls_us", 700.0),
            ("tcp_us", 100.0),
            ("return_3_us", 300.0),
            ("queue_3_us", 90.0),
        ];
        report.set((Part::Fleet, "Costs", OWN), costs);
        let text = section(&report);
        for row in [
            "| devices | 1,000,000 |",
            "half of the devices connected, GB | 4.50 |",
            "CPU time of a node, s | 300 |",
            "busy cores of a node | 0.65 |",
            "mostly offline, GB | 5 |",
            "always connected, GB | 13 |",
        ] {
            assert!(text.contains(row), "{row}: {text}");
        }
    }
}
