//! Measures the CPU time that three nodes together spend on one search of `/clients`, beyond their idle load.
//!
//! `cargo build --profile dist --workspace --bins && target/dist/search_cost [offline sessions] [connections]`

use std::time::{Duration, Instant};

use raftmq_cluster_tests::{Cluster, Crowd, RawClient, SOON, Setup, packet};

/// Each search is repeated for this long, because the kernel reports CPU time in steps of 10 ms.
const PERIOD: Duration = Duration::from_secs(2);

/// Each is asked as the dashboard does: for 100 rows, and their total.
const SEARCHES: [&str; 16] = [
    "connected=true",
    "connected=false",
    "username=nobody",
    "ip_address=192.0.2.1",
    "listener=tls",
    "clean_start=true",
    "session_present=true",
    "proto_ver=5",
    "_like_clientid=4242",
    "_like_username=body",
    "_gte_created_at=0",
    "_lte_connected_at=1",
    "_gte_mqueue_len=1",
    "_sort=-mqueue_len",
    "_sort=connected_at",
    "_sort=-connected_at",
];

#[tokio::main]
async fn main() {
    let mut numbers = std::env::args()
        .skip(1)
        .map(|text| text.parse().expect("a number"));
    let clients = numbers.next().unwrap_or(200_000);
    let cluster = Setup::nodes(3).production_timing().start().await;
    Crowd {
        clients,
        filters: 2,
    }
    .gather(&cluster)
    .await;
    let mut connections = Vec::new();
    for number in 0..numbers.next().unwrap_or(3_600) {
        let mut client = RawClient::open(cluster.nodes()[number as usize % 3].mqtt()).await;
        client
            .send(&packet::connect(4, &format!("online-{number}"), true, 0))
            .await;
        client.next_frame(SOON).await.expect("a CONNACK");
        connections.push(client);
    }
    tokio::time::sleep(PERIOD).await;
    let before_ms = cpu_ms(&cluster);
    tokio::time::sleep(PERIOD).await;
    let idle_ms_per_second = (cpu_ms(&cluster) - before_ms) / PERIOD.as_secs_f64();
    for search in SEARCHES {
        let path = format!("/api/v1/clients?{search}&_limit=100&_total=true");
        let before_ms = cpu_ms(&cluster);
        let began = Instant::now();
        let mut requests = 0;
        while began.elapsed() < PERIOD {
            let answer = cluster.node(1).http().get(&path).await;
            assert_eq!(
                (answer.status, answer.header("x-unreachable-nodes")),
                (200, None),
                "{search}"
            );
            requests += 1;
        }
        let spent_ms =
            cpu_ms(&cluster) - before_ms - idle_ms_per_second * began.elapsed().as_secs_f64();
        println!("{search:24}{:6.0} ms", spent_ms / f64::from(requests));
    }
}

/// The user and system time of all nodes: the fields 14 and 15 of `/proc/PID/stat`.
fn cpu_ms(cluster: &Cluster) -> f64 {
    let mut ticks = 0.0;
    for node in cluster.nodes() {
        let stat =
            std::fs::read_to_string(format!("/proc/{}/stat", node.pid())).expect("a running node");
        let (_, from_third) = stat.rsplit_once(") ").expect("the name of the program");
        let times = from_third.split(' ').skip(11).take(2);
        ticks += times
            .map(|field| field.parse::<f64>().expect("a number"))
            .sum::<f64>();
    }
    ticks * 10.0
}
