//! Features at their limits, combined at random. A feature that takes memory belongs into [`Load::ALL`].

use std::time::Duration;

use raftmq_cluster_tests::{Node, Seed, Setup, rounds};

use super::loads::{Load, Stage};
use super::{capped, survives_and_restarts};

/// The most that a node may grow beyond its accounts: the buffers of the streams, the allocator, and code that is loaded
/// on its first use.
const UNCOUNTED_BYTES_MAX: u64 = 80_000_000;

async fn counted_bytes(node: &Node) -> u64 {
    let path = format!("/api/v1/metrics/prometheus/{}", node.id());
    let metrics = node.http().try_get(&path).await;
    let metrics = metrics.map(|it| it.body).unwrap_or_default();
    let used = metrics
        .lines()
        .filter(|it| it.starts_with("raftmq_memory_used_bytes{"));
    used.filter_map(|it| it.rsplit(' ').next()?.parse::<u64>().ok())
        .sum()
}

/// Keeps the highest sum of each node's accounts, until it is dropped.
async fn follow_accounts(nodes: &[Node], highest: &mut [u64]) {
    let mut pace = tokio::time::interval(Duration::from_millis(500));
    loop {
        pace.tick().await;
        for (node, highest) in nodes.iter().zip(&mut *highest) {
            *highest = counted_bytes(node).await.max(*highest);
        }
    }
}

async fn play(nodes: u64, loads: &[Load], seed: Seed) {
    println!("{loads:?} on {nodes} nodes");
    // The setting puts the user name into each message.
    let names_publishers = loads.contains(&Load::LongNames).to_string();
    let setup = Setup::nodes(nodes).set("RAFTMQ_MQTT_ADD_PUBLISHER_PROPERTIES", &names_publishers);
    let Some(mut cluster) = capped(setup).await else {
        return;
    };
    let idle = Vec::from_iter(cluster.nodes().iter().map(Node::resident_bytes));
    let (mut stage, mut counted) = (Stage::new(seed), vec![0; idle.len()]);
    tokio::select! {
        () = stage.play(&cluster, loads) => {}
        () = follow_accounts(cluster.nodes(), &mut counted) => {}
    }
    for ((node, idle), counted) in cluster.nodes().iter().zip(idle).zip(counted) {
        let counted = counted.max(counted_bytes(node).await);
        let grown = node.peak_resident_bytes() - idle;
        let found = format!("node {} grew by {grown}, and counted {counted}", node.id());
        println!("{found}");
        assert!(counted > 0, "{found}");
        assert!(grown <= counted + UNCOUNTED_BYTES_MAX, "{found}");
    }
    survives_and_restarts(&mut cluster).await;
    stage.check_streams(&cluster).await;
}

/// The two halves together have each load.
async fn play_half(half: usize) {
    let (mut seed, mut loads) = (Seed::numbered(1), Load::ALL);
    seed.shuffle(&mut loads);
    let halves = Vec::from_iter(loads.chunks(loads.len().div_ceil(2)));
    play(1, halves[half], seed).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn half_of_the_loads_stay_within_the_accounts() {
    play_half(0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_other_half_stays_within_the_accounts() {
    play_half(1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn long_names_stay_within_the_accounts() {
    play(1, &[Load::LongNames], Seed::numbered(1)).await;
}

mod long {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "long: scripts/test --long runs it"]
    async fn any_loads_stay_within_the_accounts_of_three_nodes() {
        let mut seed = Seed::new();
        for _ in 0..rounds(5) {
            let mut loads = Load::ALL;
            seed.shuffle(&mut loads);
            let count = 3 + seed.below(loads.len() - 2);
            play(3, &loads[..count], seed.fork()).await;
        }
    }
}
