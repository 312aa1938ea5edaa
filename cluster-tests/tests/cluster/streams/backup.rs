//! Streams in backups, and in the data directory of a stopped node.

use std::ops::RangeInclusive;

use raftmq_cluster_tests::{Client, Cluster, SOON, eventually, number_of, run_program};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{STREAMS, add_stream, add_stream_with, publish_numbers, read_all, wait_for_last};

const GROUP: &str = "$share/g/$stream/s";

fn backup_file() -> (TempDir, String) {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("backup").display().to_string();
    (folder, file)
}

/// Runs `raftmq ctl` at node 1, and returns its result.
async fn ctl(cluster: &Cluster, arguments: &[&str]) -> Value {
    let url = format!("http://{}", cluster.node(1).http_address());
    let line = [&["ctl", "--json"], arguments].concat();
    let ran = run_program(&line, &[("RAFTMQ_URL", &url)]).await;
    assert_eq!(ran.code, Some(0), "{arguments:?}: {ran:?}");
    serde_json::from_str(&ran.stdout).expect("JSON")
}

/// Runs a command on the data directory of a stopped node, and returns its output.
async fn on_dir(cluster: &Cluster, node: u64, arguments: &[&str]) -> String {
    let dir = cluster.node(node).data_dir().display().to_string();
    let ran = run_program(&[arguments, &["--data-dir", &dir]].concat(), &[]).await;
    assert_eq!(ran.code, Some(0), "{arguments:?}: {ran:?}");
    ran.stdout
}

/// A valid backup with the first `count` items of another. The last record repeats the checksum of the one before.
fn first_items(whole: &[u8], count: usize) -> Vec<u8> {
    let mut end = 12;
    for _ in 0..count {
        let length = whole[end..end + 4].try_into().expect("four bytes");
        end += 8 + u32::from_le_bytes(length) as usize;
    }
    [&whole[..end], &[0; 4], &whole[end - 4..end]].concat()
}

async fn expect(client: &mut Client, numbers: RangeInclusive<u64>) {
    for number in numbers {
        assert_eq!(number_of(&client.next_message(SOON).await), number);
    }
}

/// The stream `s` with 10 messages. The session `reader` and the group `g` have had the first 4.
async fn with_readers(nodes: u64) -> Cluster {
    let cluster = Cluster::start(nodes).await;
    let stream =
        json!({"name": "s", "topics": ["a/#", "b"], "max_bytes": 1 << 24, "when_full": "refuse"});
    add_stream_with(&cluster, stream).await;
    let mut reader = cluster.connect(1, "reader").persistent().open().await;
    reader.subscribed("$stream/s", 1).await;
    let mut worker = cluster.connect(1, "worker").open().await;
    worker.subscribed(GROUP, 1).await;
    let writer = cluster
        .connect(nodes, "writer")
        .username("ann")
        .open()
        .await;
    publish_numbers(&writer, "a/x", 1..=4).await;
    expect(&mut reader, 1..=4).await;
    expect(&mut worker, 1..=4).await;
    eventually("two readers without a lag", SOON, async || {
        let readers = cluster
            .node(1)
            .http()
            .json(&format!("{STREAMS}/s/readers"))
            .await;
        let is_done = |at: usize| {
            readers["items"][at]["position"] == 5 && readers["items"][at]["in_flight"] == 0
        };
        (is_done(0) && is_done(1))
            .then_some(())
            .ok_or(readers.to_string())
    })
    .await;
    reader.disconnect().await;
    worker.disconnect().await;
    publish_numbers(&writer, "a/x", 5..=10).await;
    cluster
}

/// Both readers get `numbers`, and then a new message.
async fn readers_continue(cluster: &Cluster, node: u64, numbers: RangeInclusive<u64>) {
    let mut reader = cluster.connect(node, "reader").persistent().open().await;
    let mut worker = cluster.connect(node, "worker").open().await;
    worker.subscribed(GROUP, 1).await;
    let writer = cluster.connect(node, "writer").open().await;
    publish_numbers(&writer, "b", 11..=11).await;
    wait_for_last(cluster, node, "s", 11).await;
    expect(&mut reader, numbers.clone()).await;
    expect(&mut worker, numbers).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_with_messages_restores_history_and_positions_once() {
    let (old, new, (_folder, file)) = (
        with_readers(1).await,
        Cluster::start(3).await,
        backup_file(),
    );
    let contents = ctl(&old, &["export", &file]).await;
    let (first, second) = (
        ctl(&new, &["import", &file]).await,
        ctl(&new, &["import", &file]).await,
    );
    for (kind, count) in [
        ("streams", 1),
        ("stream_readers", 2),
        ("stream_messages", 10),
    ] {
        assert_eq!(contents[kind], count, "{contents}");
        assert_eq!(first[kind]["imported"], count, "{first}");
        let counts = ["imported", "existing", "expired"].map(|field| &second[kind][field]);
        assert_eq!(counts, [0, count, 0], "{second}");
    }
    let (before, after) = (
        wait_for_last(&old, 1, "s", 10).await,
        wait_for_last(&new, 3, "s", 10).await,
    );
    for field in ["topics", "max_bytes", "max_age_seconds", "when_full"] {
        assert_eq!(before[field], after[field], "{field}");
    }
    assert_eq!(read_all(&new, 3, "s").await, read_all(&old, 1, "s").await);
    readers_continue(&new, 2, 5..=11).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_messages_the_numbers_go_on_and_the_readers_have_missed_the_rest() {
    let (old, new, (_folder, file)) = (
        with_readers(1).await,
        Cluster::start(1).await,
        backup_file(),
    );
    let contents = ctl(&old, &["export", "--without-messages", &file]).await;
    assert_eq!(contents["stream_messages"], 0);
    ctl(&new, &["import", &file]).await;
    assert!(read_all(&new, 1, "s").await.is_empty());
    let readers = new
        .node(1)
        .http()
        .json(&format!("{STREAMS}/s/readers"))
        .await;
    let missed = [0, 1].map(|at| readers["items"][at]["missed"].as_u64());
    assert_eq!(missed, [Some(6); 2], "{readers}");
    readers_continue(&new, 1, 11..=11).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repeated_import_completes_an_interrupted_one_despite_live_messages() {
    let (old, mut new, (_folder, file)) = (
        Cluster::start(1).await,
        Cluster::start(1).await,
        backup_file(),
    );
    add_stream_with(
        &old,
        json!({"name": "s", "topics": ["a"], "max_bytes": 2 << 20}),
    )
    .await;
    let writer = old.connect(1, "writer").open().await;
    for number in 0..40_u8 {
        writer
            .publish("a", 1, vec![number; 100_000])
            .await
            .expect("a PUBACK");
    }
    let history = read_all(&old, 1, "s").await;
    assert!(history[0]["sequence"].as_u64() > Some(1));
    ctl(&old, &["export", "--with-messages", &file]).await;
    let whole = std::fs::read(&file).expect("a backup");

    std::fs::write(&file, first_items(&whole, 2)).expect("a file");
    let begun = ctl(&new, &["import", &file]).await["stream_messages"]["imported"].clone();
    assert!((1..history.len() as u64).contains(&begun.as_u64().expect("a number")));
    new.node_mut(1).restart();
    new.all_ready().await;
    let writer = new.connect(1, "writer").open().await;
    writer.publish("a", 1, "early").await.expect("a PUBACK");

    std::fs::write(&file, whole).expect("a file");
    assert_eq!(
        ctl(&new, &["import", &file]).await["stream_messages"]["existing"],
        begun
    );
    assert!(read_all(&new, 1, "s").await == history);
    writer.publish("a", 1, "late").await.expect("a PUBACK");
    wait_for_last(&new, 1, "s", 41).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_cluster_keeps_its_own_stream_of_the_same_name_and_the_import_fails() {
    let (old, new, (_folder, file)) = (
        with_readers(1).await,
        Cluster::start(1).await,
        backup_file(),
    );
    ctl(&old, &["export", "--with-messages", &file]).await;
    add_stream(&new, "s", "own").await;
    let writer = new.connect(1, "writer").open().await;
    publish_numbers(&writer, "own", 1..=2).await;
    let history = read_all(&new, 1, "s").await;
    let url = format!("http://{}", new.node(1).http_address());
    let ran = run_program(&["ctl", "import", &file, "--json"], &[("RAFTMQ_URL", &url)]).await;
    assert!(
        ran.code == Some(1) && ran.stderr.contains("have not come back"),
        "{ran:?}"
    );
    let report: Value = serde_json::from_str(&ran.stdout).expect("a report");
    for kind in ["streams", "stream_readers", "stream_messages"] {
        assert_eq!(report[kind]["imported"], 0, "{report}");
    }
    assert_eq!(report["stream_messages"]["names"]["missed"], json!(["s"]));
    assert_eq!(read_all(&new, 1, "s").await, history);
    assert_eq!(
        wait_for_last(&new, 1, "s", 2).await["topics"],
        json!(["own"])
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_node_keeps_its_streams_through_a_recovery_and_an_export() {
    let (mut old, (_folder, file)) = (with_readers(3).await, backup_file());
    let history = read_all(&old, 3, "s").await;
    old.kill_all();
    // Without a snapshot, the log alone has to bring the messages back.
    let folder = old.node(3).data_dir().join("streams");
    if folder.exists() {
        std::fs::remove_dir_all(folder).expect("a folder");
    }
    let forecast = on_dir(&old, 3, &["recover", "--yes"]).await;
    assert!(
        forecast.contains("streams: 1\nstream readers: 2\nstream messages: 10\n"),
        "{forecast}"
    );
    old.node_mut(3).start();
    old.ready(&[3]).await;
    assert_eq!(read_all(&old, 3, "s").await, history);
    readers_continue(&old, 3, 5..=11).await;

    // The recovery has written a snapshot. So 10 messages come from the files, and one from the log.
    let history = read_all(&old, 3, "s").await;
    old.node_mut(3).kill9();
    assert!(
        on_dir(&old, 3, &["export", "--without-messages", &file])
            .await
            .contains("stream messages: 0\n")
    );
    on_dir(&old, 3, &["export", &file]).await;
    let new = Cluster::start(1).await;
    assert_eq!(
        ctl(&new, &["import", &file]).await["stream_readers"]["imported"],
        2
    );
    assert_eq!(read_all(&new, 1, "s").await, history);
}
