//! Compares the CPU time of a replicated message with its floor, and with RabbitMQ's quorum queues.
//!
//! The floor is the time of `wirelimit`, plus a message's share of bare commits at the rate of commits that RaftMQ had.

use serde_json::Value;

use super::broker::{Broker, Running, WIRE_LIMIT};
use super::markdown::{SUSTAINED_MIN, grid, measured_on};
use super::numbers::{Format, precise, rounded, with_factor};
use super::report::{Measurement, Part, Report};
use super::rounds::{Bench, CLUSTER_NODES, in_turn, list, ten_pairs};
use super::{Failure, Options, http, rabbitmq};

/// A name, and the messages a second unless the load is a closed loop.
type Load = (&'static str, Option<f64>);

/// The last load can leave a slow broker with a backlog, which would disturb a later one.
const LOADS: [Load; 3] = [
    ("10 → 10, saturated", None),
    ("500 → 1, 500 a second", Some(500.0)),
    ("500 → 1, 3,000 a second", Some(3_000.0)),
];

const RATE: &str = "delivered_per_s";
const CPU: &str = "cpu_us_per_delivery";
const COMMITS: &str = "commits_per_s";
const BARE_COMMIT: &str = "bare_commit_cpu_us";
const BARE_SHARE: &str = "bare_commit_cpu_us_per_delivery";

pub(super) async fn measure(bench: &mut Bench<'_>) -> Result<(), Failure> {
    let mut brokers = vec![bench.wire_limit(), bench.cluster()];
    brokers.extend(rabbitmq::find().map(|found| Broker::RabbitMq(found, CLUSTER_NODES)));
    let rounds = bench.options.rounds;
    for round in 0..rounds {
        for broker in in_turn(brokers.clone(), round) {
            eprintln!(
                "replicated, round {} of {rounds}: {}",
                round + 1,
                broker.name()
            );
            let running = broker.start().await?;
            for load in LOADS {
                measure_load(bench, &broker, &running, load).await?;
            }
        }
    }
    Ok(())
}

async fn measure_load(
    bench: &mut Bench<'_>,
    broker: &Broker,
    running: &Running,
    (scenario, rate): Load,
) -> Result<(), Failure> {
    let name = broker.name();
    let key = (Part::Replicated, scenario, name.as_str());
    let label = format!("{scenario}: {name}");
    let commits_before = match broker {
        Broker::RaftMq(..) => Some(commits(running).await?),
        _ => None,
    };
    let arguments = arguments(bench.options, running, rate);
    let (result, faults) = bench
        .mqload(&label, running, &running.mqtt(), arguments)
        .await?;
    let figure = |name: &str| result[name].as_f64().ok_or_else(|| faults.join("\n"));
    let delivered_per_s = figure(RATE)?;
    bench
        .report
        .add(key, [(RATE, delivered_per_s), (CPU, figure(CPU)?)]);
    if let Some(before) = commits_before {
        let share = (commits(running).await? - before) / figure("received")?.max(1.0);
        let commits_per_s = share * delivered_per_s;
        let bare_us = bare_commit_us(bench, running, commits_per_s).await?;
        bench.report.add(
            key,
            [
                (COMMITS, commits_per_s),
                (BARE_COMMIT, bare_us),
                (BARE_SHARE, share * bare_us),
            ],
        );
    }
    // The generator takes the backlog of an overloaded peer for a loss. The table shows no cost for such a run.
    if !(matches!(broker, Broker::RabbitMq(..)) && is_overloaded(rate, delivered_per_s)) {
        bench.report.faults.extend(faults);
    }
    Ok(())
}

fn is_overloaded(rate: Option<f64>, delivered_per_s: f64) -> bool {
    rate.is_some_and(|rate| delivered_per_s < rate * SUSTAINED_MIN)
}

/// The subscribers use the last node. Each load has its own prefix, because the earlier sessions still exist.
fn arguments(options: &Options, running: &Running, rate: Option<f64>) -> Vec<String> {
    let (scenario, own) = match rate {
        None => ("flow", "--prefix full".into()),
        Some(rate) => (
            "latency",
            format!("--prefix at{rate} --rate {rate} --publishers 500 --subscribers 1"),
        ),
    };
    let nodes = running.mqtt();
    // The later value of an option counts.
    let mut arguments = ten_pairs(scenario, options);
    arguments.extend(own.split(' ').map(str::to_owned));
    arguments.extend([
        "--durable".into(),
        "--subscriber-brokers".into(),
        list(&nodes[nodes.len() - 1..]),
    ]);
    arguments
}

/// The entries that the log of the queues has had so far.
async fn commits(running: &Running) -> Result<f64, Failure> {
    const METRIC: &str = "raftmq_queues_applied_index";
    let metrics = http::get(running.http()[0], "/api/v1/metrics/prometheus").await?;
    let value = metrics
        .lines()
        .find_map(|line| line.strip_prefix(METRIC)?.rsplit(' ').next());
    Ok(value
        .ok_or_else(|| format!("RaftMQ has no metric {METRIC}"))?
        .parse()?)
}

/// Runs `commitlimit` on the disk of the nodes. The rate matters, because a commit after a pause finds cold caches.
async fn bare_commit_us(
    bench: &Bench<'_>,
    running: &Running,
    commits_per_s: f64,
) -> Result<f64, Failure> {
    let commits = commits_per_s * bench.options.duration.as_secs_f64();
    let output = tokio::process::Command::new(&bench.programs.commitlimit)
        .arg(running.folder())
        .args([commits_per_s, commits].map(|number| format!("{:.0}", number.max(1.0))))
        .kill_on_drop(true)
        .output()
        .await
        .map_err(|error| format!("commitlimit: {error}"))?;
    let result: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
    result["cpu_us_per_commit"]
        .as_f64()
        .ok_or_else(|| String::from_utf8_lossy(&output.stderr).into())
}

/// The table of this part; empty if it was not measured.
pub(super) fn section(report: &Report) -> String {
    if report.of(Part::Replicated).next().is_none() {
        return String::new();
    }
    let headings = [
        "publishers → subscribers",
        "broker",
        "messages a second",
        "commits a second",
        "bare commit, CPU µs",
        "floor, CPU µs",
        "a message, CPU µs (× floor)",
    ];
    let rows = LOADS.into_iter().flat_map(|load| {
        let of_load = report
            .of(Part::Replicated)
            .filter(move |found| found.scenario == load.0);
        of_load.map(move |found| row(report, found, load))
    });
    format!(
        "## Replicated messages\n\n    scripts/bench --only replicated\n\n{}\n\n{}",
        measured_on(report),
        grid(&headings, rows)
    )
}

/// For the documentation: only the factors, because the parts `persistent` and `everyday` give the times.
pub(super) fn summary(report: &Report) -> String {
    let rows = report.of(Part::Replicated).filter_map(|found| {
        let factor = found.median(CPU)? / floor_us(report, found)?;
        let (_, rate) = LOADS.into_iter().find(|load| load.0 == found.scenario)?;
        let cell = match is_overloaded(rate, found.median(RATE)?) {
            true => "overloaded".into(),
            false => precise(factor),
        };
        Some(vec![found.scenario.clone(), cell])
    });
    let headings = ["publishers → subscribers", "CPU time of RaftMQ ÷ floor"];
    format!("{}\n\n{}", measured_on(report), grid(&headings, rows))
}

/// `None` for other brokers than RaftMQ, whose commits are not counted.
fn floor_us(report: &Report, found: &Measurement) -> Option<f64> {
    let wire_us = report.median(Part::Replicated, &found.scenario, WIRE_LIMIT, CPU)?;
    Some(wire_us + found.median(BARE_SHARE)?)
}

fn row(report: &Report, found: &Measurement, (scenario, rate): Load) -> Vec<String> {
    let cell = |value: Option<f64>, format: Format| value.map_or("–".into(), format);
    let floor_us = floor_us(report, found);
    let cost = match found.median(CPU).zip(found.median(RATE)) {
        Some((cpu_us, delivered)) if !is_overloaded(rate, delivered) => {
            with_factor(cpu_us, floor_us, precise)
        }
        _ => "overloaded".into(),
    };
    vec![
        scenario.into(),
        found.broker.clone(),
        cell(found.median(RATE), rounded),
        cell(found.median(COMMITS), rounded),
        cell(found.median(BARE_COMMIT), rounded),
        cell(floor_us, precise),
        cost,
    ]
}

#[cfg(test)]
mod tests {
    use super::super::report::tests::example;
    use super::*;

    #[test]
    fn the_floor_adds_sockets_and_commits_and_an_overloaded_broker_has_no_cost() {
        let mut report = example();
        assert_eq!(section(&report), "");
        let key = |broker| (Part::Replicated, LOADS[1].0, broker);
        report.add(key(WIRE_LIMIT), [(RATE, 500.0), (CPU, 100.0)]);
        report.add(
            key("RaftMQ"),
            [(RATE, 500.0), (CPU, 800.0), (BARE_SHARE, 300.0)],
        );
        report.add(key("slow"), [(RATE, 400.0), (CPU, 900.0)]);
        assert!(summary(&report).ends_with("--- |\n| 500 → 1, 500 a second | 2.00 |\n"));
        let table = section(&report);
        assert!(table.contains("| 400 | 800 (2.00 ×) |"), "{table}");
        assert!(
            table.contains("| slow | 400 | – | – | – | overloaded |"),
            "{table}"
        );
    }
}
