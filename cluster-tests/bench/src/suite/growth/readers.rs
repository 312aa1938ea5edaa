//! Measures the cost of a message that concerns one of many readers, groups, workers or rules.

use std::time::Instant;

use serde_json::json;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::curves::{CPU, RAFTMQ};
use crate::packet::{Publish, Version};
use crate::suite::broker::Running;
use crate::suite::client::Client;
use crate::suite::markdown::grid;
use crate::suite::numbers::{precise, rounded};
use crate::suite::report::{Part, Report};
use crate::suite::rounds::{Bench, in_turn};
use crate::suite::{Failure, Options, http};
use crate::usage::Usage;

const JOIN: &str = "cpu_us_per_join";
const IDLE: &str = "idle_percent";
const SIZES: [usize; 2] = [100, 1_000];
const QUICK_SIZES: [usize; 2] = [10, 100];
/// A check of rules costs far less than a round trip, so this many messages share one.
const CHECKS_PER_WRITE: u64 = 200;

/// The things of which there are many.
#[derive(Clone, Copy, PartialEq)]
enum Many {
    Workers,
    Groups,
    PersistentReaders,
    OrdinaryReaders,
    Rules,
}

const ALL: [(Many, &str); 5] = [
    (Many::Workers, "workers of one group"),
    (Many::Groups, "groups, each with its topic"),
    (
        Many::PersistentReaders,
        "persistent readers, each with its topic",
    ),
    (
        Many::OrdinaryReaders,
        "ordinary readers, each with its topic",
    ),
    (
        Many::Rules,
        "rules for publishing, and as many for receiving",
    ),
];

/// Three nodes with their clients.
struct Loaded {
    scenario: String,
    running: Running,
    publisher: Client,
    /// One write of the publisher, and the number of its messages.
    write: (Vec<u8>, u64),
    received: watch::Sender<u64>,
    _readers: JoinSet<Option<()>>,
}

fn cpu_s(running: &Running) -> Result<f64, Failure> {
    Ok(Usage::of(&running.processes())?.cpu_s)
}

/// The role of anonymous clients gets these rules. The last one allows the topics of the messages.
async fn add_rules(running: &mut Running, count: usize) -> Result<(), Failure> {
    let of = |action| {
        (0..count)
            .rev()
            .map(move |it| json!({"action": action, "topic": format!("t/{it}/#")}))
    };
    let subscribing = json!({"action": "subscribe", "topic": "#"});
    let rules = Vec::from_iter(of("publish").chain(of("receive")).chain([subscribing]));
    let (node, role) = (running.http()[0], json!({"name": "r", "rules": rules}));
    running
        .until(async || http::post(node, "/api/v1/accounts/roles", &role).await)
        .await?;
    http::post(
        node,
        "/api/v1/accounts/groups",
        &json!({"name": "g", "roles": ["r"]}),
    )
    .await?;
    let policy = json!({"anonymous_group": "g", "defaults": {"receive": "deny"}});
    http::send(node, "PATCH", "/api/v1/accounts", &policy).await?;
    Ok(())
}

fn write_for(many: Many) -> (Vec<u8>, u64) {
    if many != Many::Rules {
        return (Client::message("t/0", &[b'x'; 64]), 1);
    }
    let mut write = Vec::new();
    for number in 1..=CHECKS_PER_WRITE {
        let publish = Publish {
            topic: &format!("t/0/{number}").into_bytes(),
            qos: (number == CHECKS_PER_WRITE).into(),
            is_retained: false,
            id: 1,
            payload: &[b'x'; 64],
        };
        publish.write(Version::V3, &mut write);
    }
    (write, CHECKS_PER_WRITE)
}

async fn load(
    bench: &mut Bench<'_>,
    many: Many,
    size: usize,
    scenario: String,
) -> Result<Loaded, Failure> {
    let mut running = bench.cluster().start().await?;
    let (node, api) = (running.mqtt()[0], running.http()[0]);
    let stream = json!({"name": "t", "topics": ["t/#"]});
    match many {
        Many::Rules => add_rules(&mut running, size).await?,
        _ => {
            _ = running
                .until(async || http::post(api, "/api/v1/streams", &stream).await)
                .await?
        }
    }
    let (received, mut readers, before) = (watch::Sender::new(0), JoinSet::new(), cpu_s(&running)?);
    for number in 0..if many == Many::Rules { 1 } else { size } {
        let nodes = running.mqtt();
        let client = Client::open(nodes[(number + 1) % nodes.len()]).await;
        let (mut client, id) = (client?, format!("reader-{number}"));
        match many {
            Many::PersistentReaders => client.connect_persistent(&id).await?,
            _ => client.connect(&id).await?,
        };
        let filter = match many {
            Many::Workers => "$share/g/$stream/t".to_owned(),
            Many::Groups => format!("$share/g{number}/$stream/t/t/{number}"),
            Many::PersistentReaders | Many::OrdinaryReaders => format!("$stream/t/t/{number}"),
            Many::Rules => "t/#".to_owned(),
        };
        client.subscribe(&filter).await?;
        let received = received.clone();
        readers.spawn(client.receive(move |_| received.send_modify(|it| *it += 1)));
    }
    if many != Many::Rules {
        let (joined, duration) = (cpu_s(&running)?, bench.options.duration);
        tokio::time::sleep(duration).await;
        let idle = (cpu_s(&running)? - joined) / duration.as_secs_f64();
        let figures = [
            (JOIN, (joined - before) * 1e6 / size as f64),
            (IDLE, idle * 100.0),
        ];
        bench.report.add((Part::Growth, &scenario, RAFTMQ), figures);
    }
    let mut publisher = Client::open(node).await?;
    publisher.connect("publisher").await?;
    Ok(Loaded {
        scenario,
        running,
        publisher,
        write: write_for(many),
        received,
        _readers: readers,
    })
}

impl Loaded {
    /// Each write waits for its deliveries. Returns the processor time for a message, in microseconds.
    async fn round(&mut self, options: &Options) -> Result<f64, Failure> {
        let (before, end) = (cpu_s(&self.running)?, Instant::now() + options.duration);
        let (mut received, mut sent) = (self.received.subscribe(), 0);
        let earlier = *received.borrow();
        while Instant::now() < end {
            self.publisher.publish(&self.write.0).await?;
            sent += self.write.1;
            let delivered = received.wait_for(|it| *it >= earlier + sent);
            tokio::time::timeout(options.duration * 100, delivered).await??;
        }
        Ok((cpu_s(&self.running)? - before) * 1e6 / sent as f64)
    }
}

pub(super) async fn measure(bench: &mut Bench<'_>) -> Result<(), Failure> {
    let options = bench.options;
    for (many, name) in ALL {
        let mut all = Vec::new();
        for size in if options.is_quick { QUICK_SIZES } else { SIZES } {
            all.push(load(bench, many, size, format!("{size} {name}")).await?);
        }
        for round in 0..options.rounds {
            for loaded in in_turn(all.iter_mut().collect(), round) {
                eprintln!(
                    "growth, round {} of {}: {}",
                    round + 1,
                    options.rounds,
                    loaded.scenario
                );
                let cpu_us = loaded.round(options).await?;
                bench
                    .report
                    .add((Part::Growth, &loaded.scenario, RAFTMQ), [(CPU, cpu_us)]);
            }
        }
    }
    Ok(())
}

pub(super) fn section(report: &Report) -> String {
    let sizes = if report.is_quick { QUICK_SIZES } else { SIZES };
    let row = |(_, name): &(Many, &str)| {
        let both = |figure| {
            let [few, many] = sizes
                .map(|size| report.median(Part::Growth, &format!("{size} {name}"), RAFTMQ, figure));
            few.zip(many)
        };
        let pair = |figure| {
            both(figure).map_or_else(String::new, |(few, many)| {
                format!("{} → {}", precise(few), precise(many))
            })
        };
        let (few, many) = both(CPU)?;
        Some(vec![
            name.to_string(),
            pair(CPU),
            format!("{:.2}", many / few),
            pair(JOIN),
            pair(IDLE),
        ])
    };
    let rows = Vec::from_iter(ALL.iter().filter_map(row));
    if rows.is_empty() {
        return String::new();
    }
    let [few, many] = sizes.map(|it| rounded(it as f64));
    let headings = [
        &format!("{few} → {many}"),
        "a message, CPU µs",
        "factor",
        "a reader joins, CPU µs",
        "idle, % of a core",
    ];
    format!(
        "\n### Readers of a stream, and rules\n\n\
         Three nodes together, with the readers spread over them. Each message concerns one of the readers, and has a commit of its own. In the last row, {CHECKS_PER_WRITE} messages with QoS 0 at a time\n\
         go to an ordinary subscription.\n\n{}",
        grid(&headings, rows.into_iter())
    )
}
