//! The connectors to and from nats-server.

mod faults;
mod inbound;
mod logins;
mod outbound;
mod progress;

use std::ops::Range;

use raftmq_cluster_tests::{Cluster, Nats, numbered};
use serde_json::{Value, json};

use super::CONNECTORS;

const PORT: u16 = 25_222;

/// A cluster, and a server whose stream `S` has the subjects `mqtt.>`.
async fn with_stream(nodes: u64) -> Option<(Cluster, Nats)> {
    let cluster = Cluster::start(nodes).await;
    let nats = Nats::start(cluster.address().port(PORT)).await?;
    nats.add_stream(stream(json!({}))).await;
    Some((cluster, nats))
}

/// The configuration of the stream `S`, with further fields.
fn stream(mut more: Value) -> Value {
    more["name"] = json!("S");
    more["subjects"] = json!(["mqtt.>"]);
    more
}

fn outbound(url: &str, settings: Value) -> Value {
    // During an election, a cluster of servers drops requests without an answer.
    json!({"name": "out", "url": url, "topics": ["t/#"], "timeout_seconds": 5, "settings": settings})
}

fn inbound(url: &str, settings: Value) -> Value {
    json!({"name": "in", "direction": "in", "url": url, "settings": settings})
}

/// Posts to a route of the connectors at node 1, such as `out/pause`.
async fn order(cluster: &Cluster, path: &str) {
    let answer = cluster
        .node(1)
        .http()
        .post(&format!("{CONNECTORS}/{path}"), &json!({}))
        .await;
    assert_eq!(answer.status, 200, "{answer:?}");
}

/// Stores these numbers in JetStream, with the subject `mqtt.n`.
async fn store_numbers(nats: &Nats, numbers: Range<u64>) {
    let jetstream = async_nats::jetstream::new(nats.client().await);
    let mut acknowledgements = Vec::new();
    for number in numbers {
        acknowledgements.push(
            jetstream
                .publish("mqtt.n", numbered(number))
                .await
                .expect("sent"),
        );
    }
    for acknowledgement in acknowledgements {
        acknowledgement.await.expect("stored");
    }
}
