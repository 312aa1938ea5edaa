//! Changes of the table that no later one overwrites: retained messages, each with a topic of its own.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use raftmq_cluster_tests::{Cluster, Connect, Node, SOON, number_of, numbered};
use tokio::task::JoinSet;
use tokio::time::timeout;

/// The time between two marks. It leaves processor time to the nodes.
const PAUSE: Duration = Duration::from_millis(50);

/// A client that writes marks through the nodes in turn.
pub struct Marks {
    writer: JoinSet<()>,
    acknowledged: Arc<Mutex<BTreeSet<u64>>>,
}

impl Marks {
    pub fn start(cluster: &Cluster) -> Self {
        let nodes = cluster.nodes().iter().map(Node::mqtt).collect();
        let acknowledged = Arc::default();
        let mut writer = JoinSet::new();
        writer.spawn(write(nodes, Arc::clone(&acknowledged)));
        Self {
            writer,
            acknowledged,
        }
    }

    /// Each node has acknowledged marks, and has all that were acknowledged.
    pub async fn finish(mut self, cluster: &Cluster) {
        let ended = self.writer.try_join_next();
        assert!(ended.is_none(), "the writer has failed: {ended:?}");
        self.writer.shutdown().await;
        let acknowledged = self.acknowledged.lock().unwrap().clone();
        println!("acknowledged: {} marks", acknowledged.len());
        let nodes = cluster.ids();
        let turns = BTreeSet::from_iter(acknowledged.iter().map(|mark| mark % nodes.len() as u64));
        assert_eq!(turns.len(), nodes.len(), "nodes that took marks");
        for node in nodes {
            let mut reader = cluster.connect(node, "mark-reader").open().await;
            reader.subscribed("marks/#", 1).await;
            let mut missing = acknowledged.clone();
            while !missing.is_empty() {
                let mark = reader.message_within(SOON).await;
                let mark = mark.unwrap_or_else(|| panic!("node {node} lacks {missing:?}"));
                missing.remove(&number_of(&mark));
            }
        }
    }
}

/// Never returns. A mark that fails is not repeated.
async fn write(nodes: Vec<SocketAddr>, acknowledged: Arc<Mutex<BTreeSet<u64>>>) {
    for (mark, &node) in (0..).zip(nodes.iter().cycle()) {
        tokio::time::sleep(PAUSE).await;
        let topic = format!("marks/{mark}");
        let Ok(client) = Connect::new(node, &topic).try_open().await else {
            continue;
        };
        let code = timeout(SOON, client.publish_retained(&topic, 1, numbered(mark))).await;
        if let Ok(Ok(0 | 0x10)) = code {
            acknowledged.lock().unwrap().insert(mark);
        }
    }
}
