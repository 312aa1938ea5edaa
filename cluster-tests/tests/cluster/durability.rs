//! Acknowledged data is durable (G3): queues, messages in flight and packet identifiers survive the death of any or all
//! nodes, and the loss of a disk.
//!
//! The tests with random faults print their seed. For a long run:
//! `RAFTMQ_KILLS=300 cargo nextest run --cargo-profile ci --workspace -P long -E 'test(/durability::(kills|partition)/)'`

mod backlogs;
mod broadcasts;
mod dead_node;
mod disk_use;
mod exactly_once;
mod fleet_backlogs;
mod full_answers;
mod held;
mod kills;
mod limits;
mod load;
mod one_node;
mod partition;
mod per_listener;
mod room;
mod small_disks;
mod wills;

use std::ops::Range;

use raftmq_cluster_tests::{
    Client, Cluster, Connect, NumberedStream, SOON, START, eventually, numbered, within,
};

/// The number of faults. `RAFTMQ_KILLS` overrides the default for long runs.
fn kills_or(default: usize) -> usize {
    std::env::var("RAFTMQ_KILLS").map_or(default, |kills| {
        kills.parse().expect("RAFTMQ_KILLS is a number")
    })
}

/// Creates an offline persistent session that subscribes with QoS 2.
async fn subscribe_and_leave(connect: Connect, filter: &str) {
    let client = connect.persistent().open().await;
    client.subscribed(filter, 2).await;
    client.disconnect().await;
}

/// Publishes these numbers, and waits until all are acknowledged.
async fn publish_all(publisher: &Client, topic: &str, qos: u8, numbers: Range<u64>) {
    let mut waiting = Vec::new();
    for number in numbers {
        let sent = publisher.submit(topic, qos, false, numbered(number)).await;
        waiting.push(sent.expect("connected"));
    }
    for acknowledged in waiting {
        assert_eq!(within("PUBACK", SOON, acknowledged.wait()).await, Ok(0));
    }
}

/// Resumes a session, and expects the numbers below `count`, each once and in order.
async fn resumes_with(connect: Connect, count: u64) -> Client {
    let mut client = connect.persistent().open().await;
    assert!(client.session_present());
    NumberedStream::receive(&mut client, count - 1, SOON)
        .await
        .assert_exactly(count);
    client
}

/// Waits until node `asked` shows the client as offline. For a client of a dead node, that node is then declared down.
async fn is_offline(cluster: &Cluster, asked: u64, id: &str) {
    let path = format!("/api/v1/clients/{id}/online");
    eventually(&format!("{id} is offline"), START, async || {
        let online = cluster.node(asked).http().try_json(&path).await?;
        (online == false).then_some(()).ok_or(online.to_string())
    })
    .await;
}

/// Waits until all nodes report equal hashes of their replicated state.
async fn replicas_agree(cluster: &Cluster) {
    eventually("equal replicas", START, async || {
        let answer = cluster
            .node(1)
            .http()
            .try_json("/api/v1/cluster/consistency")
            .await?;
        (answer["consistent"] == true)
            .then_some(())
            .ok_or(answer.to_string())
    })
    .await;
}
