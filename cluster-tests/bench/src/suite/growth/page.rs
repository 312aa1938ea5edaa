//! The curves as Markdown.

use super::SUBSCRIPTIONS_PER_CLIENT;
use super::curves::{CONNECTIONS, CPU, CURVES, Curve, MEMORY, NODES, RAFTMQ, SUBSCRIPTIONS};
use crate::suite::broker::WIRE_LIMIT;
use crate::suite::markdown::{CLIENT_COLUMNS, compared, grid, measured_on};
use crate::suite::numbers::{precise, rounded};
use crate::suite::pages::GROWTH_PLOT;
use crate::suite::report::{Part, Report};

/// All sections of the part `growth`; empty if it was not measured.
pub(in crate::suite) fn sections(report: &Report) -> String {
    let curves: String = CURVES.iter().map(|curve| section(report, curve)).collect();
    if curves.is_empty() {
        return curves;
    }
    format!(
        "## Measured curves\n\n    scripts/bench --only growth\n\n\
         Messages have QoS 0 and, except in the curve of the payload, 64 bytes. The factors compare with `wirelimit`. The brokers keep running\n\
         between the rounds.\n\n\
         ![CPU time for each delivery against connections, subscriptions, fan-out, payload and nodes]({GROWTH_PLOT})\n\
         {curves}{}{}",
        clients(report),
        super::readers::section(report)
    )
}

/// For the documentation: the plot, and the memory at the largest sizes.
pub(in crate::suite) fn summary(report: &Report) -> String {
    let rows = [&CONNECTIONS, &SUBSCRIPTIONS]
        .into_iter()
        .filter_map(|curve| {
            let (size, bytes) = *curve.points(report, RAFTMQ, MEMORY).last()?;
            let label = format!("{} {}", rounded(size as f64), curve.unit);
            Some(vec![label, rounded(bytes / 1e6)])
        });
    format!(
        "{}\n\n![CPU time for each delivery as the load grows]({GROWTH_PLOT})\n\n{}",
        measured_on(report),
        grid(&["one node with", "resident memory, MB"], rows)
    )
}

fn section(report: &Report, curve: &Curve) -> String {
    let points = curve.points(report, RAFTMQ, CPU);
    if points.is_empty() {
        return String::new();
    }
    let has_memory = [&CONNECTIONS, &SUBSCRIPTIONS].contains(&curve);
    let mut headings = vec![curve.unit, "wirelimit, CPU µs", "RaftMQ, CPU µs"];
    headings.extend(has_memory.then_some("RaftMQ, memory MB"));
    let row = |&(size, _): &(usize, f64)| {
        let scenario = curve.scenario(size);
        let cpu = |broker| compared(report, (Part::Growth, &scenario, broker), CPU, precise);
        let mut cells = vec![rounded(size as f64), cpu(WIRE_LIMIT), cpu(RAFTMQ)];
        let memory = curve.at(report, size, MEMORY).filter(|_| has_memory);
        cells.extend(memory.map(|bytes| rounded(bytes / 1e6)));
        cells
    };
    let table = grid(&headings, points.iter().map(row));
    format!("\n### {}\n\n{}\n\n{table}", curve.title, curve.text)
}

/// The cost of connections and subscriptions against the nodes. The part `clients` has the absolute figures.
fn clients(report: &Report) -> String {
    let mut headings = vec![NODES.unit];
    headings.extend(CLIENT_COLUMNS.map(|(heading, ..)| heading));
    let row = |&(nodes, _): &(usize, f64)| {
        let cell = |(_, name, _)| {
            let pair = NODES.at(report, nodes, name).zip(NODES.at(report, 1, name));
            pair.map_or_else(String::new, |(own, one)| {
                format!("{} ×", precise(own / one))
            })
        };
        let cells = CLIENT_COLUMNS.map(cell);
        [nodes.to_string()].into_iter().chain(cells).collect()
    };
    let points = NODES.points(report, RAFTMQ, CPU);
    let clusters = points.iter().filter(|(nodes, _)| *nodes > 1);
    format!(
        "\nClients with {SUBSCRIPTIONS_PER_CLIENT} subscriptions each connect to all nodes, in one round. CPU time and memory are those of all nodes.\n\
         The factors compare with one node:\n\n{}",
        grid(&headings, clusters.map(row))
    )
}

#[cfg(test)]
mod tests {
    use super::super::tests::grown;
    use super::*;
    use crate::suite::report::tests::example;

    #[test]
    fn the_page_has_the_measured_curves() {
        let text = sections(&grown());
        for part in [
            "| 100 | 4.00 | 8.00 (2.00 ×) | 50 |\n| 10,100 | 6.00 | 12.0 (2.00 ×) | 80 |\n",
            "| 10,000 | 50.0 | 100 (2.00 ×) |\n",
            "| 3 | 1.00 × | 3.00 × | 1.33 × | 1.00 × | 3.00 × | 1.89 × |\n",
        ] {
            assert!(text.contains(part), "{part}: {text}");
        }
        assert!(!text.contains("### Fan-out"), "{text}");
        assert_eq!(sections(&example()), "");
    }
}
