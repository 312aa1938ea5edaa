//! A cluster of the last release that holds protocol 17, which the present program does not speak, loses nothing.

use std::assert_matches;
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::time::Duration;

use raftmq_cluster_tests::{Cluster, Node, START, SmallDisk, eventually};

use super::features::Features;
use super::load::Load;
use super::{is_complete, replicas_agree, stop, three_nodes};
use crate::upgrade::majority::{MAJORITY, protocol_in_use, start_late_node, start_majority};
use crate::upgrade::program::Program;

const HELD: Program = Program::Held { protocol: 17 };
/// The advice for nodes without a common protocol. The last release searches for this text.
const REMEDY: &str = "Stop all nodes, install the same version of RaftMQ on each, and start them";

/// On a disk of this size, the log of [`lengthen_log`] causes no snapshot.
const DISK_BYTES: u64 = 1 << 30;
/// With this much free space, it does.
const TIGHT_BYTES: u64 = 56 << 20;
/// The time that a forbidden snapshot gets to appear. A node looks for a due one at least twice a second.
const SNAPSHOT_WAIT: Duration = Duration::from_secs(3);

/// The operator deletes the hold and changes the program in one roll-out, and gives up at the first node.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: scripts/test --long runs it"]
async fn a_lone_upgraded_node_names_the_remedy_and_can_go_back() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let Some(disk) = SmallDisk::mount(&folder.path().join("disk"), DISK_BYTES) else {
        return;
    };
    let mut cluster = HELD.build(three_nodes());
    cluster.node_mut(1).set_data_dir(&disk.path().join("node"));
    cluster.start_all();
    cluster.all_ready().await;
    cluster.links_up().await;
    lengthen_log(&cluster).await;
    let mut load = Load::start(&cluster).await;
    load.flows().await;

    stop(&mut cluster, 1).await;
    let before = snapshots(cluster.node(1));
    disk.fill(TIGHT_BYTES);
    Program::Present.install(cluster.node_mut(1));
    cluster.node_mut(1).start();
    one_names_the_remedy(&cluster, &[1]).await;
    one_names_the_remedy(&cluster, &[2, 3]).await;
    load.flows().await;
    tokio::time::sleep(SNAPSHOT_WAIT).await;
    cluster.not_ready(1, START).await;
    load.flows().await;
    stop(&mut cluster, 1).await;
    assert_eq!(snapshots(cluster.node(1)), before);

    HELD.install(cluster.node_mut(1));
    cluster.node_mut(1).start();
    eventually("the snapshot that was due", START, async || {
        let now = snapshots(cluster.node(1));
        (now != before).then_some(()).ok_or(format!("{now:?}"))
    })
    .await;
    disk.make_room();
    cluster.all_ready().await;
    assert_eq!(protocol_in_use(cluster.node(1).http(), 1).await, 17);
    load.flows().await;
    load.finish(&cluster, &cluster.ids()).await;
    replicas_agree(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: scripts/test --long runs it"]
async fn after_a_full_stop_two_upgraded_nodes_have_everything() {
    let mut cluster = HELD.start(three_nodes()).await;
    let http = cluster.node(1).http().clone();
    let mut features = Features::add(&cluster).await;
    let mut load = Load::start(&cluster).await;
    Features::add_readers(&cluster, &mut load).await;
    let acknowledged = load.flows().await;
    features.work(&cluster, &cluster.ids(), acknowledged).await;
    assert_eq!(protocol_in_use(&http, 1).await, 17);

    cluster.nodes().iter().for_each(Node::sigterm);
    for id in cluster.ids() {
        let exit = cluster.node_mut(id).wait_exit(START).await;
        assert_eq!(exit.code, Some(0), "node {id}");
        Program::Present.install(cluster.node_mut(id));
    }
    start_majority(&mut cluster, &http).await;
    let acknowledged = load.flows().await;
    features.work(&cluster, &MAJORITY, acknowledged).await;
    let published = load.finish(&cluster, &MAJORITY).await;

    start_late_node(&mut cluster).await;
    features.finish(&cluster, published).await;
    is_complete(&cluster).await;
}

/// Writes 24 MB into the log, of which a snapshot would free nearly all.
async fn lengthen_log(cluster: &Cluster) {
    let client = cluster.connect(1, "filler").open().await;
    for _ in 0..48 {
        let code = client.publish_retained("filler", 1, vec![0; 500_000]).await;
        assert_matches!(code, Ok(0 | 0x10));
    }
}

/// The names of a node's snapshots.
fn snapshots(node: &Node) -> BTreeSet<OsString> {
    let files = std::fs::read_dir(node.data_dir().join("snapshots")).expect("a folder");
    BTreeSet::from_iter(files.map(|file| file.expect("a file").file_name()))
}

async fn one_names_the_remedy(cluster: &Cluster, nodes: &[u64]) {
    eventually("the remedy in a log", START, async || {
        let has_remedy = |&id: &u64| cluster.node(id).log_text().contains(REMEDY);
        let is_named = nodes.iter().any(has_remedy);
        is_named.then_some(()).ok_or(format!("nodes {nodes:?}"))
    })
    .await;
}
