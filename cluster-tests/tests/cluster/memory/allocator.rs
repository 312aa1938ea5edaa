//! The allocator returns freed memory to the operating system, also in a node that has become idle.

use std::time::{Duration, Instant};

use raftmq_cluster_tests::{Cluster, RawClient, START, Setup, eventually, packet};

use super::connections::stream;

/// Together they make a node hold 100 MB, in blocks that are too small to return at once.
const CLIENTS: usize = 250;
const SENT_BYTES: usize = 400_000;
/// Idle nodes differ by far less than this, and the clients take far more.
const BURST_BYTES_MIN: u64 = 60_000_000;
/// The node's own growth since its start.
const KEPT_BYTES_MAX: u64 = 25_000_000;

/// Lets clients send all but the last byte of a large packet, and leave.
async fn burst(cluster: &Cluster, idle_bytes: u64) {
    let node = cluster.node(1);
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
}

#[tokio::test]
async fn the_variable_of_the_allocator_overrules_a_small_budget() {
    let setup = Setup::nodes(1).set("RAFTMQ_NODE_MAX_MEMORY", "1000MiB");
    let cluster = setup.set("MIMALLOC_PURGE_DELAY", "-1").start().await;
    let idle_bytes = cluster.node(1).resident_bytes();
    burst(&cluster, idle_bytes).await;
    // By default, this is time enough for each budget.
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert!(cluster.node(1).resident_bytes() > idle_bytes + BURST_BYTES_MIN);
}

/// The number of pages that the system has given to a process, from proc(5).
fn minor_faults(process: u32) -> u64 {
    let stat = std::fs::read_to_string(format!("/proc/{process}/stat")).expect("a process");
    let (_, after_name) = stat.rsplit_once(") ").expect("a name");
    let field = after_name.split(' ').nth(7).expect("the field minflt");
    field.parse().expect("a number")
}

#[tokio::test]
async fn with_a_small_budget_a_node_reuses_the_memory_of_large_messages() {
    const MESSAGES: u16 = 500;
    const PAYLOAD_BYTES: usize = 256 << 10;
    const PAGES_OF_MESSAGE: u64 = 64;
    let setup = Setup::nodes(1).set("RAFTMQ_NODE_MAX_MEMORY", "1000MiB");
    let cluster = setup.start().await;
    let faults_before = minor_faults(cluster.node(1).pid());
    let began = Instant::now();
    stream(&cluster, MESSAGES, PAYLOAD_BYTES).await;
    let faults = minor_faults(cluster.node(1).pid()) - faults_before;
    // Each round of 100 ms can return the buffers of a few messages.
    let rounds = began.elapsed().as_millis() as u64 / 100;
    let faults_max = (u64::from(MESSAGES) / 4 + 4 * rounds) * PAGES_OF_MESSAGE;
    println!("{faults} faults, at most {faults_max}");
    assert!(faults < faults_max, "{faults} faults in {rounds} rounds");
}

mod timed {
    use raftmq_cluster_tests::bound;

    use super::*;

    async fn returns_memory(budget: &str, deadline: Duration) {
        let setup = Setup::nodes(1).set("RAFTMQ_NODE_MAX_MEMORY", budget);
        let cluster = setup.start().await;
        let idle_bytes = cluster.node(1).resident_bytes();
        // The delay counts from the oldest freed block, so a single burst can return early by chance.
        for _ in 0..4 {
            burst(&cluster, idle_bytes).await;
            eventually("the memory returns", bound(deadline), async || {
                let kept_bytes = cluster.node(1).resident_bytes().saturating_sub(idle_bytes);
                let has_returned = kept_bytes < KEPT_BYTES_MAX;
                has_returned.then_some(()).ok_or(kept_bytes.to_string())
            })
            .await;
        }
    }

    /// The allocator waits for a second, and the node asks it twice a second.
    #[tokio::test]
    async fn an_idle_node_returns_freed_memory_after_a_second() {
        returns_memory("4GiB", Duration::from_millis(2_500)).await;
    }

    #[tokio::test]
    async fn with_a_small_budget_a_node_returns_freed_memory_sooner() {
        returns_memory("1000MiB", Duration::from_millis(400)).await;
    }
}
