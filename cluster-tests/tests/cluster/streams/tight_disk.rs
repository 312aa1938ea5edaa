//! One nearly full disk beside another fault (G11).

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::Duration;

use raftmq_cluster_tests::{START, eventually};
use serde_json::json;

use super::files::{accepts, expect_all, fill, start_with};
use super::{add_stream, add_stream_with};
use crate::membership::changes::join;

const DISK_BYTES: u64 = 160 << 20;
/// Few enough for the log of the tight node. With more it would fall behind, and fill its disk when it has to catch up.
const MESSAGES_IN_GAPS: u64 = 16;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_tight_disk_and_a_stopped_node_drop_nothing() {
    let Some((_folder, disks, mut cluster)) = start_with(3, &[3], DISK_BYTES).await else {
        return;
    };
    let definition = json!({"name": "s", "topics": ["a/#"], "max_bytes": 64 << 20});
    add_stream_with(&cluster, definition).await;
    let publisher = cluster.connect(1, "publisher").open().await;
    for number in 1..=128 {
        accepts(&publisher, number).await;
    }
    // Below 80 MiB, a majority would drop. The node frees its log, so the disk is filled again and again.
    cluster.node_mut(2).kill9();
    for _ in 0..10 {
        disks[0].fill(76 << 20);
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    expect_all(&cluster, 1, "s", 128).await;
}

/// The numbers of the large messages in any file below this folder.
fn numbers_below(folder: &Path, found: &mut BTreeSet<u64>) {
    for path in fs::read_dir(folder)
        .into_iter()
        .flatten()
        .flatten()
        .map(|it| it.path())
    {
        numbers_below(&path, found);
        let bytes = fs::read(&path).unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes);
        for (at, _) in text.match_indices(" xxxxxxxx") {
            let before = &text[..at];
            let digits = &before[before
                .trim_end_matches(|it: char| it.is_ascii_digit())
                .len()..];
            // The byte before the payload can look like a digit.
            found.extend((0..digits.len()).filter_map(|from| digits[from..].parse::<u64>().ok()));
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_keeps_its_log_until_both_others_have_its_gaps_so_any_disk_may_be_lost() {
    let Some((_folder, disks, mut cluster)) = start_with(3, &[3], DISK_BYTES).await else {
        return;
    };
    add_stream(&cluster, "s", "a/#").await;
    disks[0].fill(44 << 20);
    let local = cluster.connect(3, "local").open().await;
    let mut last = fill(&local, 0).await;
    let publisher = cluster.connect(1, "publisher").open().await;
    for _ in 0..MESSAGES_IN_GAPS {
        last += 1;
        accepts(&publisher, last).await;
    }
    eventually("gaps on node 3", START, async || {
        let log = cluster.node(3).log_text();
        let has_gaps = log.contains("the disk had no space for it");
        has_gaps.then_some(()).ok_or(format!("{last} messages"))
    })
    .await;

    // The report of its space outlives node 2 for a moment, in which nodes 1 and 3 acknowledge more.
    cluster.node_mut(2).kill9();
    last = fill(&publisher, last).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    let mut copies = BTreeSet::new();
    numbers_below(cluster.node(2).data_dir(), &mut copies);
    numbers_below(cluster.node(3).data_dir(), &mut copies);
    let only_on_node_1 = Vec::from_iter((1..=last).filter(|it| !copies.contains(it)));
    assert_eq!(only_on_node_1, [0_u64; 0]);

    cluster.node_mut(1).kill9();
    cluster.node_mut(1).wipe();
    disks[0].make_room();
    for node in [1, 2] {
        cluster.node_mut(node).start();
    }
    join(&cluster, 3, 1).await;
    cluster.all_ready().await;
    for node in 1..=3 {
        expect_all(&cluster, node, "s", last).await;
    }
}
