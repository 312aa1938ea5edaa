//! Backlogs on disk and snapshots of both Raft groups, as a released version has written them, are whole.
//!
//! `tests/released/README.md` describes the archive.

use std::collections::BTreeMap;

use raftmq_cluster_tests::{Archive, Cluster, START, Setup};
use serde::Deserialize;

use super::directories::with_backup;
use super::majority::{start_late_node, start_majority, vouch_for_directories};
use super::reference::archives;

const BODY_BYTES: usize = 32 << 10;
const PICTURE_BYTES: usize = 900_000;
const PICTURE_BYTE: u8 = 79;

/// The archive's `expected.json`.
#[derive(Deserialize)]
struct Expected {
    /// The numbers of each session's messages.
    queued: BTreeMap<String, Vec<u32>>,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_data_directories_open_without_loss_on_two_of_three_nodes() {
    for file in archives("3-backlogs") {
        let archive = Archive::open(&file);
        let setup = Setup::nodes(3).production_timing();
        let mut cluster = setup.set("RAFTMQ_MQTT_MAX_QUEUED_BYTES", "8MiB").build();
        archive.move_into(&cluster);
        vouch_for_directories(&cluster);
        let http = cluster.node(1).http().clone();
        start_majority(&mut cluster, &http).await;
        is_served(&cluster, 2, &archive.expected()).await;
        start_late_node(&mut cluster).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_backup_is_imported_without_loss() {
    for file in archives("3-backlogs") {
        let archive = Archive::open(&file);
        let cluster = with_backup(&archive).await;
        is_served(&cluster, 1, &archive.expected()).await;
    }
}

async fn is_served(cluster: &Cluster, node: u64, expected: &Expected) {
    for (id, numbers) in &expected.queued {
        let mut client = cluster.connect(node, id).persistent().open().await;
        assert!(client.session_present(), "the session of {id}");
        for number in numbers {
            let body = client.next_message(START).await.payload;
            assert_eq!(body.first_chunk(), Some(&number.to_be_bytes()), "{id}");
            assert_eq!(body.len(), BODY_BYTES, "message {number} of {id}");
        }
    }
    let mut viewer = cluster.connect(node, "viewer").open().await;
    viewer.subscribed("picture", 1).await;
    let picture = viewer.next_message(START).await.payload;
    let is_whole = picture == vec![PICTURE_BYTE; PICTURE_BYTES];
    assert!(is_whole, "the retained message has changed");
}
