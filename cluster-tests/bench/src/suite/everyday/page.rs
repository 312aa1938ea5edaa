//! The figures of the everyday load as Markdown.

use super::arrivals::PAYLOAD_BYTES;
use super::devices::DEVICES;
use super::{BASELINE, Load, OWN};
use crate::suite::markdown::{Column, grid, measured_on};
use crate::suite::numbers::{exact, precise, rounded, with_factor};
use crate::suite::report::{Measurement, Part, Report};

const MESSAGES: &[Column] = &[
    ("CPU µs", "cpu_us", precise),
    ("thread switches", "switches", precise),
    ("PUBACK median, ms", "puback_p50_ms", precise),
    ("p99, ms", "puback_p99_ms", precise),
    ("process bytes", "process_bytes", rounded),
    ("disk bytes", "disk_bytes", rounded),
    ("disk writes", "disk_writes", precise),
    ("GB a day", "disk_gb_per_day", precise),
    ("writes a second", "disk_writes_per_s", rounded),
];
const QUIET: &[Column] = &[
    ("anonymous memory, MB", "anonymous_mb", precise),
    ("% of a core", "core_percent", precise),
    ("thread switches a second", "switches_per_s", rounded),
    ("process bytes a second", "process_bytes_per_s", rounded),
];

/// The figures that explain a cost, but do not help to choose a machine.
const DETAILS: [&str; 6] = [
    "switches",
    "switches_per_s",
    "process_bytes",
    "process_bytes_per_s",
    "disk_bytes",
    "disk_writes",
];

/// For the documentation: RaftMQ alone, without the details.
pub(in crate::suite) fn summary(report: &Report) -> String {
    let mut own = report.clone();
    own.measurements.retain(|row| row.broker == OWN);
    tables(&own, &DETAILS)
}

/// The tables of the part `everyday`; empty if it was not measured.
pub(in crate::suite) fn section(report: &Report) -> String {
    tables(report, &[])
}

fn tables(report: &Report, omitted: &[&str]) -> String {
    let Some(first) = report.of(Part::Everyday).next() else {
        return String::new();
    };
    let mut text = format!(
        "{}\n{DEVICES} devices publish messages of {PAYLOAD_BYTES} bytes, for {} s at each rate. Costs are for each message, unless a column names a time.\n\
         Figures of the CPU are those of all nodes together, and figures of the disk those of one node.\n",
        measured_on(report),
        first.median("length_s").unwrap_or_default(),
    );
    if report.brokers(Part::Everyday).contains(&BASELINE) {
        text += "The factors compare with the baseline.\n";
    }
    text + &Load::ALL.map(|load| table(report, load, omitted)).concat()
}

fn table(report: &Report, load: Load, omitted: &[&str]) -> String {
    let (title, columns) = match load {
        Load::Subscriber => ("To a persistent subscriber", MESSAGES),
        Load::Stream => ("Into a stream", MESSAGES),
        Load::Connector => ("Through a connector", MESSAGES),
        Load::Quiet => ("Each node of a quiet cluster", QUIET),
    };
    let mut columns = columns.to_vec();
    columns.retain(|(_, name, _)| !omitted.contains(name));
    let place = |row: &Measurement| {
        ["nodes", "rate_per_s"].map(|name| row.median(name).unwrap_or_default() as u64)
    };
    let mut rows: Vec<_> = report.of(Part::Everyday).collect();
    rows.retain(|row| row.scenario.starts_with(load.name()));
    rows.sort_by_key(|row| place(row));
    if rows.is_empty() {
        return String::new();
    }
    let mut headings = vec!["nodes", "messages a second", "broker"];
    headings.extend(columns.iter().map(|column| column.0));
    let cells = |row: &Measurement| {
        let mut cells = place(row).map(exact).to_vec();
        cells.push(row.broker.clone());
        cells.extend(columns.iter().map(|&(_, name, format)| {
            let baseline = report.median(Part::Everyday, &row.scenario, BASELINE, name);
            let baseline = baseline.filter(|&value| row.broker == OWN && value > 0.0);
            row.median(name)
                .map_or("–".into(), |value| with_factor(value, baseline, format))
        }));
        cells
    };
    format!(
        "\n### {title}\n\n{}",
        grid(&headings, rows.into_iter().map(cells))
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::suite::report::tests::example;

    #[test]
    fn raftmq_is_compared_with_the_baseline_of_its_scenario() {
        let mut report = example();
        assert_eq!(section(&report), "");
        for (broker, cpu_us) in [(OWN, 100.0), (BASELINE, 400.0)] {
            let figures = [("nodes", 3.0), ("rate_per_s", 5e3), ("cpu_us", cpu_us)];
            report.add(
                (Part::Everyday, &Load::Stream.scenario(3, 5_000), broker),
                figures,
            );
        }
        let text = section(&report);
        assert!(
            text.contains("| 3 | 5,000 | RaftMQ | 100 (0.25 ×) | – |"),
            "{text}"
        );
        assert!(
            text.contains("| 3 | 5,000 | baseline | 400 | – |"),
            "{text}"
        );
        assert_eq!(text.matches("###").count(), 1, "{text}");
        let text = summary(&report);
        assert!(
            text.ends_with("| RaftMQ | 100 | – | – | – | – |\n"),
            "{text}"
        );
    }
}
