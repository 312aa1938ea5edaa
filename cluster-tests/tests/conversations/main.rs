//! Model-based tests of real nodes. A seed generates a conversation of several clients: CONNECT, SUBSCRIBE,
//! UNSUBSCRIBE, PUBLISH, AUTH, DISCONNECT, protocol violations and lost connections.
//!
//! - `generator` and `invalid_packets` generate valid and invalid packets;
//! - `model` predicts responses and deliveries from the standard, without sockets and time;
//! - `conversation`, `client` and `final_checks` run the conversation and compare.
//!
//! `RAFTMQ_SEED` replays one conversation. `RAFTMQ_FUZZ_SECONDS` runs random ones for that long.

mod authentication;
mod client;
mod conversation;
mod final_checks;
mod generator;
mod invalid_packets;
mod misbehaving;
mod model;
mod transcript;
mod wire;

use std::{
    cell::Cell,
    env,
    rc::Rc,
    time::{Duration, Instant},
};

use raftmq_cluster_tests::{Cluster, Setup};
use tokio::task::{JoinSet, LocalSet};

/// The default duration of a test.
const SECONDS: u64 = 6;
/// Concurrent conversations.
const TABLES: usize = 4;

fn number(variable: &str) -> Option<u64> {
    let text = env::var(variable).ok()?;
    Some(text.parse().expect("a number"))
}

async fn cluster(nodes: u64) -> (Cluster, tempfile::TempDir) {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let users = format!("[users]\n{}", authentication::users().await);
    let startups = "rmqtt-retainer,rmqtt-shared-subscription,raftmq-auth-scram";
    // The model knows only the window that a Receive Maximum gives.
    let setup = Setup::nodes(nodes)
        .allow_anonymous()
        .set("RAFTMQ_MQTT_MIN_INFLIGHT", "1000");
    let setup = setup.plugins(folder.path(), startups, &[("raftmq-auth-scram", &users)]);
    let cluster = setup.start().await;
    // The model knows no messages that wait for a link.
    cluster.links_up().await;
    (cluster, folder)
}

/// Waits for all conversations. The first failure aborts the others.
async fn all_end_well(tables: &mut JoinSet<()>) {
    let mut failure = None;
    while let Some(ended) = tables.join_next().await {
        if let Err(error) = ended
            && failure.is_none()
        {
            failure = Some(error);
            tables.abort_all();
        }
    }
    assert!(failure.is_none(), "{failure:?}: see the conversation above");
}

/// Plays conversations until the time is over, each with a seed of its own.
async fn play(nodes: u64) {
    let (cluster, _folder) = cluster(nodes).await;
    let cluster = Rc::new(cluster);
    if let Some(seed) = number("RAFTMQ_SEED") {
        return conversation::converse(&cluster, seed).await;
    }
    let asked = number("RAFTMQ_FUZZ_SECONDS");
    let time = Duration::from_secs(asked.unwrap_or(SECONDS));
    // By default each run uses the same seeds.
    let first = asked.map_or(1, |_| u64::from(rand::random::<u32>()) << 16);
    let (next, end) = (Rc::new(Cell::new(first)), Instant::now() + time);
    let mut tables = JoinSet::new();
    let place = LocalSet::new();
    for _ in 0..TABLES {
        let (cluster, next) = (cluster.clone(), next.clone());
        let table = async move {
            while Instant::now() < end {
                let seed = next.replace(next.get() + 1);
                conversation::converse(&cluster, seed).await;
            }
        };
        tables.spawn_local_on(table, &place);
    }
    place.run_until(all_end_well(&mut tables)).await;
    let played = next.get() - first;
    println!("{played} conversations with {nodes} nodes from RAFTMQ_SEED={first}");
    cluster.all_ready().await;
    for node in cluster.nodes() {
        let log = node.log_text();
        assert!(!log.contains("panicked"), "{log}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_node_keeps_to_the_standard_whatever_clients_say() {
    play(1).await;
}

/// Each connection goes to a random node.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_nodes_keep_to_the_standard_whatever_clients_say() {
    play(3).await;
}
