//! A consumer group that keeps the order of each key.

use raftmq_cluster_tests::{Cluster, SOON, kind, packet};

use super::bad_jobs::{cluster_with_group, member};
use super::publish_numbers;
use super::raw_reader::{PERSISTENT, window};
use crate::diagnostics::{printed, prints};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_stays_with_its_member_until_that_has_acknowledged_also_after_unsubscribe() {
    let cluster = cluster_with_group(3, "--order 2").await;
    let publisher = cluster.connect(1, "writer").open().await;
    let mut first = member(
        &cluster,
        1,
        "first",
        &[&PERSISTENT[..], &window(1)].concat(),
    )
    .await;
    publish_numbers(&publisher, "t/pump/speed", 1..=1).await;
    let held = first.next().await;
    let filter = packet::string("$share/billing/$stream/s");
    first
        .raw
        .send(&packet::framed(0xA2, &[&[0, 2, 0], &filter[..]].concat()))
        .await;
    first.answer(kind::UNSUBACK).await;

    let mut second = member(&cluster, 2, "second", &[]).await;
    publish_numbers(&publisher, "t/pump/heat", 2..=3).await;
    publish_numbers(&publisher, "t/valve/heat", 4..=5).await;
    second.expect([4, 5]).await;
    first.acknowledge(&held).await;
    assert_eq!(second.next().await.sequence(), 2);

    let mut third = member(&cluster, 3, "third", &PERSISTENT).await;
    second.raw.send(&packet::DISCONNECT).await;
    second.raw.frames_until_closed(SOON).await;
    third.expect([2, 3]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_waits_for_a_whole_batch_gets_the_later_jobs_of_its_key() {
    let cluster = cluster_with_group(3, "--order 2").await;
    let publisher = cluster.connect(1, "writer").open().await;
    let mut first = member(&cluster, 1, "first", &[]).await;
    publish_numbers(&publisher, "t/pump", 1..=1).await;
    assert_eq!(first.next().await.sequence(), 1);
    let _second = member(&cluster, 2, "second", &[]).await;
    for number in 2..=5 {
        publish_numbers(&publisher, "t/pump", number..=number).await;
        assert_eq!(first.next().await.sequence(), number);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn order_and_deadline_come_from_a_file_and_survive_a_restart_and_a_backup() {
    let mut cluster = Cluster::start(3).await;
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("plant.toml");
    let text = "[streams.s]\ntopics = ['t/#']\n[consumer_groups.'s/billing']\norder = [3, 2]\ndeadline = '5m'\n";
    std::fs::write(&file, text).expect("a file");
    let apply = format!("apply {} --wait 30s", file.display());
    assert!(
        printed(&cluster, &apply)
            .await
            .contains("added consumer group s/billing")
    );
    let again = printed(&cluster, &apply).await;
    assert!(!again.contains("s/billing"), "{again}");

    let backup = folder.path().join("backup").display().to_string();
    printed(&cluster, &format!("export {backup}")).await;
    cluster.kill_all();
    cluster.start_all();
    cluster.all_ready().await;
    let restored = Cluster::start(1).await;
    printed(&restored, &format!("import {backup}")).await;
    for cluster in [&cluster, &restored] {
        let declared = r#"[consumer_groups."s/billing"] order = "2,3" deadline_seconds = "5m""#;
        prints(cluster, "definitions", &[declared]).await;
    }
}
