//! Share groups with a member that acknowledges nothing, and with very many groups.

use std::collections::BTreeSet;

use raftmq_cluster_tests::{Cluster, RawClient, SOON, START, Setup, packet};

const JOBS: usize = 200;
/// The jobs that fit into the window and the queue of a member.
const ROOM: usize = 5 + 20;

/// A member that never acknowledges.
async fn hung_member(cluster: &Cluster, node: u64, id: &str, clean: bool) -> RawClient {
    let (mut member, _) = RawClient::connect(cluster.node(node).mqtt(), 4, id, clean).await;
    let filter = format!("$queue/{}", &id[..1]);
    member.send(&packet::subscribe(4, 1, &filter, 1)).await;
    assert!(member.next_frame(SOON).await.is_some(), "a SUBACK");
    member
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_job_is_lost_beside_hung_members_of_any_kind_on_any_node() {
    let cluster = Setup::nodes(3)
        .set("RAFTMQ_MQTT_MAX_INFLIGHT", "5")
        .set("RAFTMQ_MQTT_MAX_QUEUED_MESSAGES", "20")
        .start()
        .await;
    cluster.links_up().await;
    let publisher = cluster.connect(1, "publisher").open().await;
    for (topic, hung_is_clean, worker_is_clean) in [
        ("a", true, true),
        ("b", false, false),
        ("c", true, false),
        ("d", false, true),
    ] {
        let hung = [
            hung_member(&cluster, 1, &format!("{topic}-hung-1"), hung_is_clean).await,
            hung_member(&cluster, 2, &format!("{topic}-hung-2"), hung_is_clean).await,
        ];
        let worker = cluster.connect(3, &format!("{topic}-worker"));
        let worker = if worker_is_clean {
            worker
        } else {
            worker.persistent()
        };
        let mut worker = worker.open().await;
        worker.subscribed(&format!("$queue/{topic}"), 1).await;
        let mut done = BTreeSet::new();
        for job in 0..JOBS {
            assert_eq!(publisher.publish(topic, 1, job.to_string()).await, Ok(0));
            // The worker must keep up, also on a busy machine.
            while done.len() + 2 * ROOM + 10 < job {
                assert!(done.insert(worker.next_message(SOON).await.payload));
            }
        }
        while done.len() < JOBS - 2 * ROOM {
            assert!(done.insert(worker.next_message(SOON).await.payload));
        }
        drop(hung);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_subscribe_with_many_groups_does_not_cost_the_lease() {
    let cluster = Cluster::start(1).await;
    let bystander = cluster.connect(1, "bystander").open().await;
    let (mut greedy, _) = RawClient::connect(cluster.node(1).mqtt(), 4, "greedy", true).await;
    let mut body = vec![0, 1];
    for number in 0..32_000 {
        body.extend(packet::string(&format!(
            "$share/{}/jobs",
            number * 7_919 % 32_000
        )));
        body.push(0);
    }
    greedy.send(&packet::framed(0x82, &body)).await;
    assert!(greedy.next_frame(START).await.is_some(), "a SUBACK");
    drop(greedy);
    bystander.subscribed("t", 1).await;
    assert_eq!(bystander.publish("t", 1, "x").await, Ok(0));
}
