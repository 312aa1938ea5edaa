//! The results as Markdown tables.

use std::fmt::Write;

use super::failover::{AT_REST, LEADER_KILLED};
use super::pages::PLOT;
use super::report::{Figure, Part, Report};
use super::suback;

/// A page with all results.
pub(super) fn results(report: &Report) -> String {
    let version = &report.machine.raftmq;
    format!("# Benchmark of RaftMQ {version}\n\n{}", sections(report))
}

/// A section for each part that was measured.
pub(super) fn sections(report: &Report) -> String {
    let texts: [fn(&Report) -> String; 7] = [
        machine,
        one_node,
        latency,
        clients,
        three_nodes,
        persistent,
        failover,
    ];
    let texts = texts.iter().map(|text| text(report));
    texts
        .filter(|text| !text.is_empty())
        .collect::<Vec<_>>()
        .join("\n")
}

fn machine(report: &Report) -> String {
    let machine = &report.machine;
    format!(
        "## Machine\n\n\
         RaftMQ {}, measured on {}. The figures are medians of {} rounds, each with new processes. The load generator ran on the same\n\
         machine.\n\n\
         | processor | cores | memory | kernel |\n| --- | --- | --- | --- |\n| {} | {} | {} GiB | Linux {} |\n",
        machine.raftmq,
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
         `1 → 500` means 1 publisher and 500 subscribers. Payloads have 64 bytes. The factors compare with RaftMQ. `wirelimit` is no broker:\n\
         it only passes messages on, and shows what sockets and copies cost.\n\n\
         ![Processor time for each delivery]({PLOT})\n\n\
         Processor time of the broker for each delivery, µs:\n\n{}\n\
         Deliveries per second. The load generator has one core, so it can be the limit:\n\n{}",
        comparison(report, Part::OneNode, "cpu_us_per_delivery", precise),
        comparison(report, Part::OneNode, "delivered_per_s", rounded),
    )
}

fn latency(report: &Report) -> String {
    let columns = [
        ("median", "p50_us", rounded as Format),
        ("p99", "p99_us", rounded),
        ("p99.9", "p999_us", rounded),
    ];
    by_broker(report, Part::Latency, &columns, |scenario| {
        format!(
            "## Latency\n\n    scripts/bench --only latency\n\n\
             Time from publisher to subscriber through one node, µs. {scenario}.\n\n"
        )
    })
}

fn clients(report: &Report) -> String {
    let columns = [
        ("connects per second", "connects_per_s", rounded as Format),
        ("CPU µs per connect", "cpu_us_per_connect", precise),
        ("bytes per connection", "bytes_per_connection", rounded),
        ("subscribes per second", "subscribes_per_s", rounded),
        ("CPU µs per subscribe", "cpu_us_per_subscribe", precise),
        ("bytes per subscription", "bytes_per_subscription", rounded),
    ];
    by_broker(report, Part::Clients, &columns, |scenario| {
        format!(
            "## Connections and subscriptions\n\n    scripts/bench --only clients\n\n\
             {scenario}. Three nodes replicate each connection and subscription; their processor time and memory are\n\
             added up.\n\n"
        )
    })
}

fn three_nodes(report: &Report) -> String {
    let mut text = String::from(
        "## Three nodes\n\n    scripts/bench --only three-nodes\n\n\
         Publishers are on node 1, subscribers on nodes 2 and 3. The processor time is that of all three nodes.\n\n\
         | publishers → subscribers | deliveries per second | CPU µs per delivery |\n| --- | --- | --- |\n",
    );
    let scenarios = report.scenarios(Part::ThreeNodes);
    for scenario in &scenarios {
        let cell = |name, format| {
            let brokers = report.brokers(Part::ThreeNodes);
            cell(
                report.figure(Part::ThreeNodes, scenario, brokers[0], name),
                format,
            )
        };
        let (rate, cpu) = (
            cell("delivered_per_s", rounded),
            cell("cpu_us_per_delivery", precise),
        );
        let _ = writeln!(text, "| {scenario} | {rate} | {cpu} |");
    }
    if scenarios.is_empty() {
        String::new()
    } else {
        text
    }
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
         10 publishers send QoS 1 messages of 64 bytes to 10 persistent subscribers. The processor time is that of all nodes. PUBACK is\n\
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
        "## Answers of three nodes\n\n    scripts/bench --only failover\n\n\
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
    let cluster = *report.brokers(Part::ThreeNodes).first()?;
    let fan_out = "1 → 500, QoS 1";
    let rate = report.figure(Part::ThreeNodes, fan_out, cluster, "delivered_per_s")?;
    let pause = report.figure(Part::Failover, LEADER_KILLED, cluster, "first_suback_ms")?;
    Some(format!(
        "Measured with version {} on one machine with {} cores, which also ran the load generator. [Benchmarks](docs/benchmarks.md) has all\n\
         figures, and `scripts/bench` measures them on your machine.\n\n\
         | | |\n| --- | --- |\n\
         | processor time of {other} for each message, compared with RaftMQ | {low:.1} to {high:.1} times |\n\
         | QoS 1 deliveries per second from one node to 500 subscribers on two others | {} |\n\
         | time from the kill of the leader to the next SUBACK, median | {:.1} s |\n",
        report.machine.raftmq,
        report.machine.cores,
        rounded(rate.median),
        pause.median / 1_000.0,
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
        let own = report.figure(part, scenario, "RaftMQ", name);
        let _ = write!(table, "| {scenario} |");
        for broker in &brokers {
            let figure = report.figure(part, scenario, broker, name);
            let text = cell(figure, format);
            let _ = match (figure, own) {
                (Some(figure), Some(own)) if *broker != "RaftMQ" => {
                    write!(table, " {text} ({:.2} ×) |", figure.median / own.median)
                }
                _ => write!(table, " {text} |"),
            };
        }
        table.push('\n');
    }
    table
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

/// A function that formats a number.
type Format = fn(f64) -> String;

fn cell(figure: Option<&Figure>, format: Format) -> String {
    figure
        .map(|figure| format(figure.median))
        .unwrap_or_default()
}

/// Formats with three significant digits.
pub(super) fn precise(value: f64) -> String {
    match value.abs() {
        ..10.0 => format!("{value:.2}"),
        10.0..100.0 => format!("{value:.1}"),
        _ => rounded(value),
    }
}

/// Formats as an integer with three significant digits and thousands separators.
fn rounded(value: f64) -> String {
    let digits = value.abs().max(1.0).log10().floor() as i32 + 1;
    let unit = 10_f64.powi((digits - 3).max(0));
    let digits = format!("{:.0}", (value / unit).round() * unit);
    let mut text = String::new();
    for (index, digit) in digits.char_indices() {
        let is_separated = (digits.len() - index).is_multiple_of(3);
        if is_separated && text.ends_with(|before: char| before.is_ascii_digit()) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::super::report::tests::{example, whole};
    use super::*;

    #[test]
    fn numbers_have_three_significant_digits() {
        assert_eq!(rounded(1_234_567.0), "1,230,000");
        assert_eq!(rounded(999.6), "1,000");
        assert_eq!(rounded(-1_234.0), "-1,230");
        assert_eq!((rounded(0.4), rounded(42.0)), ("0".into(), "42".into()));
        assert_eq!(
            (precise(0.456), precise(45.67)),
            ("0.46".into(), "45.7".into())
        );
        assert_eq!(precise(4_567.0), "4,570");
    }

    #[test]
    fn a_table_compares_all_brokers_with_raftmq() {
        let table = comparison(&example(), Part::OneNode, "cpu_us_per_delivery", precise);
        let expected = "\
            | publishers → subscribers | wirelimit | RaftMQ | mosquitto 2.0.20 |\n\
            | --- | --- | --- | --- |\n\
            | 10 → 10, QoS 0 | 0.40 (0.80 ×) | 0.50 | 4.00 (8.00 ×) |\n\
            | 10 → 10, QoS 2 |  | 1.00 | 8.00 (8.00 ×) |\n";
        assert_eq!(table, expected);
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
            "| 8.0 to 8.0 times |",
            "| 385,000 |",
            "| 2.2 s |",
        ] {
            assert!(text.contains(part), "{part}: {text}");
        }
    }
}
