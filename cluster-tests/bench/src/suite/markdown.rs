//! The results as Markdown tables.

use std::fmt::Write;

use super::broker::WIRE_LIMIT;
use super::failover::{AT_REST, LEADER_KILLED};
use super::latency::{ACROSS_NODES, FULL_RATE, ONE_NODE};
use super::numbers::{Format, precise, rounded, with_factor};
use super::pages::PLOT;
use super::report::{Figure, Part, Report};
use super::rounds::LIGHT_LOAD;
use super::{absent, backlog, distance, everyday, fleet, growth, replicated, streams, suback};

/// A broker that delivers less than this part of a fixed rate is overloaded: its latency only shows the length of the run.
pub(super) const SUSTAINED_MIN: f64 = 0.95;

/// The heading, the name and the format of each figure of `mqload clients`.
pub(super) const CLIENT_COLUMNS: [(&str, &str, Format); 6] = [
    ("connects per second", "connects_per_s", rounded),
    ("CPU µs per connect", "cpu_us_per_connect", precise),
    ("bytes per connection", "bytes_per_connection", rounded),
    ("subscribes per second", "subscribes_per_s", rounded),
    ("CPU µs per subscribe", "cpu_us_per_subscribe", precise),
    ("bytes per subscription", "bytes_per_subscription", rounded),
];

/// The heading, the name and the format of a figure.
pub(super) type Column = (&'static str, &'static str, Format);

/// A page with all results.
pub(super) fn results(report: &Report) -> String {
    let version = &report.machine.raftmq;
    let mut texts = vec![
        sections(report),
        growth::sections(report),
        streams::section(report),
        fleet::section(report),
        everyday::section(report),
        distance::section(report),
        replicated::section(report),
        backlog::section(report),
        absent::section(report),
    ];
    // The sections of these parts name the machine themselves.
    if !report.measurements.is_empty()
        && report.measurements.iter().all(|it| {
            matches!(
                it.part,
                Part::Fleet
                    | Part::Everyday
                    | Part::Distance
                    | Part::Replicated
                    | Part::Backlog
                    | Part::Absent
            )
        })
    {
        texts.remove(0);
    }
    texts.retain(|text| !text.is_empty());
    format!("# Benchmark of RaftMQ {version}\n\n{}", texts.join("\n"))
}

/// A section for each default part that was measured.
pub(super) fn sections(report: &Report) -> String {
    let texts: [fn(&Report) -> String; 7] = [
        machine,
        persistent,
        one_node,
        three_nodes,
        latency,
        clients,
        failover,
    ];
    let texts = texts.iter().map(|text| text(report));
    texts
        .filter(|text| !text.is_empty())
        .collect::<Vec<_>>()
        .join("\n")
}

/// A table with these headings and cells.
pub(super) fn grid(headings: &[&str], rows: impl Iterator<Item = Vec<String>>) -> String {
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

/// The version, the day and the machine in one line.
pub(super) fn measured_on(report: &Report) -> String {
    let machine = &report.machine;
    let rounds = match report.rounds {
        1 => "in one round".into(),
        rounds => format!("as medians of {rounds} rounds"),
    };
    format!(
        "RaftMQ {}, measured on {}, {rounds}. All processes shared {} cores ({}), with Linux {}.",
        machine.build(),
        machine.date,
        machine.cores,
        machine.processor,
        machine.kernel
    )
}

fn machine(report: &Report) -> String {
    let machine = &report.machine;
    format!(
        "## Machine\n\n\
         RaftMQ {}, measured on {}. The figures are medians of {} rounds. The load generator ran on the same machine.\n\n\
         | processor | cores | memory | kernel |\n| --- | --- | --- | --- |\n| {} | {} | {} GiB | Linux {} |\n",
        machine.build(),
        machine.date,
        report.rounds,
        machine.processor,
        machine.cores,
        machine.memory_gib,
        machine.kernel
    )
}

fn one_node(report: &Report) -> String {
    if report.scenarios(Part::OneNode).is_empty() {
        return String::new();
    }
    format!(
        "## One node\n\n    scripts/bench --only one-node\n\n\
         `1 → 500` means 1 publisher and 500 subscribers. Payloads have 64 bytes, unless a row names a size. The factors compare with\n\
         `wirelimit`, which is no broker: it only passes messages on, and shows what sockets and copies cost.\n\n\
         ![CPU time for each delivery]({PLOT})\n\n\
         Each group of bars has its own scale. CPU time of the broker for each delivery, µs:\n\n{}\n\
         Deliveries per second. The load generator has one core, so it can be the limit:\n\n{}",
        comparison(report, Part::OneNode, "cpu_us_per_delivery", precise),
        comparison(report, Part::OneNode, "delivered_per_s", rounded),
    )
}

fn latency(report: &Report) -> String {
    let tables = [
        (ONE_NODE, "One node"),
        (ACROSS_NODES, "From node 1 to nodes 2 and 3"),
    ];
    let tables = tables.map(|(scenario, title)| latency_table(report, scenario, title));
    let tables: String = tables.into_iter().flatten().collect();
    if tables.is_empty() {
        return tables;
    }
    format!(
        "## Latency\n\n    scripts/bench --only latency\n\n\
         Time from publisher to subscriber, µs. 10 → 10, QoS 1, at {:.0} % of the rate that RaftMQ reached in the same run. All brokers of a table\n\
         get the same rate. The factors compare with `wirelimit`, one process. Three of them, joined by sockets, show the cost of the\n\
         second hop alone.\n{tables}",
        LIGHT_LOAD * 100.0
    )
}

fn latency_table(report: &Report, scenario: &str, title: &str) -> Option<String> {
    let median = |broker, name| report.median(Part::Latency, scenario, broker, name);
    let brokers = report.brokers(Part::Latency);
    let rate = brokers
        .iter()
        .find_map(|broker| median(broker, FULL_RATE))?
        * LIGHT_LOAD;
    let mut table = format!(
        "\n{title}, {} publications per second:\n\n| | median | p99 | p99.9 |\n| --- | --- | --- | --- |\n",
        rounded(rate)
    );
    for broker in brokers {
        let Some(reached) = median(broker, "delivered_per_s") else {
            continue;
        };
        let cells = if reached < rate * SUSTAINED_MIN {
            format!("overloaded: {} per second | |", rounded(reached))
        } else {
            let cell = |name| compared(report, (Part::Latency, scenario, broker), name, rounded);
            ["p50_us", "p99_us", "p999_us"].map(cell).join(" | ")
        };
        let _ = writeln!(table, "| {broker} | {cells} |");
    }
    Some(table)
}

fn clients(report: &Report) -> String {
    by_broker(report, Part::Clients, &CLIENT_COLUMNS, |scenario| {
        format!(
            "## Connections and subscriptions\n\n    scripts/bench --only clients\n\n\
             {scenario}. Three nodes replicate each connection and subscription; their CPU time and memory are\n\
             added up.\n\n"
        )
    })
}

fn three_nodes(report: &Report) -> String {
    if report.scenarios(Part::ThreeNodes).is_empty() {
        return String::new();
    }
    format!(
        "## Three nodes\n\n    scripts/bench --only three-nodes\n\n\
         Publishers are on node 1, subscribers on nodes 2 and 3. The factors compare with `wirelimit`, which is one process.\n\n\
         CPU time of all three nodes for each delivery, µs:\n\n{}\n\
         Deliveries per second:\n\n{}",
        comparison(report, Part::ThreeNodes, "cpu_us_per_delivery", precise),
        comparison(report, Part::ThreeNodes, "delivered_per_s", rounded),
    )
}

fn persistent(report: &Report) -> String {
    let measured = report
        .measurements
        .iter()
        .filter(|found| found.part == Part::Persistent);
    let (killed, traffic): (Vec<_>, Vec<_>) =
        measured.partition(|found| found.scenario == LEADER_KILLED);
    if traffic.is_empty() {
        return String::new();
    }
    let mut text = String::from(
        "## Persistent sessions\n\n    scripts/bench --only persistent\n\n\
         10 publishers send QoS 1 messages of 64 bytes to 10 persistent subscribers. The CPU time is that of all nodes. PUBACK is\n\
         timed at 20 % of the full rate, and the SUBACK of another client at the full rate.\n\n\
         | | deliveries per second | CPU µs per delivery | PUBACK median, µs | PUBACK p99, µs | SUBACK p99, ms |\n\
         | --- | --- | --- | --- | --- | --- |\n",
    );
    let columns = [
        ("delivered_per_s", rounded as Format),
        ("cpu_us_per_delivery", precise),
        ("puback_p50_us", rounded),
        ("puback_p99_us", rounded),
        ("suback_p99_ms", precise),
    ];
    for found in traffic {
        let cells = columns.map(|(name, format)| cell(found.figures.get(name), format));
        let _ = writeln!(text, "| {} | {} |", found.scenario, cells.join(" | "));
    }
    if let Some(pause) = killed
        .first()
        .and_then(|found| found.figures.get("puback_pause_ms"))
    {
        let (kills, median) = (pause.rounds.len(), rounded(pause.median));
        let worst = rounded(pause.rounds.iter().copied().fold(0.0, f64::max));
        let _ = writeln!(
            text,
            "\nAfter `kill -9` of the leader ({kills} in all), PUBACKs pause for {median} ms in the median, and {worst} ms at worst."
        );
    }
    text
}

fn failover(report: &Report) -> String {
    let brokers = report.brokers(Part::Failover);
    // The cluster sorts behind the single node.
    let [.., broker] = brokers[..] else {
        return String::new();
    };
    let figure = |scenario, name| report.figure(Part::Failover, scenario, broker, name);
    let at_rest = |name| cell(figure(AT_REST, name), precise);
    let killed = |name| match figure(LEADER_KILLED, name) {
        Some(figure) => {
            let worst = figure.rounds.iter().copied().fold(0.0, f64::max);
            format!("{} | {}", rounded(figure.median), rounded(worst))
        }
        None => " | ".into(),
    };
    let kills = figure(LEADER_KILLED, "first_suback_ms").map_or(0, |figure| figure.rounds.len());
    format!(
        "## Response times and failover\n\n    scripts/bench --only failover\n\n\
         At rest, ms:\n\n\
         | | median | p99 |\n| --- | --- | --- |\n\
         | CONNECT to CONNACK | {} | {} |\n| SUBSCRIBE to SUBACK | {} | {} |\n\n\
         After `kill -9` of the leader, ms ({kills} in all):\n\n\
         | | median | worst |\n| --- | --- | --- |\n\
         | until a node answers a SUBSCRIBE | {} |\n| until both nodes do | {} |\n{}",
        at_rest("connack_p50_ms"),
        at_rest("connack_p99_ms"),
        at_rest("suback_p50_ms"),
        at_rest("suback_p99_ms"),
        killed("first_suback_ms"),
        killed("last_suback_ms"),
        subacks(report),
    )
}

fn subacks(report: &Report) -> String {
    let mut text = "\nSUBSCRIBE to SUBACK of one client that keeps subscribing, ms. Another client on its node publishes up to 20 retained\n\
                    messages of 1 MiB per second:\n\n\
                    | | large messages per second | median | p99 |\n| --- | --- | --- | --- |\n"
        .to_owned();
    for broker in report.brokers(Part::Failover) {
        for scenario in [suback::IDLE, suback::LARGE] {
            let ms = |name| {
                cell(
                    report.figure(Part::Failover, scenario, broker, name),
                    precise,
                )
            };
            let (median, p99) = (ms("suback_p50_ms"), ms("suback_p99_ms"));
            let rate = report.figure(Part::Failover, scenario, broker, "published_per_s");
            let rate = rate.map_or(0.0, |rate| rate.median);
            text += &format!("| {broker} | {rate:.0} | {median} | {p99} |\n");
        }
    }
    text
}

/// The figures of the README, if all of them were measured.
pub(super) fn headlines(report: &Report) -> Option<String> {
    let (low, high, other) = saved_processor_time(report)?;
    let cluster = *report.brokers(Part::ThreeNodes).last()?;
    let fan_out = "1 → 500, QoS 1";
    let rate = report.median(Part::ThreeNodes, fan_out, cluster, "delivered_per_s")?;
    let pause = report.median(Part::Failover, LEADER_KILLED, cluster, "first_suback_ms")?;
    let placements = report.scenarios(Part::Persistent);
    let persistent = placements.iter().filter_map(|placement| {
        report.median(Part::Persistent, placement, cluster, "delivered_per_s")
    });
    let slowest = persistent.clone().reduce(f64::min)?;
    let fastest = persistent.reduce(f64::max)?;
    let clients = *report.scenarios(Part::Clients).first()?;
    let bytes = |broker| report.median(Part::Clients, clients, broker, "bytes_per_connection");
    Some(format!(
        "Measured with version {} on one machine with {} cores, which ran all nodes and the load generator.\n\
         [Performance](docs/reference/benchmarks.md) has more figures, and `scripts/bench` measures them on your machine.\n\n\
         | figure | conditions | result |\n| --- | --- | --- |\n\
         | QoS 1 deliveries per second to persistent sessions \
         | 3 nodes, 10 publishers, 10 subscribers, 64 bytes; replicated on disk | {} to {} |\n\
         | QoS 1 deliveries per second to other sessions \
         | 3 nodes, 1 publisher, 500 subscribers, 64 bytes; not stored | {} |\n\
         | time from the kill of the leader to the next SUBACK | 3 nodes, median | {:.1} s |\n\
         | CPU time for a delivery | 1 node, full load, no persistent sessions \
         | {other} needs {low:.1} to {high:.1} times as much |\n\
         | memory for a connection | 1 node | {} bytes; {other}: {} |\n",
        report.machine.build(),
        report.machine.cores,
        rounded(slowest),
        rounded(fastest),
        rounded(rate),
        pause / 1_000.0,
        rounded(bytes("RaftMQ")?),
        rounded(bytes(other)?),
    ))
}

/// The lowest and highest ratio of the newest other broker's processor time to RaftMQ's, and that broker's name.
fn saved_processor_time(report: &Report) -> Option<(f64, f64, &str)> {
    let brokers = report.brokers(Part::OneNode);
    let other = *brokers
        .last()
        .filter(|name| name.starts_with("mosquitto"))?;
    let scenarios = report.scenarios(Part::OneNode);
    let factors = scenarios.iter().filter_map(|scenario| {
        let cpu = |broker| report.figure(Part::OneNode, scenario, broker, "cpu_us_per_delivery");
        Some(cpu(other)?.median / cpu("RaftMQ")?.median)
    });
    let (low, high) = factors.fold((f64::INFINITY, 0.0_f64), |(low, high), factor| {
        (low.min(factor), high.max(factor))
    });
    Some((low, high, other))
}

/// A row for each scenario, a column for each broker.
fn comparison(report: &Report, part: Part, name: &str, format: Format) -> String {
    let brokers = report.brokers(part);
    let mut table = format!(
        "| publishers → subscribers | {} |\n|{}\n",
        brokers.join(" | "),
        " --- |".repeat(brokers.len() + 1)
    );
    for scenario in report.scenarios(part) {
        let cell = |broker: &&str| compared(report, (part, scenario, broker), name, format);
        let cells: Vec<_> = brokers.iter().map(cell).collect();
        let _ = writeln!(table, "| {scenario} | {} |", cells.join(" | "));
    }
    table
}

/// A cell with a figure and its factor of `wirelimit` in the same scenario.
pub(super) fn compared(
    report: &Report,
    (part, scenario, broker): (Part, &str, &str),
    name: &str,
    format: Format,
) -> String {
    let median = |broker| report.median(part, scenario, broker, name);
    let baseline = median(WIRE_LIMIT).filter(|_| broker != WIRE_LIMIT);
    let cell = median(broker).map(|value| with_factor(value, baseline, format));
    cell.unwrap_or_default()
}

/// A row for each broker, a column for each figure.
fn by_broker(
    report: &Report,
    part: Part,
    columns: &[(&str, &str, Format)],
    introduction: impl Fn(&str) -> String,
) -> String {
    let scenarios = report.scenarios(part);
    let [scenario] = scenarios[..] else {
        return String::new();
    };
    let titles: Vec<_> = columns.iter().map(|(title, ..)| *title).collect();
    let mut text = introduction(scenario);
    let _ = write!(
        text,
        "| | {} |\n|{}\n",
        titles.join(" | "),
        " --- |".repeat(columns.len() + 1)
    );
    for broker in report.brokers(part) {
        let cells = columns
            .iter()
            .map(|(_, name, format)| cell(report.figure(part, scenario, broker, name), *format));
        let cells: Vec<_> = cells.collect();
        let _ = writeln!(text, "| {broker} | {} |", cells.join(" | "));
    }
    text
}

fn cell(figure: Option<&Figure>, format: Format) -> String {
    figure
        .map(|figure| format(figure.median))
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::super::report::tests::{example, whole};
    use super::*;

    #[test]
    fn a_table_compares_all_brokers_with_wirelimit() {
        let table = comparison(&example(), Part::OneNode, "cpu_us_per_delivery", precise);
        let expected = "\
            | publishers → subscribers | wirelimit | RaftMQ | mosquitto 2.0.20 |\n\
            | --- | --- | --- | --- |\n\
            | 10 → 10, QoS 0 | 0.40 | 0.50 (1.25 ×) | 4.00 (10.0 ×) |\n\
            | 10 → 10, QoS 2 |  | 1.00 | 8.00 |\n";
        assert_eq!(table, expected);
    }

    #[test]
    fn three_nodes_are_compared_with_their_own_run_of_wirelimit() {
        let mut report = example();
        for (broker, cpu_us) in [("RaftMQ, 3 nodes", 2.0), ("wirelimit", 0.8)] {
            let key = (Part::ThreeNodes, "10 → 10, QoS 0", broker);
            report.add(key, [("cpu_us_per_delivery", cpu_us)]);
        }
        let text = three_nodes(&report);
        assert!(text.contains("| 0.80 | 2.00 (2.50 ×) |"), "{text}");
    }

    #[test]
    fn latency_is_shown_only_for_brokers_that_reach_the_rate() {
        let mut report = example();
        let key = |broker| (Part::Latency, ONE_NODE, broker);
        report.add(key("RaftMQ"), [(FULL_RATE, 200_000.0)]);
        for (broker, rate, p50_us) in [
            ("wirelimit", 40_000.0, 40.0),
            ("RaftMQ", 39_900.0, 50.0),
            ("mosquitto 2.0.20", 25_000.0, 9e5),
        ] {
            report.add(key(broker), [("delivered_per_s", rate), ("p50_us", p50_us)]);
        }
        let text = latency(&report);
        for part in [
            "One node, 40,000 publications per second",
            "| wirelimit | 40 |",
            "| RaftMQ | 50 (1.25 ×) |",
            "| mosquitto 2.0.20 | overloaded: 25,000 per second |",
        ] {
            assert!(text.contains(part), "{part}: {text}");
        }
    }

    #[test]
    fn parts_that_were_not_measured_have_no_section() {
        let text = results(&example());
        let headings: Vec<_> = text.lines().filter(|line| line.starts_with('#')).collect();
        assert_eq!(
            headings,
            ["# Benchmark of RaftMQ 0.2.0", "## Machine", "## One node"]
        );
        assert_eq!(headlines(&example()), None);
    }

    #[test]
    fn the_section_on_persistent_sessions_names_the_worst_pause() {
        let mut report = example();
        report.add(
            (Part::Persistent, "one node", "RaftMQ"),
            [("puback_p50_us", 420.0)],
        );
        for pause_ms in [400.0, 1_200.0, 500.0] {
            report.add(
                (Part::Persistent, LEADER_KILLED, "RaftMQ, 3 nodes"),
                [("puback_pause_ms", pause_ms)],
            );
        }
        let text = persistent(&report);
        for part in [
            "| one node |  |  | 420 |  |  |\n\n",
            "500 ms in the median, and 1,200 ms at worst",
        ] {
            assert!(text.contains(part), "{part}: {text}");
        }
    }

    #[test]
    fn the_headlines_are_derived_from_the_figures() {
        let text = headlines(&whole()).expect("all figures");
        for part in [
            "mosquitto 2.0.20",
            "needs 8.0 to 8.0 times as much |",
            "| 385,000 |",
            "| 60,000 to 70,000 |",
            "| 2,000 bytes; mosquitto 2.0.20: 700 |",
            "| 2.2 s |",
        ] {
            assert!(text.contains(part), "{part}: {text}");
        }
    }
}
