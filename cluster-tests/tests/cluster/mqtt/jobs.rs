//! A share group as a queue of jobs: workers that come late, and workers that leave.

use std::time::{Duration, Instant};

use raftmq_cluster_tests::{Cluster, RawClient, SOON, START, Setup, eventually, packet};
use serde_json::{Value, json};
use tokio::sync::mpsc;

use crate::diagnostics::doctor::advised;
use crate::diagnostics::prints;

const PUBACK: u8 = 0x40;
const PAYLOAD_BYTES: usize = 200;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Session {
    Clean,
    Persistent,
}

/// A member of MQTT 3.1.1 of the group `workers` of `topic`.
pub(crate) async fn member(
    cluster: &Cluster,
    topic: &str,
    number: usize,
    (session, qos): (Session, u8),
) -> RawClient {
    let node = cluster.node(1 + number as u64 % 3);
    let id = format!("{topic}-{number}");
    let (mut member, _) = RawClient::connect(node.mqtt(), 4, &id, session == Session::Clean).await;
    member
        .send(&packet::subscribe(
            4,
            1,
            &format!("$share/workers/{topic}"),
            qos,
        ))
        .await;
    assert!(member.next_frame(SOON).await.is_some(), "a SUBACK");
    member
}

/// Publishes jobs whose payloads are their numbers.
pub(crate) async fn publish_jobs(cluster: &Cluster, topic: &str, qos: u8, count: usize) {
    let publisher = cluster
        .connect(1, &format!("{topic}-publisher"))
        .open()
        .await;
    let mut pending = Vec::new();
    for number in 0..count {
        let payload = format!("{number:0PAYLOAD_BYTES$}");
        pending.push(
            publisher
                .submit(topic, qos, false, payload)
                .await
                .expect("a connection"),
        );
    }
    for acknowledgement in pending {
        assert_eq!(acknowledgement.within(START).await, Some(Ok(0)));
    }
}

/// Does one QoS 1 job after the other, and reports its own number and that of the job.
async fn work(
    mut member: RawClient,
    worker: usize,
    job_time: Duration,
    done: mpsc::UnboundedSender<(usize, usize)>,
) {
    while let Some(job) = member.frame_within(START).await {
        let (packet_id, payload) = job.body[2 + job.topic().len()..]
            .split_first_chunk()
            .expect("an identifier");
        tokio::time::sleep(job_time).await;
        member
            .send(&packet::acknowledgement(
                PUBACK,
                u16::from_be_bytes(*packet_id),
            ))
            .await;
        let number = std::str::from_utf8(payload)
            .expect("text")
            .parse()
            .expect("a number");
        _ = done.send((worker, number));
    }
}

/// All jobs wait for the first worker when the others join. Returns the jobs that each has done, and the time for all.
async fn work_off(
    cluster: &Cluster,
    (topic, session): (&str, Session),
    jobs: usize,
    job_times: &[Duration],
) -> (Vec<usize>, Duration) {
    let mut first = Some(member(cluster, topic, 0, (session, 1)).await);
    publish_jobs(cluster, topic, 1, jobs).await;
    let began = Instant::now();
    let (sender, mut done) = mpsc::unbounded_channel();
    let mut tasks = tokio::task::JoinSet::new();
    for (worker, job_time) in job_times.iter().enumerate() {
        let member = match first.take() {
            Some(first) => first,
            None => member(cluster, topic, worker, (session, 1)).await,
        };
        tasks.spawn(work(member, worker, *job_time, sender.clone()));
    }
    let mut is_done = vec![false; jobs];
    let mut counts = vec![0; job_times.len()];
    for _ in 0..jobs {
        let next = tokio::time::timeout(START, done.recv()).await;
        let (worker, job) = next
            .ok()
            .flatten()
            .unwrap_or_else(|| panic!("{topic}: only {counts:?}"));
        assert!(
            !std::mem::replace(&mut is_done[job], true),
            "job {job} came twice"
        );
        counts[worker] += 1;
    }
    (counts, began.elapsed())
}

/// The slow worker has all jobs at first.
async fn expect_parts_by_pace(cluster: &Cluster, group: (&str, Session)) {
    const JOBS: usize = 2_400;
    let job_times = [40, 10, 10].map(Duration::from_millis);
    let (counts, _) = work_off(cluster, group, JOBS, &job_times).await;
    assert!(
        counts[1].min(counts[2]) > counts[0].max(JOBS / 5),
        "{group:?}: {counts:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn workers_that_join_late_share_a_backlog_by_their_pace() {
    let cluster = Cluster::start(3).await;
    cluster.links_up().await;
    tokio::join!(
        expect_parts_by_pace(&cluster, ("kept", Session::Persistent)),
        expect_parts_by_pace(&cluster, ("clean", Session::Clean)),
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn workers_share_a_backlog_on_disk() {
    let setup = Setup::nodes(3).set("RAFTMQ_MQTT_MAX_QUEUED_BYTES", "512KiB");
    let cluster = setup.start().await;
    cluster.links_up().await;
    expect_parts_by_pace(&cluster, ("kept", Session::Persistent)).await;
}

/// Such a member loses what it gets, or needs long for it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_clean_backlog_goes_neither_to_a_visitor_with_qos_0_nor_in_a_lump_to_a_slow_worker() {
    let cluster = Cluster::start(3).await;
    cluster.links_up().await;
    let first = member(&cluster, "jobs", 0, (Session::Clean, 1)).await;
    publish_jobs(&cluster, "jobs", 1, 3_000).await;
    let (sender, _done) = mpsc::unbounded_channel();
    let mut tasks = tokio::task::JoinSet::new();
    tasks.spawn(work(first, 0, Duration::from_millis(10), sender));
    let mut visitor = member(&cluster, "jobs", 1, (Session::Clean, 0)).await;
    let mut slow = member(&cluster, "jobs", 2, (Session::Clean, 1)).await;
    assert!(slow.frame_within(START).await.is_some(), "its portion");
    let mut got = 1;
    while slow.frame_within(Duration::from_secs(1)).await.is_some() {
        got += 1;
    }
    // Its portion is 2. While the answer to a late offer is on its way, it can accept another one.
    assert!(got < 10, "{got} jobs");
    assert_eq!(visitor.frame_within(Duration::from_millis(100)).await, None);
}

/// The rows of all groups, by topic, once the first has so many jobs.
async fn groups_with(cluster: &Cluster, asked: u64, jobs: u64) -> Value {
    let http = cluster.node(asked).http();
    eventually("the backlog of a group", START, async || {
        let groups = http.try_json("/api/v1/share_groups").await?;
        (groups[0]["waiting_jobs"] == jobs)
            .then(|| groups.clone())
            .ok_or(groups.to_string())
    })
    .await
}

/// The sum of a metric over the series that contain `label`.
async fn metric_sum(cluster: &Cluster, name: &str, label: &str) -> f64 {
    let text = cluster
        .node(2)
        .http()
        .get("/api/v1/metrics/prometheus")
        .await
        .body;
    let series = text
        .lines()
        .filter(|line| line.starts_with(name) && line.contains(label));
    series
        .filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok())
        .sum()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_has_one_backlog_from_memory_disk_and_clean_sessions_also_with_a_node_down() {
    let setup = Setup::nodes(3).set("RAFTMQ_MQTT_MAX_QUEUED_BYTES", "256KiB");
    let mut cluster = setup.start().await;
    cluster.links_up().await;
    let _members = [
        member(&cluster, "a", 1, (Session::Persistent, 1)).await,
        member(&cluster, "a", 2, (Session::Persistent, 1)).await,
        member(&cluster, "b", 0, (Session::Clean, 1)).await,
    ];
    publish_jobs(&cluster, "b", 1, 50).await;
    publish_jobs(&cluster, "a", 1, 3_000).await;
    for asked in cluster.ids() {
        let groups = groups_with(&cluster, asked, 3_000).await;
        let counts = |group: &Value| {
            json!([
                group["topic"],
                group["connected_members"],
                group["waiting_jobs"]
            ])
        };
        assert_eq!(
            [counts(&groups[0]), counts(&groups[1])],
            [json!(["a", 2, 3_000]), json!(["b", 1, 50])]
        );
        for (group, jobs) in [(&groups[0], 3_000), (&groups[1], 50)] {
            let bytes = group["waiting_bytes"].as_u64().expect("a size") as usize / jobs;
            assert!(
                (PAYLOAD_BYTES..PAYLOAD_BYTES + 100).contains(&bytes),
                "{group}"
            );
            assert!(group["oldest_age_ms"].as_u64() > Some(0), "{group}");
        }
    }
    prints(&cluster, "shares workers", &["3000", "KiB"]).await;
    let waiting = metric_sum(&cluster, "raftmq_share_group_waiting_jobs", "filter=\"b\"").await;
    assert_eq!(waiting, 50.0);
    cluster.node_mut(3).kill9();
    let groups = groups_with(&cluster, 1, 3_000).await;
    assert_eq!(groups[0]["members"], 2, "{groups}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_qos_1_jobs_of_a_worker_that_has_left_move_and_the_doctor_names_one_with_qos_2() {
    const JOBS: usize = 5;
    let cluster = Cluster::start(3).await;
    cluster.links_up().await;
    let mut others = Vec::new();
    for (topic, qos) in [("once", 2), ("more", 1)] {
        let mut leaving = member(&cluster, topic, 0, (Session::Persistent, qos)).await;
        publish_jobs(&cluster, topic, qos, JOBS).await;
        for _ in 0..JOBS {
            assert!(leaving.next_frame(SOON).await.is_some(), "a job");
        }
        others.push(member(&cluster, topic, 1, (Session::Persistent, qos)).await);
    }
    let left_at = Instant::now();
    for _ in 0..JOBS {
        let job = others[1].next_frame(Duration::from_secs(30) + SOON).await;
        assert_eq!(job.expect("a job").topic(), "more");
    }
    assert!(
        left_at.elapsed() > Duration::from_secs(19),
        "a worker that restarts gets its own"
    );

    let finding = advised(
        &cluster,
        2,
        "share_group_member_absent",
        "this client identifier",
    )
    .await;
    assert_eq!(finding["evidence"]["client_id"], "once-0", "{finding}");
    assert_eq!(finding["evidence"]["jobs"], JOBS, "{finding}");
    let kicked = cluster
        .node(2)
        .http()
        .delete("/api/v1/clients/once-0")
        .await;
    assert_eq!(kicked.status, 200);
    eventually("the counted loss", SOON, async || {
        let metrics = cluster
            .node(2)
            .http()
            .try_json("/api/v1/metrics/sum")
            .await?;
        let lost = &metrics["messages.dropped.session_ended"];
        (*lost == JOBS).then_some(()).ok_or(lost.to_string())
    })
    .await;
    // [MQTT-4.8.2-5]
    assert_eq!(
        others[0].frame_within(Duration::from_millis(300)).await,
        None
    );
}

mod long {
    use super::*;

    /// One worker does a tenth of the jobs, which takes a tenth of its time for all.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "long: scripts/test --long runs it"]
    async fn ten_workers_are_eight_times_as_fast_as_one() {
        let cluster = Cluster::start(3).await;
        cluster.links_up().await;
        let job_times = [Duration::from_millis(20); 10];
        let (_, of_one) = work_off(
            &cluster,
            ("one", Session::Persistent),
            2_000,
            &job_times[..1],
        )
        .await;
        for group in [("kept", Session::Persistent), ("clean", Session::Clean)] {
            let (counts, of_ten) = work_off(&cluster, group, 20_000, &job_times).await;
            let factor = 10.0 * of_one.div_duration_f64(of_ten);
            println!(
                "{group:?}: {of_ten:.1?}, {factor:.1} times as fast as one worker; jobs: {counts:?}"
            );
            assert!(factor >= 8.0);
        }
    }
}
