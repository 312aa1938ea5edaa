//! The allocator returns freed memory to the operating system, also in a node that has become idle.

use std::time::Duration;

use raftmq_cluster_tests::{Cluster, RawClient, START, Setup, eventually, packet};

/// Together they make a node hold 100 MB.
const CLIENTS: usize = 100;
const SENT_BYTES: usize = 1_000_000;
/// Idle nodes differ by far less than this, and the clients take far more.
const BURST_BYTES_MIN: u64 = 60_000_000;
/// The node's own growth since its start.
const KEPT_BYTES_MAX: u64 = 25_000_000;

/// Lets clients send all but the last byte of a large packet, and leave. Returns the node's resident bytes before that.
async fn burst(cluster: &Cluster) -> u64 {
    let node = cluster.node(1);
    let idle_bytes = node.resident_bytes();
    let publish = packet::publish(4, "t", 0, 0, &vec![1; SENT_BYTES]);
    let mut clients = Vec::new();
    for number in 0..CLIENTS {
        let (mut client, _) = RawClient::connect(node.mqtt(), 4, &number.to_string(), true).await;
        client.send(&publish[..publish.len() - 1]).await;
        clients.push(client);
    }
    eventually("the node holds the packets", START, async || {
        let grown_bytes = node.resident_bytes().saturating_sub(idle_bytes);
        let holds_them = grown_bytes > BURST_BYTES_MIN;
        holds_them.then_some(()).ok_or(grown_bytes.to_string())
    })
    .await;
    idle_bytes
}

#[tokio::test]
async fn the_variable_of_the_allocator_overrules_a_small_budget() {
    let setup = Setup::nodes(1).set("RAFTMQ_NODE_MAX_MEMORY", "1000MiB");
    let cluster = setup.set("MIMALLOC_PURGE_DELAY", "-1").start().await;
    let idle_bytes = burst(&cluster).await;
    // By default, this is time enough for each budget.
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert!(cluster.node(1).resident_bytes() > idle_bytes + BURST_BYTES_MIN);
}

mod timed {
    use raftmq_cluster_tests::bound;

    use super::*;

    async fn returns_memory(budget: &str, deadline: Duration) {
        let setup = Setup::nodes(1).set("RAFTMQ_NODE_MAX_MEMORY", budget);
        let cluster = setup.start().await;
        let idle_bytes = burst(&cluster).await;
        eventually("the memory returns", bound(deadline), async || {
            let kept_bytes = cluster.node(1).resident_bytes().saturating_sub(idle_bytes);
            let has_returned = kept_bytes < KEPT_BYTES_MAX;
            has_returned.then_some(()).ok_or(kept_bytes.to_string())
        })
        .await;
    }

    /// The allocator waits for a second, and the node asks it twice a second.
    #[tokio::test]
    async fn an_idle_node_returns_freed_memory_after_a_second() {
        returns_memory("4GiB", Duration::from_millis(2_500)).await;
    }

    #[tokio::test]
    async fn with_a_small_budget_a_node_returns_freed_memory_at_once() {
        returns_memory("1000MiB", Duration::from_millis(500)).await;
    }
}
