//! With `cluster.manage_members`, the members follow a file.

use std::time::Duration;

use raftmq_cluster_tests::{
    Cluster, Node, NumberedStream, SOON, START, Setup, eventually, numbered, run_program,
};
use tempfile::TempDir;

use super::changes::members_become;

/// Five nodes with TLS, each with a file of its own. None runs.
struct Managed {
    cluster: Cluster,
    folder: TempDir,
}

impl Managed {
    async fn new() -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let path = |name: &str| folder.path().join(name).display().to_string();
        let ran = run_program(&["cluster-ca", "--out", &path("tls")], &[]).await;
        assert_eq!(ran.code, Some(0), "{ran:?}");
        let mut cluster = Setup::nodes(5)
            .production_timing()
            .set("RAFTMQ_RPC_TLS_CA", &path("tls/ca.crt"))
            .set("RAFTMQ_RPC_TLS_CERTIFICATE", &path("tls/tls.crt"))
            .set("RAFTMQ_RPC_TLS_KEY", &path("tls/tls.key"))
            .set("RAFTMQ_CLUSTER_MANAGE_MEMBERS", "true")
            .set("RAFTMQ_NODE_STOP_WAIT", "10m")
            .build();
        for id in cluster.ids() {
            cluster
                .node_mut(id)
                .set("RAFTMQ_CLUSTER_PEERS_FILE", &path(&id.to_string()));
        }
        Self { cluster, folder }
    }

    /// Writes the nodes 1 to `count` into the files of the nodes `of`.
    fn list(&self, of: &[u64], count: u64) {
        let lines = (1..=count).map(|id| format!("{id}@{}\n", self.cluster.node(id).rpc()));
        let text: String = lines.collect();
        for id in of {
            let draft = self.folder.path().join("draft");
            std::fs::write(&draft, &text).expect("a file");
            std::fs::rename(draft, self.folder.path().join(id.to_string())).expect("a file");
        }
    }

    fn start(&mut self, ids: &[u64]) {
        ids.iter().for_each(|id| self.cluster.node_mut(*id).start());
    }

    async fn logged(&self, ids: &[u64], text: &str) {
        eventually(text, START, async || {
            let logs = ids
                .iter()
                .map(|id| self.cluster.node(*id))
                .map(Node::log_text);
            let log: String = logs.collect();
            log.contains(text).then_some(()).ok_or(log)
        })
        .await;
    }

    async fn queue_messages(&self) {
        let reader = self.cluster.connect(1, "reader").persistent().open().await;
        reader.subscribed("kept", 1).await;
        reader.disconnect().await;
        let publisher = self.cluster.connect(1, "publisher").open().await;
        for number in 0..20 {
            publisher
                .publish("kept", 1, numbered(number))
                .await
                .expect("PUBACK");
        }
    }

    async fn expect_messages_at(&self, node: u64) {
        let mut reader = self
            .cluster
            .connect(node, "reader")
            .persistent()
            .open()
            .await;
        NumberedStream::receive(&mut reader, 19, SOON)
            .await
            .assert_exactly(20);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_grows_and_shrinks_when_all_files_agree() {
    let (mut it, all) = (Managed::new().await, [1, 2, 3, 4, 5]);
    it.list(&[1], 1);
    it.start(&[1]);
    it.cluster.ready(&[1]).await;
    it.queue_messages().await;
    it.list(&all, 5);
    it.start(&[2, 3, 4, 5]);
    members_become(&it.cluster, &[1], &[1, 2, 3, 4, 5]).await;

    let _client = it.cluster.connect(4, "client").open().await;
    it.list(&[1, 3, 4, 5], 3);
    it.logged(&[5], "drains itself").await;
    tokio::time::sleep(Duration::from_secs(3)).await;
    let overview = it.cluster.node(1).http().json("/api/v1/cluster").await;
    assert_eq!(overview["nodes"].as_array().map(Vec::len), Some(5));
    it.cluster.node(4).sigterm();
    it.logged(&[4], "about to remove it").await;
    it.list(&[2], 3);
    members_become(&it.cluster, &[1, 2, 3], &[1, 2, 3]).await;
    assert_eq!(it.cluster.node_mut(4).wait_exit(START).await.code, Some(0));
    it.expect_messages_at(3).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_listed_again_ends_its_drain() {
    let mut it = Managed::new().await;
    it.list(&[1, 2, 3], 3);
    it.start(&[1, 2, 3]);
    it.cluster.ready(&[1, 2, 3]).await;
    it.list(&[3], 1);
    it.cluster.not_ready(3, START).await;
    it.list(&[3], 2);
    it.logged(&[3], "keeps its last list").await;
    it.list(&[3], 3);
    it.cluster.ready(&[3]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_directory_is_replaced_but_not_by_its_copy_or_without_a_majority() {
    let mut it = Managed::new().await;
    it.list(&[1, 2, 3], 3);
    it.start(&[1, 2, 3]);
    it.cluster.ready(&[1, 2, 3]).await;
    it.queue_messages().await;
    let old = it.cluster.node(3).data_dir().to_owned();
    it.cluster.node_mut(3).kill9();
    it.cluster.node_mut(2).kill9();
    let new = it.folder.path().join("new");
    it.cluster.node_mut(3).set_data_dir(&new);
    it.start(&[3]);
    it.logged(&[3], "without a command").await;
    tokio::time::sleep(Duration::from_secs(3)).await;
    it.cluster.not_ready(3, SOON).await;

    it.start(&[2]);
    members_become(&it.cluster, &[1, 2, 3], &[1, 2, 3]).await;
    it.expect_messages_at(3).await;

    it.cluster.node_mut(3).kill9();
    it.cluster.node_mut(3).set_data_dir(&old);
    it.start(&[3]);
    it.logged(&[3], "was removed").await;
    tokio::time::sleep(Duration::from_secs(3)).await;
    it.cluster.not_ready(3, SOON).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_setting_needs_tls_between_nodes() {
    let ran = run_program(&["check"], &[("RAFTMQ_CLUSTER_MANAGE_MEMBERS", "true")]).await;
    assert_ne!(ran.code, Some(0));
    assert!(
        format!("{ran:?}").contains("proof of membership"),
        "{ran:?}"
    );
}
