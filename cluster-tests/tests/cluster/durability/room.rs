//! Queues use the room that there is, and jobs find the member of their share group that can do them.

use raftmq_cluster_tests::{
    Cluster, RawClient, SOON, START, Setup, eventually, kind, number_of, packet, within,
};

use super::{publish_all, replicas_agree, resumes_with, subscribe_and_leave};

async fn is_empty(cluster: &Cluster) -> Result<(), String> {
    let state = cluster.node(1).http().try_json("/api/v1/cluster").await?;
    (state["queues"]["bytes"] == 0)
        .then_some(())
        .ok_or(state.to_string())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_absent_client_gets_far_more_than_1_000_messages_by_default() {
    let count = match std::env::var_os("RAFTMQ_LONG") {
        Some(_) => 500_000,
        None => 20_000,
    };
    let cluster = Setup::nodes(3).production_timing().start().await;
    subscribe_and_leave(cluster.connect(2, "worker"), "jobs").await;
    let publisher = cluster.connect(1, "publisher").v4().inflight(1_000);
    let publisher = publisher.open().await;
    for first in (0..count).step_by(1_000) {
        let mut waiting = Vec::new();
        for number in first..first + 1_000 {
            let sent = publisher.submit("jobs", 1, false, format!("{number:0200}"));
            waiting.push(sent.await.expect("connected"));
        }
        for acknowledged in waiting {
            assert_eq!(within("PUBACK", START, acknowledged.wait()).await, Ok(0));
        }
    }
    replicas_agree(&cluster).await;
    let rows = cluster
        .node(1)
        .http()
        .try_json("/api/v1/clients?clientid=worker")
        .await;
    let bytes = rows.expect("a listing")[0]["mqueue_bytes"].as_u64();
    assert!(bytes.is_some_and(|bytes| bytes > count * 296), "{bytes:?}");
    let mut worker = cluster.connect(3, "worker").persistent().open().await;
    for number in 0..count {
        assert_eq!(number_of(&worker.next_message(START).await), number);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_queue_that_refuses_stops_only_its_own_publishers() {
    let setup = Setup::nodes(1).set("RAFTMQ_MQTT_MAX_QUEUED_MESSAGES", "5");
    let cluster = setup.set("RAFTMQ_MQTT_QUEUE_DROP", "refuse").start().await;
    subscribe_and_leave(cluster.connect(1, "worker"), "jobs").await;
    subscribe_and_leave(cluster.connect(1, "other"), "news").await;
    let publisher = cluster.connect(1, "publisher").open().await;
    publish_all(&publisher, "jobs", 1, 0..5).await;
    assert_eq!(publisher.publish("jobs", 1, "refused").await, Ok(0x97));
    assert_eq!(publisher.publish("news", 1, "taken").await, Ok(0));
    resumes_with(cluster.connect(1, "worker"), 5).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_expired_message_frees_its_bytes() {
    let cluster = Cluster::start(1).await;
    subscribe_and_leave(cluster.connect(1, "worker"), "t").await;
    let (mut publisher, _) = RawClient::connect(cluster.node(1).mqtt(), 5, "publisher", true).await;
    // QoS 1 on `t`, with a Message Expiry Interval of one second.
    publisher
        .send(&[0x32, 11, 0, 1, b't', 0, 1, 5, 2, 0, 0, 0, 1])
        .await;
    assert_eq!(
        publisher.next_frame(SOON).await.expect("a PUBACK").kind(),
        kind::PUBACK
    );
    publisher.send(&packet::DISCONNECT).await;
    eventually("empty queues", SOON, async || is_empty(&cluster).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_jobs_of_absent_members_go_to_a_new_one() {
    let cluster = Cluster::start(1).await;
    for id in ["a", "b", "c"] {
        subscribe_and_leave(cluster.connect(1, id), "$share/g/jobs/#").await;
    }
    let publisher = cluster.connect(1, "publisher").open().await;
    let rounds = [
        (cluster.connect(1, "new").persistent(), 2),
        (cluster.connect(1, "ordinary"), 1),
    ];
    for (connect, qos) in rounds {
        publish_all(&publisher, "jobs/a", qos, 0..90).await;
        let mut worker = connect.open().await;
        worker.subscribed("$share/g/jobs/#", qos).await;
        let mut jobs = std::collections::BTreeSet::new();
        for _ in 0..90 {
            assert!(jobs.insert(worker.next_message(SOON).await.payload));
        }
        eventually("empty queues", SOON, async || is_empty(&cluster).await).await;
        worker
            .unsubscribe("$share/g/jobs/#")
            .await
            .expect("UNSUBACK");
    }
}
