//! The histograms count each operation once, and agree with the times that a client measures.

use std::time::Instant;

use raftmq_cluster_tests::{Cluster, START, eventually};
use serde_json::json;

use crate::streams::add_stream_with;

const MESSAGES: u32 = 20;

/// The value of each series that begins with `name`, on all nodes.
async fn values(cluster: &Cluster, name: &str) -> Vec<f64> {
    let text = cluster
        .node(1)
        .http()
        .get("/api/v1/metrics/prometheus")
        .await
        .body;
    let lines = text.lines().filter(|line| line.starts_with(name));
    lines
        .filter_map(|line| line.rsplit(' ').next()?.parse().ok())
        .collect()
}

/// The count and the sum of a histogram.
async fn totals(cluster: &Cluster, operation: &str) -> (f64, f64) {
    let total = async |part| {
        let name = format!("raftmq_{operation}_duration_seconds_{part}");
        values(cluster, &name).await.into_iter().sum::<f64>()
    };
    (total("count").await, total("sum").await)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_connect_and_each_durable_message_is_timed_once() {
    let cluster = Cluster::start(3).await;
    let began = Instant::now();
    let archive = cluster.connect(3, "archive").persistent().open().await;
    let screen = cluster.connect(3, "screen").open().await;
    let sensor = cluster.connect(2, "sensor").persistent().open().await;
    let connecting = began.elapsed().as_secs_f64();
    archive.subscribed("stored", 2).await;
    screen.subscribed("live", 1).await;
    assert_eq!(sensor.publish("live", 1, "not durable").await, Ok(0));
    let began = Instant::now();
    for _ in 0..MESSAGES / 2 {
        assert_eq!(sensor.publish("stored", 1, "1").await, Ok(0));
        assert_eq!(sensor.publish_retained("stored", 2, "2").await, Ok(0));
    }
    let publishing = began.elapsed().as_secs_f64();
    for (operation, expected, waited) in [
        ("connect", 3, connecting),
        ("durable_publish", MESSAGES, publishing),
    ] {
        let (count, seconds) = totals(&cluster, operation).await;
        assert_eq!(count, f64::from(expected), "{operation}");
        // A wrong unit is off by a thousand.
        assert!(
            (waited / 100.0..waited).contains(&seconds),
            "{operation}: {seconds} of {waited}"
        );
    }
    for operation in ["commit", "disk_flush"] {
        assert!(
            totals(&cluster, operation).await.0 >= f64::from(MESSAGES),
            "{operation}"
        );
    }
    eventually("round trips of all pairs", START, async || {
        let sums = values(&cluster, "raftmq_peer_round_trip_duration_seconds_sum").await;
        let measured = sums.iter().filter(|sum| **sum > 0.0).count();
        (measured == 6).then_some(()).ok_or(format!("{sums:?}"))
    })
    .await;
    let recent = cluster
        .node(1)
        .http()
        .json("/api/v1/cluster/latencies")
        .await;
    assert_eq!(recent["cluster"][0]["count"], MESSAGES, "{recent}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_durable_message_that_fails_counts_against_the_slo() {
    let cluster = Cluster::start(1).await;
    let stream = json!({"name": "s", "topics": ["t"], "max_bytes": 65_536, "when_full": "refuse"});
    add_stream_with(&cluster, stream).await;
    let sensor = cluster.connect(1, "sensor").open().await;
    assert_eq!(sensor.publish("$SYS/denied", 1, "1").await, Ok(0x87));
    let mut stored = 0.0;
    while sensor.publish("t", 1, vec![b'x'; 3_000]).await == Ok(0) {
        stored += 1.0;
    }
    let buckets = values(&cluster, "raftmq_durable_publish_duration_seconds_bucket").await;
    assert_eq!(buckets[buckets.len() - 2..], [stored, stored + 1.0]);
}
