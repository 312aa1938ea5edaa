//! Nodes in a control group of 256 MB survive each kind of careless client, serve others meanwhile, and start again.

mod abandoned_sessions;
mod allocator;
mod backup;
mod borrowing;
mod connections;
mod http;
mod idle;
mod loads;
mod mixed;
mod password_hashes;
mod routes;
mod table;
mod transports;
mod upgrade;

use raftmq_cluster_tests::{Cluster, Node, Setup};

const CAP_BYTES: u64 = 256_000_000;

/// Starts the nodes, each under the cap. `None`: the test is left out.
async fn capped(setup: Setup) -> Option<Cluster> {
    start_capped(setup.build()).await
}

async fn start_capped(mut cluster: Cluster) -> Option<Cluster> {
    for id in cluster.ids() {
        cluster.node_mut(id).cap_memory(CAP_BYTES)?;
    }
    cluster.start_all();
    cluster.all_ready().await;
    Some(cluster)
}

/// One of a node's metrics `raftmq_memory_...` for a part of its budget.
async fn of_part(node: &Node, name: &str, part: &str) -> u64 {
    let path = format!("/api/v1/metrics/prometheus/{}", node.id());
    let (text, label) = (
        node.http().get(&path).await.body,
        format!("part=\"{part}\""),
    );
    let is_it =
        |line: &&str| line.starts_with(&format!("raftmq_memory_{name}{{")) && line.contains(&label);
    let value = text
        .lines()
        .find(is_it)
        .and_then(|it| it.rsplit(' ').next()?.parse().ok());
    value.unwrap_or_else(|| panic!("no {name} of {part}: {text}"))
}

/// Checks that no node was killed. Then kills them all, and waits until they serve again under the same cap.
async fn survives_and_restarts(cluster: &mut Cluster) {
    for id in cluster.ids() {
        assert!(cluster.node_mut(id).is_running(), "node {id} was killed");
        let peak = cluster.node(id).peak_resident_bytes();
        println!("node {id} had at most {} MB", peak / 1_000_000);
    }
    cluster.kill_all();
    cluster.start_all();
    cluster.all_ready().await;
}
