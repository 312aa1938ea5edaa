//! The curves and the calculation as Markdown.

use std::fmt::Write;

use super::SUBSCRIPTIONS_PER_CLIENT;
use super::curves::{CONNECTIONS, CPU, CURVES, Curve, MEMORY, NODES, RAFTMQ, SUBSCRIPTIONS};
use super::estimate::{Costs, Estimate, MESSAGE_INTERVAL_S, PING_INTERVAL_S};
use crate::suite::broker::WIRE_LIMIT;
use crate::suite::markdown::{CLIENT_COLUMNS, compared};
use crate::suite::numbers::{precise, rounded};
use crate::suite::pages::GROWTH_PLOT;
use crate::suite::report::{Part, Report};

/// The calculated installations: clients, and nodes.
const INSTALLATIONS: [(f64, usize); 3] = [(1e6, 1), (1e6, 3), (10e6, 5)];

/// A row of the calculation: its heading, and its cell for an installation.
type Row = (&'static str, fn(&Estimate) -> String);

const ROWS: [Row; 10] = [
    ("connections, and so file descriptors, of a node", |it| {
        rounded(it.connections)
    }),
    ("memory of a node for its own clients, GB", |it| {
        gigabytes(it.own_bytes)
    }),
    ("for the other nodes' clients in its table, GB", |it| {
        gigabytes(it.table_bytes)
    }),
    ("for its sockets, in the kernel, GB", |it| {
        gigabytes(it.socket_bytes)
    }),
    ("**memory of a node in all, GB**", |it| {
        gigabytes(it.own_bytes + it.table_bytes + it.socket_bytes)
    }),
    (
        "more for each further subscription of all clients, GB",
        |it| gigabytes(it.subscription_bytes),
    ),
    ("**busy cores of a node**", |it| precise(it.cores)),
    ("all clients reconnect: processor time of a node, s", |it| {
        rounded(it.storm_cpu_s)
    }),
    ("all clients reconnect: duration, s", |it| {
        rounded(it.storm_s)
    }),
    ("the clients of a lost node reconnect: duration, s", |it| {
        it.failover_s.map(rounded).unwrap_or_default()
    }),
];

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
         ![Processor time for each delivery against connections, subscriptions, fan-out, payload and nodes]({GROWTH_PLOT})\n\
         {curves}{}{}",
        clients(report),
        calculation(report).unwrap_or_default()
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
    let table = table(&headings, points.iter().map(row));
    format!("\n### {}\n\n{}\n\n{table}", curve.title, curve.text)
}

/// The cost of connections and subscriptions against the nodes.
fn clients(report: &Report) -> String {
    let mut headings = vec![NODES.unit];
    headings.extend(CLIENT_COLUMNS.map(|(heading, ..)| heading));
    let row = |&(nodes, _): &(usize, f64)| {
        let cell = |(_, name, format)| {
            NODES
                .at(report, nodes, name)
                .map_or_else(String::new, format)
        };
        let cells = CLIENT_COLUMNS.map(cell);
        [nodes.to_string()].into_iter().chain(cells).collect()
    };
    format!(
        "\nClients with {SUBSCRIPTIONS_PER_CLIENT} subscriptions each connect to all nodes, in one round. Processor time and memory are those of all nodes:\n\n{}",
        table(&headings, NODES.points(report, RAFTMQ, CPU).iter().map(row))
    )
}

fn calculation(report: &Report) -> Option<String> {
    let costs = Costs::of(report)?;
    let estimate = |(clients, nodes)| {
        let plural = if nodes == 1 { "" } else { "s" };
        let heading = format!("{} on {nodes} node{plural}", rounded(clients));
        Some((heading, costs.estimate(report, clients, nodes)?))
    };
    let columns: Vec<_> = INSTALLATIONS.into_iter().filter_map(estimate).collect();
    let mut headings = vec!["calculated"];
    headings.extend(columns.iter().map(|(heading, _)| heading.as_str()));
    let row = |(heading, cell): Row| {
        let cells = columns.iter().map(|(_, estimate)| cell(estimate));
        [heading.to_owned()].into_iter().chain(cells).collect()
    };
    let &(largest, _) = CONNECTIONS.points(report, RAFTMQ, CPU).last()?;
    Some(format!(
        "\n## Calculated: 1,000,000 and 10,000,000 connections\n\n\
         **These figures are calculated, not measured.** The largest measurement had {} connections.\n\n{}\n\
         The calculation takes these costs from the curves:\n\n{}\n\
         It assumes:\n\n\
         - Every cost stays the same for each client, however many there are. The clients are spread evenly over the nodes.\n\
         - A client uses TCP without TLS, has no persistent session, and has {SUBSCRIPTIONS_PER_CLIENT} subscriptions. Filters with more levels of their own than those\n  \
           of the curves need more memory.\n\
         - A client gets a QoS 0 message of 64 bytes every {MESSAGE_INTERVAL_S} s, from a few busy publishers. In a cluster, each message also costs\n  \
           the difference between that cluster and one node in the curve of the nodes.\n\
         - A client sends PINGREQ every {PING_INTERVAL_S} s, which costs as much as a delivery.\n\
         - Clients reconnect and subscribe at the measured rates of the cluster, and none has to try twice. In that measurement, all nodes and\n  \
           the load generator shared {} cores.\n",
        rounded(largest as f64),
        table(&headings, ROWS.into_iter().map(row)),
        inputs(&costs),
        report.machine.cores,
    ))
}

fn inputs(costs: &Costs) -> String {
    let bytes = |bytes| format!("{} bytes", rounded(bytes));
    let rows = [
        (
            "a connection with one subscription, on its node",
            bytes(costs.connection_bytes),
            "growth of the memory with the connections",
        ),
        (
            "the same, in the table of each other node",
            bytes(costs.table_connection_bytes),
            "the same load on one of three nodes, memory of another",
        ),
        (
            "a further subscription, on its node",
            bytes(costs.subscription_bytes),
            "growth of the memory with the other subscriptions",
        ),
        (
            "the same, in the table of each other node",
            bytes(costs.table_subscription_bytes),
            "the same load on one of three nodes, memory of another",
        ),
        (
            "a socket with empty buffers",
            bytes(costs.socket_bytes),
            "growth of `Slab` in `/proc/meminfo` with the connections",
        ),
        (
            "a delivery",
            format!("{} µs", precise(costs.delivery_us)),
            "last point of the connections",
        ),
    ];
    let rows = rows.map(|(name, cost, source)| vec![name.to_owned(), cost, source.to_owned()]);
    table(&["measured", "cost", "source"], rows.into_iter())
}

fn gigabytes(bytes: f64) -> String {
    precise(bytes / 1e9)
}

fn table(headings: &[&str], rows: impl Iterator<Item = Vec<String>>) -> String {
    let mut table = format!(
        "| {} |\n|{}\n",
        headings.join(" | "),
        " --- |".repeat(headings.len())
    );
    for row in rows {
        let _ = writeln!(table, "| {} |", row.join(" | "));
    }
    table
}

#[cfg(test)]
mod tests {
    use super::super::tests::grown;
    use super::*;
    use crate::suite::report::tests::example;

    #[test]
    fn the_page_has_the_measured_curves_and_the_calculation() {
        let text = sections(&grown());
        for part in [
            "| 100 | 4.00 | 8.00 (2.00 ×) | 50 |\n| 10,100 | 6.00 | 12.0 (2.00 ×) | 80 |\n",
            "| 10,000 | 50.0 | 100 (2.00 ×) |\n",
            "| 3 | 10,000 | 180 | 3,200 | 80,000 | 30.0 | 1,700 |\n",
            "The largest measurement had 10,100 connections.",
            "| 1,000,000 on 1 node | 1,000,000 on 3 nodes | 10,000,000 on 5 nodes |\n",
            "| **memory of a node in all, GB** | 10.0 | 4.67 | 36.0 |\n",
        ] {
            assert!(text.contains(part), "{part}: {text}");
        }
        assert!(!text.contains("### Fan-out"), "{text}");
        assert_eq!(sections(&example()), "");
    }
}
