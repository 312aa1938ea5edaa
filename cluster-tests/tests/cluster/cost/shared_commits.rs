//! Independent publishers share commits, and a publisher that waits for each PUBACK waits for nobody else.

use raftmq_cluster_tests::{Cluster, RawClient, SOON, Setup, kind, packet};
use std::time::{Duration, Instant};

/// The greatest `cluster.commit_delay`, which stands out on a busy machine, too.
const DELAY: Duration = Duration::from_millis(200);
/// After this pause a publisher is independent.
const PAUSE: Duration = Duration::from_millis(300);

/// Three nodes with a persistent session that subscribes to `readings`.
async fn cluster() -> Cluster {
    let delay = format!("{}ms", DELAY.as_millis());
    let cluster = Setup::nodes(3)
        .set("RAFTMQ_CLUSTER_COMMIT_DELAY", &delay)
        .start()
        .await;
    let (mut client, _) = RawClient::connect(cluster.node(1).mqtt(), 4, "store", false).await;
    client.send(&packet::subscribe(4, 1, "readings", 1)).await;
    expect(&mut client, kind::SUBACK).await;
    cluster
}

async fn device(cluster: &Cluster, number: u64) -> RawClient {
    let address = cluster.node(number % 3 + 1).mqtt();
    RawClient::connect(address, 4, &format!("device-{number}"), true)
        .await
        .0
}

async fn publish(device: &mut RawClient) {
    device
        .send(&packet::publish(4, "readings", 1, 1, b"21.5"))
        .await;
}

async fn expect(client: &mut RawClient, kind: u8) {
    assert_eq!(
        client.next_frame(SOON).await.map(|frame| frame.kind()),
        Some(kind)
    );
}

async fn commits(cluster: &Cluster) -> u128 {
    let metrics = cluster
        .node(1)
        .http()
        .get("/api/v1/metrics/prometheus")
        .await
        .body;
    let name = "raftmq_queues_applied_index{node=\"1\"} ";
    let value = metrics.lines().find_map(|line| line.strip_prefix(name));
    value.and_then(|it| it.parse().ok()).expect("the metric")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn independent_publishers_need_one_commit_of_each_node_in_a_delay() {
    /// For the leader's duties, elections, and pauses that look short after an overflow.
    const OTHER_COMMITS: u128 = 20;
    let cluster = cluster().await;
    let mut devices = Vec::new();
    for number in 0..120 {
        devices.push(device(&cluster, number).await);
    }
    tokio::time::sleep(PAUSE).await;
    let (begun, before) = (Instant::now(), commits(&cluster).await);
    for device in &mut devices {
        publish(device).await;
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    for device in &mut devices {
        expect(device, kind::PUBACK).await;
    }
    let used = commits(&cluster).await - before;
    let delays = begun.elapsed().as_millis() / DELAY.as_millis() + 1;
    assert!(
        used <= 3 * delays + OTHER_COMMITS,
        "{used} commits in {delays} delays"
    );
}

mod timed {
    use super::*;
    use raftmq_cluster_tests::bound;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_lone_publisher_does_not_wait_with_or_without_pauses() {
        let cluster = cluster().await;
        let mut device = device(&cluster, 0).await;
        for pause in [PAUSE, Duration::ZERO, DELAY / 10, PAUSE, PAUSE, DELAY / 4] {
            tokio::time::sleep(pause).await;
            let begun = Instant::now();
            publish(&mut device).await;
            expect(&mut device, kind::PUBACK).await;
            assert!(
                begun.elapsed() < bound(DELAY / 2),
                "after a pause of {pause:?}"
            );
        }
    }
}
