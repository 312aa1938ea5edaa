//! Wrong clocks and jumps, on real processes under libfaketime.

use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use raftmq_cluster_tests::{
    Cluster, RawClient, SOON, START, Setup, Version, eventually, kind, needed_program, packet,
    run_program,
};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::diagnostics::doctor::advised;
use crate::streams::{add_stream_with, read_all};

const DAY_SECONDS: i64 = 86_400;
const JUMP_SECONDS: i64 = 40 * DAY_SECONDS;
/// The lifetime of all that must survive a jump.
const HOUR_SECONDS: u32 = 3600;
/// Far below each jump, and above the time that a test takes on a busy machine.
const TOLERANCE_SECONDS: i64 = 120;

/// The wall clocks of the nodes. Each is a file that libfaketime reads once a second.
pub(super) struct Clocks(TempDir);

impl Clocks {
    /// Starts a cluster whose clocks are ahead by these seconds. `None`: libfaketime is not installed.
    async fn start(ahead_seconds: &[i64]) -> Option<(Clocks, Cluster)> {
        let (clocks, mut cluster) = Clocks::build(ahead_seconds)?;
        cluster.start_all();
        cluster.all_ready().await;
        Some((clocks, cluster))
    }

    pub(super) fn build(ahead_seconds: &[i64]) -> Option<(Clocks, Cluster)> {
        let library = libfaketime()?;
        let clocks = Clocks(tempfile::tempdir().expect("a folder"));
        let mut cluster = Setup::nodes(ahead_seconds.len() as u64)
            .production_timing()
            .set("LD_PRELOAD", library.trim())
            .set("FAKETIME_DONT_FAKE_MONOTONIC", "1")
            .set("FAKETIME_FORCE_MONOTONIC_FIX", "0")
            .set("FAKETIME_CACHE_DURATION", "1")
            .set("NO_FAKE_STAT", "1")
            .build();
        for (id, seconds) in (1..).zip(ahead_seconds) {
            clocks.set(id, *seconds);
            let file = clocks.file(id).display().to_string();
            cluster.node_mut(id).set("FAKETIME_TIMESTAMP_FILE", &file);
        }
        Some((clocks, cluster))
    }

    fn file(&self, node: u64) -> PathBuf {
        self.0.path().join(node.to_string())
    }

    pub(super) fn set(&self, node: u64, ahead_seconds: i64) {
        let new = self.0.path().join("new");
        std::fs::write(&new, format!("{ahead_seconds:+}\n")).expect("a file");
        std::fs::rename(new, self.file(node)).expect("a file");
    }
}

/// The path of the library, which only its program knows.
fn libfaketime() -> Option<String> {
    let mut show = std::process::Command::new(needed_program("faketime")?);
    show.args(["-m", "-f", "+0", "printenv", "LD_PRELOAD"]);
    loop {
        let shown = show.output().expect("faketime runs");
        // A killed node leaves a semaphore with its process id, and faketime cannot run with that id again.
        if String::from_utf8_lossy(&shown.stderr).contains("File exists") {
            continue;
        }
        let path = String::from_utf8_lossy(&shown.stdout);
        assert!(path.contains("libfaketime"), "{shown:?}");
        return Some(path.into_owned());
    }
}

fn true_seconds() -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.expect("a clock").as_secs().cast_signed()
}

#[track_caller]
fn assert_ahead(unix_seconds: i64, ahead_seconds: i64) {
    let error = unix_seconds - true_seconds() - ahead_seconds;
    assert!(error.abs() < TOLERANCE_SECONDS, "wrong by {error} s");
}

fn seconds_of(rfc3339: &Value) -> i64 {
    let time = rfc3339
        .as_str()
        .and_then(|it| it.parse::<jiff::Timestamp>().ok());
    time.expect("a time").as_second()
}

/// Publishes a message on this node, and returns the time that the stream has given it.
async fn stamp(cluster: &Cluster, node: u64) -> i64 {
    let publisher = cluster.connect(node, "stamp").open().await;
    assert_eq!(publisher.publish("t/stamp", 1, "").await, Ok(0));
    let messages = read_all(cluster, node, "s").await;
    seconds_of(&messages.last().expect("a message")["time"])
}

async fn stamps_become(cluster: &Cluster, node: u64, ahead_seconds: i64) {
    eventually("the new time in the stream", START, async || {
        let error = stamp(cluster, node).await - true_seconds() - ahead_seconds;
        (error.abs() < TOLERANCE_SECONDS)
            .then_some(())
            .ok_or(format!("wrong by {error} s"))
    })
    .await;
}

/// Creates one thing of each kind that lasts an hour: history, a session, a queued, a retained and a delayed message, and
/// a ban. The cluster's calendar is ahead by `ahead_seconds`.
async fn create_data(cluster: &Cluster, node: u64, ahead_seconds: i64) {
    let stream = json!({"name": "s", "topics": ["t/#"], "max_age_seconds": HOUR_SECONDS});
    add_stream_with(cluster, stream).await;
    let connect = cluster.connect(node, "offline").persistent();
    let offline = connect.expiry_seconds(HOUR_SECONDS).open().await;
    offline.subscribed("t/kept", 1).await;
    offline.disconnect().await;
    let (mut publisher, _) = RawClient::connect(cluster.node(node).mqtt(), 5, "raw", true).await;
    let expiry = [&[5, 0x02][..], &HOUR_SECONDS.to_be_bytes()].concat();
    let retained = [&packet::string("t/kept"), &[0, 1][..], &expiry, b"kept"].concat();
    let delayed = packet::publish(5, &format!("$delayed/{HOUR_SECONDS}/later"), 1, 2, b"later");
    for message in [packet::framed(0x33, &retained), delayed] {
        publisher.send(&message).await;
        let answer = publisher.next_frame(SOON).await.expect("an answer");
        assert_eq!(answer.kind(), kind::PUBACK);
    }
    let until = true_seconds() + ahead_seconds + i64::from(HOUR_SECONDS);
    let until = jiff::Timestamp::from_second(until)
        .expect("a time")
        .to_string();
    let ban = json!({"as": "clientid", "who": "banned", "until": until});
    let answer = cluster.node(node).http().post("/api/v1/banned", &ban).await;
    assert_eq!(answer.status, 200, "{answer:?}");
}

/// All of [`create_data`] is there, and the API shows its times on a calendar that is ahead by `ahead_seconds`.
async fn expect_data(cluster: &Cluster, node: u64, ahead_seconds: i64) {
    // Long enough for the leader's duties, and for its search of the queues.
    tokio::time::sleep(Duration::from_millis(2500)).await;
    let http = cluster.node(node).http();
    let seconds = |ms: &Value| ms.as_i64().expect("milliseconds") / 1000;
    let in_an_hour = ahead_seconds + i64::from(HOUR_SECONDS);
    assert_eq!(read_all(cluster, node, "s").await[0]["payload"], "kept");
    let client = http.json("/api/v1/clients/offline").await;
    assert_ahead(seconds(&client["disconnected_at_ms"]), ahead_seconds);
    let retained = http.json("/api/v1/retains").await;
    assert_ahead(
        seconds(&retained["items"][0]["publish"]["create_time"]),
        ahead_seconds,
    );
    let delayed = http.json("/api/v1/delayed_publishs").await;
    assert_ahead(seconds(&delayed["items"][0]["expired_time"]), in_an_hour);
    let bans = http.json("/api/v1/banned").await;
    assert_ahead(seconds_of(&bans[0]["until"]), in_an_hour);
    assert!(cluster.connect(node, "banned").try_open().await.is_err());
}

async fn expect_deliveries(cluster: &Cluster, node: u64) {
    let mut resumed = cluster.connect(node, "offline").persistent().open().await;
    assert_eq!(resumed.next_message(SOON).await.payload, "kept");
    let mut late = cluster.connect(node, "late").open().await;
    late.subscribed("t/kept", 1).await;
    assert!(late.next_message(SOON).await.retain);
}

async fn ctl(cluster: &Cluster, arguments: &[&str]) {
    let url = cluster.node(1).http_address().to_string();
    let ran = run_program(&[&["ctl"], arguments].concat(), &[("RAFTMQ_URL", &url)]).await;
    assert_eq!(ran.code, Some(0), "{ran:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_clock_jumps_changes_nothing_and_is_named() {
    let Some((clocks, cluster)) = Clocks::start(&[0; 3]).await else {
        return;
    };
    let leader = cluster.roles().await.leader;
    create_data(&cluster, leader, 0).await;
    clocks.set(leader, JUMP_SECONDS);
    let found = advised(&cluster, leader, "clock_skew", "timedatectl").await;
    assert_eq!(found["node_id"], leader, "{found}");
    assert!(
        found["message"].to_string().contains("40 days ahead"),
        "{found}"
    );
    expect_data(&cluster, leader, 0).await;
    assert_ahead(stamp(&cluster, leader).await, 0);
    expect_deliveries(&cluster, leader).await;
    let node = cluster.node(leader);
    let metrics = node.http().get("/api/v1/metrics/prometheus").await.body;
    let series = format!("raftmq_clock_jumps_total{{node=\"{leader}\"}} 1");
    assert!(metrics.contains(&series), "{metrics}");
    eventually("a warning", SOON, async || {
        let log = node.log_text();
        log.contains("the clock of this node differs")
            .then_some(())
            .ok_or(log)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_clock_that_is_wrong_at_the_start_changes_nothing_even_if_the_third_node_is_down() {
    let Some((clocks, mut cluster)) = Clocks::start(&[-JUMP_SECONDS, 0, 0]).await else {
        return;
    };
    create_data(&cluster, 1, 0).await;
    expect_data(&cluster, 1, 0).await;
    cluster.kill_all();
    clocks.set(1, JUMP_SECONDS);
    for node in [1, 2] {
        cluster.node_mut(node).start();
    }
    cluster.ready(&[1, 2]).await;
    expect_data(&cluster, 1, 0).await;
    assert_ahead(stamp(&cluster, 1).await, 0);
    expect_deliveries(&cluster, 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stop_of_forty_days_ends_a_ban_and_no_session() {
    let Some((clocks, mut cluster)) = Clocks::start(&[0]).await else {
        return;
    };
    create_data(&cluster, 1, 0).await;
    let device = cluster.connect(1, "device").version(Version::V4);
    let _device = device.persistent().open().await;
    cluster.node_mut(1).sigterm_and_wait(START).await;
    clocks.set(1, JUMP_SECONDS);
    cluster.node_mut(1).start();
    cluster.all_ready().await;

    let http = cluster.node(1).http();
    for (client, interval_seconds) in [
        ("offline", i64::from(HOUR_SECONDS)),
        ("device", 7 * DAY_SECONDS),
    ] {
        let row = http.json(&format!("/api/v1/clients/{client}")).await;
        let left_seconds = row["expiry_interval"].as_i64().expect("seconds");
        let used_seconds = interval_seconds - left_seconds;
        assert!((0..TOLERANCE_SECONDS).contains(&used_seconds), "{row}");
    }
    let resumed = cluster.connect(1, "offline").persistent().open().await;
    assert!(resumed.session_present());
    cluster.connect(1, "banned").open().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_board_that_gets_the_time_after_its_start_keeps_its_data_through_a_restart_and_a_backup()
{
    let in_1970 = DAY_SECONDS - true_seconds();
    let Some((clocks, mut board)) = Clocks::start(&[in_1970]).await else {
        return;
    };
    create_data(&board, 1, in_1970).await;
    clocks.set(1, 0);
    advised(&board, 1, "clock_jumped", "time-sync.target").await;
    stamps_become(&board, 1, 0).await;
    expect_data(&board, 1, 0).await;

    // A short delay still ends on time.
    let mut waiting = board.connect(1, "waiting").open().await;
    waiting.subscribed("soon", 1).await;
    assert_eq!(waiting.publish("$delayed/1/soon", 1, "").await, Ok(0));
    waiting.next_message(SOON).await;

    board.node_mut(1).restart();
    board.all_ready().await;
    expect_data(&board, 1, 0).await;
    let (file, other) = (
        clocks.file(0).display().to_string(),
        Cluster::start(1).await,
    );
    ctl(&board, &["export", "--with-messages", &file]).await;
    ctl(&other, &["import", &file]).await;
    let retained = other.node(1).http().json("/api/v1/retains").await;
    assert_ahead(
        retained["items"][0]["publish"]["create_time"]
            .as_i64()
            .expect("a time")
            / 1000,
        0,
    );
    for cluster in [&board, &other] {
        expect_deliveries(cluster, 1).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_majority_that_jumps_and_returns_expires_nothing_and_its_stream_can_be_repaired() {
    let Some((clocks, mut cluster)) = Clocks::start(&[0; 3]).await else {
        return;
    };
    create_data(&cluster, 1, 0).await;
    let set_two = |seconds| (1..=2).for_each(|node| clocks.set(node, seconds));
    set_two(JUMP_SECONDS);
    stamps_become(&cluster, 3, JUMP_SECONDS).await;
    expect_data(&cluster, 3, JUMP_SECONDS).await;
    set_two(0);
    advised(
        &cluster,
        1,
        "stream_time_ahead",
        "raftmq ctl stream repair-times",
    )
    .await;
    assert_ahead(stamp(&cluster, 1).await, JUMP_SECONDS);
    let count = read_all(&cluster, 1, "s").await.len();

    ctl(&cluster, &["stream", "repair-times"]).await;
    assert_ahead(stamp(&cluster, 1).await, 0);
    cluster.node_mut(2).restart();
    cluster.all_ready().await;
    for node in 1..=3 {
        crate::streams::wait_for_last(&cluster, node, "s", count as u64 + 1).await;
        let messages = read_all(&cluster, node, "s").await;
        let times = Vec::from_iter(messages.iter().map(|it| seconds_of(&it["time"])));
        assert!(times.len() == count + 1 && times.is_sorted(), "{times:?}");
        times
            .into_iter()
            .for_each(|seconds| assert_ahead(seconds, 0));
        let newest = messages[count]["time"].as_str().expect("a time");
        let path = format!("/api/v1/streams/s/messages?from={newest}");
        let page = cluster.node(node).http().json(&path).await;
        assert_eq!(page["items"][0]["sequence"], count + 1, "{page}");
    }
    expect_deliveries(&cluster, 2).await;
}
