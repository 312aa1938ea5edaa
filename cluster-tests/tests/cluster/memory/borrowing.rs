//! Connections borrow the room that the table and the queues leave free, and never more.

use futures::future::join_all;
use raftmq_cluster_tests::{RawClient, START, Setup, eventually, packet};
use rustix::process::{Resource, getrlimit, setrlimit};

use super::of_part;

const BUDGET_BYTES: usize = 64 << 20;
/// The cost of a plain connection.
const CONNECTION_BYTES: usize = 6_000;
const MESSAGES: usize = 10;
const PAYLOAD_BYTES: usize = 500_000;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connections_take_the_free_room_and_table_and_queues_keep_their_data() {
    let mut files = getrlimit(Resource::Nofile);
    files.current = files.maximum;
    setrlimit(Resource::Nofile, files).expect("the hard limit of open files");
    let setup = Setup::nodes(3).set("RAFTMQ_NODE_MAX_MEMORY", &BUDGET_BYTES.to_string());
    let cluster = setup.set("RAFTMQ_NODE_MEMORY_PERCENT", "30").start().await;
    let away = cluster.connect(2, "away").persistent().open().await;
    away.subscribed("kept/#", 1).await;
    away.disconnect().await;
    let publisher = cluster.connect(2, "publisher").open().await;
    for number in 0..MESSAGES {
        let (topic, payload) = (format!("kept/{number}"), vec![number as u8; PAYLOAD_BYTES]);
        assert_eq!(publisher.publish_retained(&topic, 1, payload).await, Ok(0));
    }
    eventually("node 1 counts the messages", START, async || {
        let used = of_part(cluster.node(1), "used_bytes", "table").await;
        (used > (MESSAGES * PAYLOAD_BYTES) as u64)
            .then_some(())
            .ok_or(used.to_string())
    })
    .await;
    let share = of_part(cluster.node(3), "limit_bytes", "table").await;

    let connect = async |number: usize| {
        let mut client = RawClient::open(cluster.node(1).mqtt()).await;
        client
            .send(&packet::connect(5, &format!("d{number}"), true, 0))
            .await;
        let connack = client.next_frame(START).await?;
        (connack.connack_code() == 0).then_some(client)
    };
    let (mut open, mut tried) = (Vec::new(), 0);
    while open.len() == tried {
        open.extend(
            join_all((tried..tried + 100).map(connect))
                .await
                .into_iter()
                .flatten(),
        );
        tried += 100;
    }
    let percent = 100 * open.len() * CONNECTION_BYTES / BUDGET_BYTES;
    assert!((25..50).contains(&percent), "{} connections", open.len());
    eventually("a smaller table on another node", START, async || {
        let limit = of_part(cluster.node(3), "limit_bytes", "table").await;
        (limit < share).then_some(()).ok_or(limit.to_string())
    })
    .await;

    let mut away = cluster.connect(3, "away").persistent().open().await;
    for number in 0..MESSAGES {
        assert_eq!(away.next_message(START).await.payload[0], number as u8);
    }
    let all = "/api/v1/retains/matching?topic_filter=kept/%23&dry_run=true";
    assert_eq!(
        cluster.node(3).http().delete(all).await.json()["count"],
        MESSAGES
    );
}
