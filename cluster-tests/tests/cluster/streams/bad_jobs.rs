//! The jobs on which a member of a consumer group crashes or hangs, and those that it refuses.

use raftmq_cluster_tests::{Cluster, SOON, eventually, packet};

use super::raw_reader::{PERSISTENT, RawReader, window};
use super::{add_stream, publish_numbers};
use crate::diagnostics::{printed, prints};

/// A stream `s` of `t/#` with the group `billing`, which has these options of `ctl stream group`.
pub(super) async fn cluster_with_group(nodes: u64, options: &str) -> Cluster {
    let cluster = Cluster::start(nodes).await;
    add_stream(&cluster, "s", "t/#").await;
    let line = format!("stream group s --group billing --start earliest {options}");
    prints(&cluster, &line, &["Group billing keeps"]).await;
    cluster
}

pub(super) async fn member(cluster: &Cluster, node: u64, id: &str, properties: &[u8]) -> RawReader {
    let mut member = RawReader::open(cluster.node(node), id, properties).await;
    assert_eq!(
        member.subscribe("$share/billing/$stream/s", 1, &[]).await,
        1
    );
    member
}

async fn publish_jobs(cluster: &Cluster, count: u64) {
    let publisher = cluster.connect(1, "writer").open().await;
    publish_numbers(&publisher, "t/1", 1..=count).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_poison_job_leaves_the_queue_of_a_persistent_member_and_blames_no_other() {
    const POISON: u64 = 3;
    let cluster = cluster_with_group(3, "--max-deliveries 3").await;
    publish_jobs(&cluster, 8).await;
    let mut attempts = Vec::new();
    let mut done = std::collections::BTreeSet::new();
    for node in cluster.ids().into_iter().cycle() {
        let mut worker = member(&cluster, node, "worker", &PERSISTENT).await;
        while done.len() < 7 || attempts.len() < 3 {
            let job = worker.next().await;
            if job.sequence() == POISON {
                attempts.push(job.user.get("stream-attempt").cloned());
                break;
            }
            worker.acknowledge(&job).await;
            done.insert(job.sequence());
        }
        worker.raw.send(&packet::DISCONNECT).await;
        worker.raw.frames_until_closed(SOON).await;
        if done.len() == 7 && attempts.len() >= 3 {
            break;
        }
        assert!(attempts.len() <= 3, "{attempts:?}");
    }
    assert_eq!(attempts, [None, Some("2".to_owned()), Some("3".to_owned())]);
    prints(&cluster, "stream readers s", &["and 1 dead letter."]).await;
    let mut worker = member(&cluster, 1, "worker", &PERSISTENT).await;
    publish_jobs(&cluster, 1).await;
    assert_eq!(worker.next().await.sequence(), 9);
}

/// [MQTT-4.8.2-6]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refused_job_is_a_counted_loss_that_the_operator_can_read() {
    let cluster = cluster_with_group(1, "--max-deliveries 2").await;
    for (id, properties, code) in [("clean", &[][..], 0x83), ("kept", &PERSISTENT, 0x97)] {
        let mut worker = member(&cluster, 1, id, properties).await;
        publish_jobs(&cluster, 2).await;
        let [high, low] = worker.next().await.packet_id.to_be_bytes();
        worker
            .raw
            .send(&packet::framed(0x40, &[high, low, code]))
            .await;
        worker.take().await;
        worker.raw.send(&packet::DISCONNECT).await;
        worker.raw.frames_until_closed(SOON).await;
    }
    let listed = ["has refused 2 jobs", "1 0x83", "3 0x97 QuotaExceeded kept"];
    prints(&cluster, "stream refused s --group billing", &listed).await;
    prints(
        &cluster,
        "stream readers s",
        &["offline 5 0", "and 0 dead letters"],
    )
    .await;
    assert!(
        printed(&cluster, "stream read s --from 3 --limit 1")
            .await
            .contains(r#""sequence":3"#)
    );
    eventually("the counted losses", SOON, async || {
        let metrics = cluster
            .node(1)
            .http()
            .try_json("/api/v1/metrics/sum")
            .await?;
        let refused = &metrics["messages.dropped.refused"];
        (*refused == 2).then_some(()).ok_or(refused.to_string())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hung_member_loses_its_jobs_and_keeps_its_places_until_it_acknowledges() {
    let cluster = cluster_with_group(3, "--deadline 2s --max-deliveries 2").await;
    let mut hung = member(&cluster, 1, "hung", &[&PERSISTENT[..], &window(2)].concat()).await;
    publish_jobs(&cluster, 2).await;
    let held = [hung.next().await, hung.next().await];
    let mut other = member(&cluster, 2, "other", &[]).await;
    // Last attempts would come one at a time.
    let moved = [other.next().await, other.next().await];
    for (job, sequence) in moved.iter().zip(1..) {
        assert_eq!(
            (job.sequence(), &*job.user["stream-attempt"]),
            (sequence, "2")
        );
        other.acknowledge(job).await;
    }
    publish_jobs(&cluster, 1).await;
    other.expect([3]).await;
    other.raw.send(&packet::DISCONNECT).await;
    other.raw.frames_until_closed(SOON).await;
    publish_jobs(&cluster, 1).await;
    hung.acknowledge(&held[0]).await;
    assert_eq!(hung.next().await.sequence(), 4);
}
