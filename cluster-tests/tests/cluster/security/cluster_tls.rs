//! Mutual TLS between nodes.

mod rotation;
mod strangers;
mod turning_on;

use std::path::Path;

use raftmq_cluster_tests::{Cluster, Node, SOON, START, Setup, eventually, run_program};
use serde_json::Value;

async fn cluster_ca(folder: &Path, more: &[&str]) {
    let folder = folder.display().to_string();
    let mut arguments = vec!["cluster-ca", "--out", &folder];
    arguments.extend_from_slice(more);
    let ran = run_program(&arguments, &[]).await;
    assert_eq!(ran.code, Some(0), "{ran:?}");
}

const FILES: [(&str, &str); 3] = [
    ("RAFTMQ_RPC_TLS_CA", "ca.crt"),
    ("RAFTMQ_RPC_TLS_CERTIFICATE", "tls.crt"),
    ("RAFTMQ_RPC_TLS_KEY", "tls.key"),
];

fn use_files(node: &mut Node, folder: &Path) {
    for (variable, name) in FILES {
        node.set(variable, &folder.join(name).display().to_string());
    }
}

/// Starts three nodes that share the files in `folder`.
async fn start_with_tls(folder: &Path) -> Cluster {
    let mut cluster = Setup::nodes(3).build();
    for id in cluster.ids() {
        use_files(cluster.node_mut(id), folder);
    }
    cluster.start_all();
    cluster.all_ready().await;
    cluster
}

/// Uses all three kinds of traffic: queries for the state of the links, Raft for the subscription, and a link.
async fn assert_works(cluster: &Cluster, from: u64, to: u64) {
    cluster.links_up().await;
    let mut subscriber = cluster.connect(to, "subscriber").open().await;
    subscriber.subscribed("works", 1).await;
    let publisher = cluster.connect(from, "publisher").open().await;
    publisher.publish("works", 1, "yes").await.expect("PUBACK");
    assert_eq!(&subscriber.next_message(SOON).await.payload[..], b"yes");
    subscriber.disconnect().await;
    publisher.disconnect().await;
}

async fn logged(node: &Node, text: &str) {
    eventually(text, START, async || {
        let log = node.log_text();
        log.contains(text).then_some(()).ok_or(log)
    })
    .await;
}

/// Waits until the doctor of node 1 has `count` findings that contain `text`, and returns them.
async fn findings(cluster: &Cluster, text: &str, count: usize) -> Vec<Value> {
    eventually(text, START, async || {
        let doctor = cluster
            .node(1)
            .http()
            .try_json("/api/v1/cluster/doctor")
            .await?;
        let mut found = doctor["findings"].as_array().expect("a list").clone();
        found.retain(|finding| finding.to_string().contains(text));
        (found.len() == count)
            .then_some(found)
            .ok_or(doctor.to_string())
    })
    .await
}
