//! Measures list queries over many sessions: their duration, their memory use and their effect on message latency.
//! Phases without and with queries alternate. Prints JSON, and exits with status 1 if latency or memory exceeds its
//! limit.
//!
//! `cargo build --profile dist --workspace --bins && target/dist/large_answers [clients] [filters of each]`

use std::mem::DropGuard;
use std::net::SocketAddr;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use raftmq_cluster_tests::{Cluster, Crowd, Http, Setup, Way, percentiles};
use serde_json::{Value, json};

/// Phases of each kind. They alternate, so that other load on the machine affects both kinds.
const TURNS: u32 = 5;
/// Messages timed in a phase without queries.
const MESSAGES: usize = 800;
/// Repetitions of each query in a phase.
const ROUNDS: u32 = 5;

/// How much longer messages may take while there are queries, at the 99th percentile.
const DELAY_FACTOR_MAX: f64 = 2.0;
/// Allowed delay on top of the factor. A message takes half a millisecond, so on a machine with few cores one time
/// slice of another process would dominate the result.
const DELAY_ALLOWANCE_MS: f64 = 0.5;
/// Allowed memory growth of a node, for any number of sessions: a page of 10,000 rows as JSON, plus rows in transit.
const GROWTH_MIB_MAX: u64 = 96;

#[tokio::main]
async fn main() -> ExitCode {
    let mut arguments = std::env::args().skip(1);
    let mut number = |default: u32| {
        let text = arguments.next();
        text.map_or(default, |text| text.parse().expect("a number"))
    };
    let crowd = Crowd {
        clients: number(100_000),
        filters: number(10),
    };
    let cluster = Setup::nodes(3).production_timing().start().await;
    let begun = Instant::now();
    crowd.gather(&cluster).await;
    let gathered = begun.elapsed();
    let resting = peaks(&cluster);

    let mut way = Way::open(&cluster).await;
    let (mut quiet, mut busy) = (Vec::new(), Vec::new());
    let mut questions = Questions::default();
    for _ in 0..TURNS {
        quiet.extend(way.times(&AtomicBool::new(false), MESSAGES).await);
        let ends = Arc::new(AtomicBool::new(false));
        let asking = ask_elsewhere(cluster.node(3).http_address(), questions, ends.clone());
        busy.extend(way.times(&ends, usize::MAX).await);
        questions = asking.join().expect("no panic");
    }

    let (quiet, busy) = (percentiles(&quiet), percentiles(&busy));
    let afterwards = peaks(&cluster);
    let missed = missed(&quiet, &busy, &resting, &afterwards);
    let report = json!({
        "clients": crowd.clients,
        "subscriptions": u64::from(crowd.clients) * u64::from(crowd.filters),
        "gathering_s": gathered.as_secs(),
        "questions_ms": questions.report(),
        "publish_ms": {"without": quiet, "with": busy},
        "peak_mib": {"before": resting, "after": afterwards},
        "missed": missed,
    });
    println!("{report:#}");
    match missed.is_empty() {
        true => ExitCode::SUCCESS,
        false => ExitCode::FAILURE,
    }
}

/// Describes each limit that was exceeded.
fn missed(quiet: &Value, busy: &Value, resting: &[u64], afterwards: &[u64]) -> Vec<String> {
    let p99 = |times: &Value| times["p99"].as_f64().expect("a number");
    let allowed = DELAY_FACTOR_MAX * p99(quiet) + DELAY_ALLOWANCE_MS;
    let mut missed = Vec::new();
    if p99(busy) > allowed {
        let took = p99(busy);
        missed.push(format!(
            "publishing: p99 {took:.2} ms, allowed {allowed:.2} ms"
        ));
    }
    for (node, (before, after)) in (1..).zip(resting.iter().zip(afterwards)) {
        let grown = after - before;
        if grown > GROWTH_MIB_MAX {
            missed.push(format!(
                "memory: node {node} grew by {grown} MiB, allowed {GROWTH_MIB_MAX}"
            ));
        }
    }
    missed
}

/// The largest resident memory of each node so far, MiB.
fn peaks(cluster: &Cluster) -> Vec<u64> {
    let nodes = cluster.nodes().iter();
    nodes.map(|node| node.peak_resident_bytes() >> 20).collect()
}

/// The measured queries.
const QUESTIONS: [&str; 11] = [
    "/api/v1/clients?_limit=10000",
    "/api/v1/clients?clientid=crowd-000042",
    "/api/v1/clients?_like_clientid=nobody",
    "/api/v1/clients?_gte_mqueue_len=1",
    "/api/v1/subscriptions?_match_topic=all",
    "/api/v1/subscriptions?_match_topic=own%2F42%2F3",
    "/api/v1/subscriptions?topic=hundred%2F42",
    "/api/v1/subscriptions?clientid=crowd-000042",
    "/api/v1/subscriptions?qos=2",
    "/api/v1/routes",
    "/api/v1/routes/own%2F42%2F3",
];

/// The response times of a query, and the size of its last response.
#[derive(Default)]
struct Answers {
    count: u32,
    sum: Duration,
    worst: Duration,
    bytes: usize,
}

/// The measurements of all queries.
#[derive(Default)]
struct Questions([Answers; QUESTIONS.len()]);

impl Questions {
    fn report(&self) -> Value {
        let row = |(question, answers): (&&str, &Answers)| {
            let row = json!({
                "mean": (answers.sum / answers.count).as_millis() as u64,
                "worst": answers.worst.as_millis() as u64,
                "bytes": answers.bytes,
            });
            ((*question).to_owned(), row)
        };
        Value::Object(QUESTIONS.iter().zip(&self.0).map(row).collect())
    }
}

/// Runs the queries at low priority: a real API client would not compete for this machine's CPU.
fn ask_elsewhere(
    node: SocketAddr,
    mut questions: Questions,
    ends: Arc<AtomicBool>,
) -> JoinHandle<Questions> {
    std::thread::spawn(move || {
        // Stops the timing of messages when the queries end, also after a panic.
        let _ends = DropGuard::new(ends, |ends| ends.store(true, Ordering::Relaxed));
        let _ = rustix::process::setpriority_process(None, 10);
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        let asking = ask(Http::new(node), &mut questions);
        runtime.expect("a runtime").block_on(asking);
        questions
    })
}

/// Runs each query `ROUNDS` times.
async fn ask(http: Http, questions: &mut Questions) {
    for (question, answers) in QUESTIONS.iter().zip(&mut questions.0) {
        for _ in 0..ROUNDS {
            let asked = Instant::now();
            let answer = http.get(question).await;
            let took = asked.elapsed();
            assert_eq!(answer.status, 200, "{question}: {}", answer.body);
            answers.count += 1;
            answers.sum += took;
            answers.worst = answers.worst.max(took);
            answers.bytes = answer.body.len();
        }
    }
}
