//! The text of the part `absent`.

use super::super::markdown::{Column, grid, measured_on};
use super::super::numbers::{precise, rounded};
use super::super::report::{Part, Report};
use super::{BUDGET, COLD_DEVICES, COMMANDS, LARGE, ONE_TOPIC, SMALL, SUBSCRIBERS};

const ROWS: &[Column] = &[
    ("devices", "devices", rounded),
    ("stored per second", "stored_per_s", rounded),
    ("memory with all commands, MB", "stored_bytes", megabytes),
    ("data directory, MB", "disk_bytes", megabytes),
    ("start after a kill of all nodes, s", "start_s", precise),
    (
        "CONNACK with a cold cache, median, ms",
        "connack_ms",
        precise,
    ),
    ("the slowest of these, ms", "slowest_connack_ms", precise),
    ("drained per second", "drained_per_s", rounded),
    ("memory after the drain, MB", "drained_bytes", megabytes),
];

fn megabytes(bytes: f64) -> String {
    rounded(bytes / 1e6)
}

/// Empty if the part was not measured.
pub(in crate::suite) fn section(report: &Report) -> String {
    let brokers = report.brokers(Part::Absent);
    let Some(raftmq) = brokers.first() else {
        return String::new();
    };
    let median = |scenario, broker, name| report.median(Part::Absent, scenario, broker, name);
    let small = brokers.iter().map(|broker| (SMALL, *broker));
    let columns = std::iter::once((LARGE, *raftmq)).chain(small);
    let columns = Vec::from_iter(columns.filter(|it| median(it.0, it.1, "devices").is_some()));
    let rows = ROWS.iter().map(|&(heading, name, format)| {
        let cells = columns
            .iter()
            .map(|it| median(it.0, it.1, name).map_or("–".into(), format));
        std::iter::once(heading.to_owned()).chain(cells).collect()
    });
    let headings = Vec::from_iter(std::iter::once("").chain(columns.iter().map(|it| it.1)));
    let [bodies, deliveries, files] = ["body_bytes", "deliveries", "file_bytes"]
        .map(|name| median(ONE_TOPIC, *raftmq, name).unwrap_or(0.0));
    format!(
        "## An absent fleet\n\n    scripts/bench --only absent\n\n{}\n\n\
         Three nodes with `node.max_memory = \"{BUDGET}\"` keep {} commands of {} bytes for each offline device. Memory is that of the largest node.\n\
         Then all nodes are killed and started, and their files leave the page cache. {COLD_DEVICES} devices return one by one, and the others 100 at a\n\
         time. Half of the large fleet vanishes once during its drain. Each must get all its commands in order. The commands of the small fleet fit\n\
         into the memory of the queues, so RaftMQ has them only in its log.\n\n{}\n\
         {} absent subscribers of one topic, with {} MB of messages and so {} deliveries, take {} MB of files on each node.\n",
        measured_on(report),
        COMMANDS.count,
        COMMANDS.bytes,
        grid(&headings, rows),
        rounded(SUBSCRIBERS as f64),
        megabytes(bodies),
        rounded(deliveries),
        megabytes(files),
    )
}
