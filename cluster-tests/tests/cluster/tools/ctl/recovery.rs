//! A cluster that has lost its majority: `raftmq export` and `raftmq recover` on the directory of the survivor.

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use super::{ctl, json, shown, terminal};
use raftmq_cluster_tests::{
    Cluster, Ran, RawClient, SOON, START, eventually, packet, program, run_program,
};

const MESSAGES: u8 = 20;

async fn raw(cluster: &Cluster, node: u64, id: &str) -> RawClient {
    RawClient::connect(cluster.node(node).mqtt(), 4, id, false)
        .await
        .0
}

async fn answered(client: &mut RawClient, packet: &[u8]) {
    client.send(packet).await;
    client.next_frame(SOON).await.expect("an answer");
}

/// Runs `raftmq COMMAND --data-dir DIR ARGUMENTS`.
async fn on_dir(command: &str, dir: &Path, arguments: &[&str]) -> Ran {
    let mut line = vec![command, "--data-dir", dir.to_str().unwrap()];
    line.extend(arguments);
    run_program(&line, &[]).await
}

/// The time of the last change and the content of everything in a folder.
fn files(path: &Path) -> BTreeMap<PathBuf, (SystemTime, Vec<u8>)> {
    let changed = path.metadata().unwrap().modified().unwrap();
    let content = std::fs::read(path).unwrap_or_default();
    let mut found = BTreeMap::from([(path.to_owned(), (changed, content))]);
    for entry in path.read_dir().into_iter().flatten() {
        found.extend(files(&entry.unwrap().path()));
    }
    found
}

/// Stores one item of each kind, and waits until `node` has applied all of it. Then kills all nodes, while both
/// clients of a QoS 2 exchange are connected.
async fn fill_and_kill(cluster: &mut Cluster, node: u64) {
    let away = cluster.connect(1, "away").persistent().open().await;
    away.subscribed("queue", 1).await;
    away.disconnect().await;
    let publisher = cluster.connect(node, "publisher").open().await;
    publisher.publish_retained("kept", 1, "x").await.unwrap();
    publisher.publish("$delayed/3600/d", 1, "x").await.unwrap();
    shown(cluster, node, &["ban", "clientid", "banned", "--yes"]).await;
    let mut reader = raw(cluster, node, "reader").await;
    answered(&mut reader, &packet::subscribe(4, 1, "once", 2)).await;
    let mut writer = raw(cluster, node, "writer").await;
    answered(&mut writer, &packet::publish(4, "once", 2, 7, b"first")).await;
    for number in 0..MESSAGES {
        publisher.publish("queue", 1, vec![number]).await.unwrap();
    }
    cluster.kill_all();
}

/// `node` has everything that [`fill_and_kill`] has stored.
async fn has_everything(cluster: &Cluster, node: u64) {
    assert!(cluster.connect(node, "banned").try_open().await.is_err());
    let delayed = cluster
        .node(node)
        .http()
        .json("/api/v1/delayed_publishs")
        .await;
    assert!(delayed.to_string().contains(r#""d""#), "{delayed}");
    let mut publisher = cluster.connect(node, "publisher").open().await;
    publisher.subscribed("kept", 1).await;
    assert_eq!(publisher.next_message(SOON).await.payload, "x");
    publisher.publish("queue", 1, vec![MESSAGES]).await.unwrap();
    let mut away = cluster.connect(node, "away").persistent().open().await;
    for number in 0..=MESSAGES {
        assert_eq!(away.next_message(SOON).await.payload[0], number);
    }
    let mut repeat = packet::publish(4, "once", 2, 7, b"first");
    repeat[0] |= 8;
    answered(&mut raw(cluster, node, "writer").await, &repeat).await;
    publisher.publish("once", 2, "second").await.unwrap();
    let mut reader = raw(cluster, node, "reader").await;
    for payload in [&b"first"[..], b"second"] {
        let frame = reader.next_frame(SOON).await.expect("a PUBLISH");
        assert!(frame.body.ends_with(payload), "{:?}", frame.body);
    }
}

async fn reports(cluster: &Cluster, node: u64, words: &str) {
    eventually(words, START, async || {
        let ready = cluster.node(node).http().try_get("/ready").await?;
        match ready.status == 503 && ready.body.contains(words) {
            true => Ok(()),
            false => Err(format!("node {node}: {}", ready.body)),
        }
    })
    .await;
}

async fn doctor_advises(cluster: &Cluster, node: u64, words: &str) {
    eventually(words, START, async || {
        let ran = ctl(cluster, node, &["doctor", "--json"]).await;
        match ran.stdout.contains(words) {
            true => Ok(()),
            false => Err(format!("{ran:?}")),
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_export_from_a_killed_node_changes_nothing_and_imports_whole() {
    let (mut old, new) = (Cluster::start(3).await, Cluster::start(1).await);
    let folder = tempfile::tempdir().unwrap();
    let (path, dir) = (folder.path().join("b"), old.node(2).data_dir().to_owned());
    let file = path.to_str().unwrap();
    let running = on_dir("export", &dir, &[file]).await;
    assert!(running.stderr.contains("stop its node"), "{running:?}");
    fill_and_kill(&mut old, 2).await;

    let before = files(&dir);
    std::fs::write(file, "an older backup").unwrap();
    let ran = on_dir("export", &dir, &[file]).await;
    for line in ["members: 1, 2 and 3\n", " ago)\n", "queued messages: 21\n"] {
        assert!(ran.code == Some(0) && ran.stdout.contains(line), "{ran:?}");
    }
    let inside = on_dir("export", &dir, &[dir.join("identity").to_str().unwrap()]).await;
    assert_eq!(inside.code, Some(1), "{inside:?}");
    let piped = on_dir("export", &dir, &["-"]).await;
    assert!(piped.stdout.starts_with("RAFTMQBK") && piped.stderr.contains("sessions: 3\n"));
    assert_eq!(on_dir("recover", &dir, &["--dry-run"]).await.code, Some(0));
    assert!(files(&dir) == before, "the directory has changed");
    assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    assert_eq!(folder.path().read_dir().unwrap().count(), 1);

    shown(&new, 1, &["import", file]).await;
    has_everything(&new, 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_restarts_the_expiry_of_sessions_and_closed_nodes_stop_it() {
    let mut old = Cluster::start(1).await;
    let closed = raftmq_cluster_tests::Setup::nodes(1).set("RAFTMQ_MQTT_CLOSED", "true");
    let new = closed.start().await;
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("backup");
    let file = path.to_str().unwrap();
    // The expiry of a connected client runs from the export, so the old node cannot end the session first.
    let _client = old.connect(1, "brief").expiry_seconds(1).open().await;
    old.kill_all();
    on_dir("export", old.node(1).data_dir(), &[file]).await;
    tokio::time::sleep(Duration::from_millis(1_100)).await;
    let report = json(&new, 1, &["import", file]).await;
    assert_eq!(report["sessions"]["imported"], 1, "{report}");
    tokio::time::sleep(Duration::from_millis(3_000)).await;
    let again = json(&new, 1, &["import", file]).await;
    assert_eq!(again["sessions"]["existing"], 1, "{again}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recovered_node_serves_stops_the_old_majority_and_admits_empty_nodes() {
    let mut cluster = Cluster::start(3).await;
    fill_and_kill(&mut cluster, 3).await;
    cluster.node_mut(3).start();
    doctor_advises(&cluster, 3, "raftmq recover --data-dir").await;
    cluster.node_mut(3).kill9();

    let dir = cluster.node(3).data_dir().to_owned();
    let raftmq = program(&[], &[]).get_program().display().to_string();
    let line = format!("{raftmq} recover --data-dir {}", dir.display());
    let before = files(&dir);
    let unasked = on_dir("recover", &dir, &[]).await;
    assert!(
        unasked.code == Some(1) && unasked.stderr.contains("--yes"),
        "{unasked:?}"
    );
    let (status, seen) = terminal::run(&line, "", "n").await;
    assert!(status == 1 && files(&dir) == before, "{seen}");
    let (status, seen) = terminal::run(&line, "", "y").await;
    assert!(status == 0 && seen.contains("raftmq ctl join"), "{seen}");

    // The old majority runs before the recovered node does, and again after a restart.
    cluster.node_mut(1).start();
    cluster.node_mut(2).start();
    cluster.ready(&[1, 2]).await;
    let stray = cluster.connect(1, "stray").open().await;
    stray.publish_retained("kept", 1, "old").await.unwrap();
    cluster.node_mut(3).start();
    cluster.ready(&[3]).await;
    let sessions = shown(&cluster, 3, &["clients"]).await;
    assert_eq!(sessions.matches(" offline ").count(), 3, "{sessions}");
    for id in [1, 2] {
        reports(&cluster, id, "empty data directory").await;
        assert!(cluster.node(id).log_text().contains("raftmq recover"));
    }
    cluster.node_mut(1).restart();
    reports(&cluster, 1, "empty data directory").await;
    doctor_advises(&cluster, 1, "node_removed").await;
    let address = |cluster: &Cluster, id| cluster.node(id).rpc().to_string();
    let refused = ctl(&cluster, 3, &["join", "2", &address(&cluster, 2)]).await;
    assert!(
        refused.stderr.contains("empty data directory"),
        "{refused:?}"
    );

    for id in [1, 2] {
        cluster.node_mut(id).kill9();
        cluster.node_mut(id).wipe();
        cluster.node_mut(id).start();
    }
    for id in [1, 2] {
        reports(&cluster, id, "raftmq ctl join").await;
    }
    for id in [1, 2] {
        let joined = ctl(
            &cluster,
            3,
            &["join", &id.to_string(), &address(&cluster, id)],
        )
        .await;
        assert_eq!(joined.code, Some(0), "{joined:?}");
    }
    cluster.all_ready().await;
    has_everything(&cluster, 1).await;
}
