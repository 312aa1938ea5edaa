//! Changes of a stream that meet each other, or its readers.

use raftmq_cluster_tests::{Cluster, NumberedStream, SOON};
use serde_json::json;

use super::{STREAMS, add_stream, publish_numbers};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_on_three_nodes_at_once_all_take_effect() {
    let cluster = Cluster::start(3).await;
    add_stream(&cluster, "s", "t").await;
    let path = format!("{STREAMS}/s");
    // The protocol of a new cluster settles within moments, and this request waits for that.
    let settled = cluster
        .node(1)
        .http()
        .put("/api/v1/stream_times/repair")
        .await;
    assert_eq!(settled.status, 200, "{settled:?}");
    for round in 1..=10 {
        let changes = [
            ("topics", json!([format!("t/{round}")])),
            ("max_bytes", json!(round << 20)),
            ("max_age_seconds", json!(round * 100)),
        ];
        let change = async |node: u64| {
            let (field, value) = &changes[node as usize - 1];
            let answer = cluster
                .node(node)
                .http()
                .put_json(&path, &json!({*field: value}))
                .await;
            assert_eq!(answer.status, 200, "{answer:?}");
        };
        tokio::join!(change(1), change(2), change(3));
        let stream = cluster.node(1).http().json(&path).await;
        for (field, value) in &changes {
            assert_eq!(&stream[field], value, "{stream}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_durable_reader_gets_a_stream_that_is_added_again_from_its_beginning() {
    let cluster = Cluster::start(1).await;
    add_stream(&cluster, "s", "t").await;
    let readers = [
        ("offline", "$stream/s"),
        ("late", "$stream/s@latest/t"),
        ("worker", "$share/g/$stream/s"),
        ("repeating", "$stream/s"),
    ];
    let connect = |id| cluster.connect(1, id).persistent().open();
    for (id, filter) in readers {
        let reader = connect(id).await;
        reader.subscribed(filter, 1).await;
        reader.disconnect().await;
    }
    let deleted = cluster.node(1).http().delete(&format!("{STREAMS}/s")).await;
    assert_eq!(deleted.status, 200, "{deleted:?}");
    add_stream(&cluster, "s", "t").await;
    let publisher = cluster.connect(1, "publisher").open().await;
    publish_numbers(&publisher, "t", 0..=9).await;
    for (id, filter) in readers {
        let mut reader = connect(id).await;
        if id == "repeating" {
            reader.subscribed(filter, 1).await;
        }
        let received = NumberedStream::receive(&mut reader, 9, SOON).await;
        received.assert_exactly(10);
    }
}
