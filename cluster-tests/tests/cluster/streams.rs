//! Streams: history on disk, readable from any point. The aids here use the same HTTP routes as `raftmq ctl stream`.

mod access;
mod backup;
mod bad_jobs;
mod capture;
mod changes;
mod consent;
mod ctl;
mod damage;
mod dead_letters;
mod durability;
mod files;
mod http;
mod message_storage;
mod ordered;
mod presence;
mod raw_reader;
mod reading;
mod tenants;
mod tight_disk;
mod workers;

use std::assert_matches;
use std::ops::RangeInclusive;

use raftmq_cluster_tests::{Client, Cluster, START, eventually, numbered, within};
use serde_json::{Value, json};

const STREAMS: &str = "/api/v1/streams";

/// Adds a stream with one filter and the default limits.
pub(crate) async fn add_stream(cluster: &Cluster, name: &str, filter: &str) -> Value {
    add_stream_with(cluster, json!({"name": name, "topics": [filter]})).await
}

/// Adds a stream at node 1. A new cluster refuses until it uses the newest protocol.
pub(crate) async fn add_stream_with(cluster: &Cluster, definition: Value) -> Value {
    eventually("a cluster that takes streams", START, async || {
        let answer = cluster.node(1).http().post(STREAMS, &definition).await;
        if answer.status == 503 || answer.body.contains("change_refused") {
            return Err(answer.body);
        }
        assert_matches!(answer.status, 200 | 201, "{answer:?}");
        Ok(answer.json())
    })
    .await
}

/// Waits until `node` shows `last` as the stream's last sequence number. Returns the stream as the API shows it.
pub(crate) async fn wait_for_last(cluster: &Cluster, node: u64, name: &str, last: u64) -> Value {
    let (http, path) = (cluster.node(node).http(), format!("{STREAMS}/{name}"));
    let what = format!("number {last} of {name} on node {node}");
    eventually(&what, START, async || {
        let stream = http.try_json(&path).await?;
        match stream["last_sequence"] == last {
            true => Ok(stream),
            false => Err(stream.to_string()),
        }
    })
    .await
}

/// All messages of a stream, as the pages of `node` show them. Repeats a request that fails.
pub(crate) async fn read_all(cluster: &Cluster, node: u64, name: &str) -> Vec<Value> {
    let (mut messages, mut from) = (Vec::new(), "earliest".to_owned());
    loop {
        let path = format!("{STREAMS}/{name}/messages?from={from}&limit=1000");
        let http = cluster.node(node).http();
        let mut page = eventually(&path, START, async || http.try_json(&path).await).await;
        messages.append(page["items"].as_array_mut().expect("a list"));
        if page["at_end"] == true {
            return messages;
        }
        from = page["next"].to_string();
    }
}

/// Publishes these numbers as payloads with QoS 1, and waits until all are acknowledged. In a new stream, the numbers
/// from 1 on equal the sequence numbers.
pub(crate) async fn publish_numbers(publisher: &Client, topic: &str, numbers: RangeInclusive<u64>) {
    let mut waiting = Vec::new();
    for number in numbers {
        let sent = publisher.submit(topic, 1, false, numbered(number)).await;
        waiting.push(sent.expect("a connection"));
    }
    for acknowledged in waiting {
        assert_eq!(within("PUBACK", START, acknowledged.wait()).await, Ok(0));
    }
}
