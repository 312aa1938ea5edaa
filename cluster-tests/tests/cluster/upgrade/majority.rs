//! Two of three nodes are enough to open the data of a release, and to migrate it.

use std::io::ErrorKind;

use raftmq_cluster_tests::{Cluster, Http, START, eventually};

/// The nodes that start first.
pub const MAJORITY: [u64; 2] = [1, 2];
/// The node that joins later.
pub const LATE: u64 = 3;
/// The protocol that the migration commits.
const OLDEST_PROTOCOL: u64 = 18;

/// Starts the [`MAJORITY`] of a stopped cluster. Waits until it serves, and checks by `http` that it has migrated.
pub async fn start_majority(cluster: &mut Cluster, http: &Http) {
    for id in MAJORITY {
        cluster.node_mut(id).start();
    }
    cluster.ready(&MAJORITY).await;
    for id in MAJORITY {
        assert_eq!(
            protocol_in_use(http, id).await,
            OLDEST_PROTOCOL,
            "node {id}"
        );
    }
}

/// Starts the [`LATE`] node, and waits until all nodes serve.
pub async fn start_late_node(cluster: &mut Cluster) {
    cluster.node_mut(LATE).start();
    cluster.all_ready().await;
}

/// Makes unpacked directories count as the originals, as their operator would. A copy waits for all nodes.
pub fn vouch_for_directories(cluster: &Cluster) {
    for node in cluster.nodes() {
        // The first releases write no such file.
        if let Err(error) = std::fs::remove_file(node.data_dir().join("origin")) {
            assert_eq!(error.kind(), ErrorKind::NotFound, "{error}");
        }
    }
}

/// The protocol that a node reports for the cluster, in its first answer.
pub async fn protocol_in_use(http: &Http, node: u64) -> u64 {
    eventually(&format!("the state of node {node}"), START, async || {
        let overview = http.try_json("/api/v1/cluster").await?;
        let mut rows = overview["nodes"].as_array().into_iter().flatten();
        let row = rows.find(|row| row["node_id"] == node);
        let protocol = row.and_then(|row| row["protocol_in_use"].as_u64());
        protocol.ok_or_else(|| overview.to_string())
    })
    .await
}
