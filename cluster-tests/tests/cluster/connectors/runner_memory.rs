//! The messages that wait for a target are on disk: neither the outage nor the recovery needs memory for them.

use raftmq_cluster_tests::{Cluster, HookServer, RawClient, START, eventually, kind, packet};
use serde_json::json;

use super::runner::connected;

const GROWTH_BYTES_MAX: u64 = 100_000_000;
const IN_FLIGHT: u16 = 500;

async fn publish(client: &mut RawClient, count: u64, payload: &[u8]) {
    let packets = (1..=IN_FLIGHT).flat_map(|id| packet::publish(4, "t/1", 1, id, payload));
    let packets: Vec<u8> = packets.collect();
    for _ in 0..count / u64::from(IN_FLIGHT) {
        client.send(&packets).await;
        for _ in 0..IN_FLIGHT {
            assert_eq!(
                client.next_frame(START).await.expect("PUBACK").kind(),
                kind::PUBACK
            );
        }
    }
}

/// Only a pause fails, because the rate depends on the machine.
async fn receive(server: &HookServer, count: u64) {
    let mut received = 0;
    while received < count {
        let batch = eventually("more messages", START, async || {
            let batch: usize = (server.take_log().iter())
                .filter(|request| request.status == 200)
                .map(|request| request.body.matches("\"sequence\"").count())
                .sum();
            (batch > 0)
                .then_some(batch as u64)
                .ok_or(format!("{received} of {count}"))
        });
        received += batch.await;
    }
}

#[tokio::test]
async fn a_backlog_needs_no_memory() {
    // Both backlogs are larger than the bound.
    let (nodes, count, payload) = match std::env::var_os("RAFTMQ_LONG") {
        Some(_) => (3, 5_000_000, vec![b'x'; 100]),
        None => (1, 100_000, vec![b'x'; 1_500]),
    };
    let cluster = Cluster::start(nodes).await;
    let server = connected(&cluster, json!({})).await;
    let (mut client, _) = RawClient::connect(cluster.node(1).mqtt(), 4, "device", true).await;
    publish(&mut client, 1_000, &payload).await;
    receive(&server, 1_000).await;
    let usual: Vec<_> = cluster
        .nodes()
        .iter()
        .map(|node| node.resident_bytes())
        .collect();

    drop(server);
    publish(&mut client, count, &payload).await;
    let (server, _) = super::http_target(&cluster).await;
    receive(&server, count).await;
    for (node, usual) in cluster.nodes().iter().zip(usual) {
        let peak = node.peak_resident_bytes();
        println!(
            "node {}: {usual} bytes before the outage, at most {peak} since",
            node.id()
        );
        assert!(
            peak - usual <= GROWTH_BYTES_MAX,
            "from {usual} to {peak} bytes"
        );
    }
}
