//! `export` from one cluster, and `import` into another; `check-backup` and `can-run`.

use super::{ctl, json, shown};
use raftmq_cluster_tests::{
    Cluster, RawClient, SOON, START, Setup, eventually, packet, program, run_program,
};

async fn raw(cluster: &Cluster, id: &str) -> RawClient {
    RawClient::connect(cluster.node(1).mqtt(), 4, id, false)
        .await
        .0
}

async fn answered(client: &mut RawClient, packet: &[u8]) {
    client.send(packet).await;
    client.next_frame(SOON).await.expect("an answer");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_restores_everything_once_and_a_cut_one_nothing() {
    let (old, mut new) = (Cluster::start(1).await, Cluster::start(1).await);
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("backup");
    let file = path.to_str().unwrap();
    let away = old.connect(1, "away").persistent().open().await;
    away.subscribed("queue", 1).await;
    away.disconnect().await;
    let publisher = old.connect(1, "publisher").open().await;
    // The queue takes several parts and several requests.
    for number in 0..12_u8 {
        publisher
            .publish("queue", 1, vec![number; 100_000])
            .await
            .unwrap();
    }
    for topic in ["lacking", "existing"] {
        publisher.publish_retained(topic, 1, "old").await.unwrap();
    }
    publisher
        .publish("$delayed/3600/later", 1, "x")
        .await
        .unwrap();
    let ban = serde_json::json!({"as": "clientid", "who": "banned"});
    old.node(1).http().post("/api/v1/banned", &ban).await;
    let (mut reader, mut writer) = (raw(&old, "reader").await, raw(&old, "writer").await);
    answered(&mut reader, &packet::subscribe(4, 1, "once", 2)).await;
    let mut unreleased = packet::publish(4, "once", 2, 7, b"first");
    answered(&mut writer, &unreleased).await;
    let in_flight = reader.next_frame(SOON).await.expect("a PUBLISH");
    assert_eq!(json(&old, 1, &["export", file]).await["sessions"], 3);

    shown(
        &new,
        1,
        &["publish", "existing", "new", "--retain", "--qos", "1"],
    )
    .await;
    let whole = std::fs::read(file).unwrap();
    std::fs::write(file, &whole[..whole.len() - 1]).unwrap();
    let cut = ctl(&new, 1, &["import", file]).await;
    assert!(
        cut.code == Some(1) && cut.stderr.contains("damaged"),
        "{cut:?}"
    );
    std::fs::write(file, whole).unwrap();
    let first = ctl(&new, 1, &["import", file, "--json"]).await;
    assert!(first.stderr.contains("have taken messages"), "{first:?}");
    let first: serde_json::Value = serde_json::from_str(&first.stdout).expect("a report");
    new.node_mut(1).restart();
    new.all_ready().await;
    let second = json(&new, 1, &["import", file]).await;
    for (kind, added, all) in [
        ("sessions", 3, 3),
        ("retained_messages", 1, 2),
        ("delayed_messages", 1, 1),
        ("bans", 1, 1),
    ] {
        assert_eq!(first[kind]["imported"], added, "{first}");
        assert_eq!(second[kind]["existing"], all, "{second}");
    }

    assert!(new.connect(1, "banned").try_open().await.is_err());
    let mut publisher = new.connect(1, "publisher").open().await;
    for (topic, payload) in [("lacking", "old"), ("existing", "new")] {
        publisher.subscribed(topic, 1).await;
        assert_eq!(publisher.next_message(SOON).await.payload, payload);
    }
    publisher.publish("queue", 1, vec![12_u8]).await.unwrap();
    let mut away = new.connect(1, "away").persistent().open().await;
    for number in 0..=12_u8 {
        assert_eq!(away.next_message(SOON).await.payload[0], number);
    }
    let (mut reader, mut writer) = (raw(&new, "reader").await, raw(&new, "writer").await);
    let again = reader.next_frame(SOON).await.expect("a PUBLISH");
    assert_eq!(
        (again.first, again.body),
        (in_flight.first | 8, in_flight.body)
    );
    unreleased[0] |= 8;
    answered(&mut writer, &unreleased).await;
    publisher.publish("once", 2, "second").await.unwrap();
    let next = reader.next_frame(SOON).await.expect("a PUBLISH");
    assert!(next.body.ends_with(b"second"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_fails_if_a_newer_session_keeps_messages_from_coming_back() {
    let (old, new) = (Cluster::start(1).await, Cluster::start(1).await);
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("backup");
    let file = path.to_str().unwrap();
    for (cluster, id) in [
        (&old, "early"),
        (&old, "idle"),
        (&new, "early"),
        (&new, "idle"),
    ] {
        let client = cluster.connect(1, id).persistent().open().await;
        client.subscribed(id, 1).await;
        client.disconnect().await;
    }
    shown(&old, 1, &["publish", "early", "command", "--qos", "1"]).await;
    shown(&old, 1, &["export", file]).await;
    let same = shown(&old, 1, &["import", file]).await;
    assert!(same.contains("existing: early, idle\n"), "{same}");

    let ran = ctl(&new, 1, &["import", file]).await;
    let names = "    existing: idle\n    1 NOT IMPORTED: early\n";
    assert!(ran.code == Some(1) && ran.stdout.contains(names), "{ran:?}");
    let kicked = new.node(1).http().delete("/api/v1/clients/early").await;
    assert_eq!(kicked.status, 200);
    shown(&new, 1, &["import", file]).await;
    let mut early = new.connect(1, "early").persistent().open().await;
    assert_eq!(early.next_message(SOON).await.payload, "command");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_that_holds_protocol_18_refuses_a_later_backup_before_any_change() {
    let held = Setup::nodes(1).set("RAFTMQ_CLUSTER_MAX_PROTOCOL_VERSION", "18");
    let (old, held) = tokio::join!(Cluster::start(1), held.start());
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("backup");
    let file = path.to_str().unwrap();
    let _client = old.connect(1, "device").persistent().open().await;
    eventually("a backup of format 5", START, async || {
        shown(&old, 1, &["export", file]).await;
        let format = std::fs::read(file).unwrap()[8];
        (format == 5).then_some(()).ok_or(format.to_string())
    })
    .await;
    let ran = ctl(&held, 1, &["import", file]).await;
    assert!(
        ran.code == Some(1) && ran.stderr.contains("protocol 19"),
        "{ran:?}"
    );
    assert_eq!(
        held.node(1)
            .http()
            .get("/api/v1/clients/device")
            .await
            .status,
        404
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_is_checked_without_a_cluster_and_no_empty_one_replaces_it() {
    let mut cluster = Cluster::start(1).await;
    let folder = tempfile::tempdir().unwrap();
    let [good, empty] =
        ["good", "empty"].map(|name| folder.path().join(name).display().to_string());
    shown(
        &cluster,
        1,
        &["publish", "a", "x", "--retain", "--qos", "1"],
    )
    .await;
    let counts = shown(&cluster, 1, &["export", &good]).await;
    let whole = std::fs::read(&good).unwrap();
    shown(&cluster, 1, &["publish", "a", "", "--retain", "--qos", "1"]).await;
    for _ in 0..2 {
        shown(&cluster, 1, &["export", &empty]).await;
    }
    assert_eq!(
        std::fs::read(&empty).unwrap().len(),
        20,
        "cluster.sh knows it by its size"
    );
    let running = ctl(&cluster, 1, &["export", &good]).await;
    cluster.kill_all();
    let data_dir = cluster.node(1).data_dir().to_str().unwrap();
    let stopped = run_program(&["export", "--data-dir", data_dir, &good], &[]).await;
    for ran in [running, stopped] {
        assert!(
            ran.code == Some(1) && ran.stderr.contains("this one is kept"),
            "{ran:?}"
        );
    }
    assert_eq!(std::fs::read(&good).unwrap(), whole);
    assert_eq!(folder.path().read_dir().unwrap().count(), 2);

    let mut piped = program(&["check-backup", "-"], &[("TMPDIR", "/missing")]);
    let checked = piped
        .stdin(std::fs::File::open(&good).unwrap())
        .output()
        .unwrap();
    assert!(
        checked.status.success() && checked.stdout.starts_with(counts.as_bytes()),
        "{checked:?}"
    );
    std::fs::write(&good, &whole[..whole.len() - 1]).unwrap();
    for (file, status, cause) in [(&good, 1, "incomplete"), (&empty, 3, "but empty")] {
        let ran = run_program(&["check-backup", file], &[]).await;
        assert!(
            ran.code == Some(status) && ran.stderr.contains(cause),
            "{ran:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_release_can_run_only_if_it_speaks_the_protocol_in_use() {
    let setup = Setup::nodes(1).set("RAFTMQ_CLUSTER_MAX_PROTOCOL_VERSION", "18");
    let mut cluster = setup.start().await;
    shown(&cluster, 1, &["can-run", "raftmq 0.6.0"]).await;
    assert_eq!(ctl(&cluster, 1, &["can-run", "0.5.0"]).await.code, Some(3));
    assert_eq!(
        json(&cluster, 1, &["cluster"]).await["nodes"][0]["protocol_in_use"],
        18
    );
    let own = run_program(&["--version"], &[]).await.stdout;
    shown(&cluster, 1, &["can-run", &own]).await;
    cluster.kill_all();
    assert_eq!(ctl(&cluster, 1, &["can-run", &own]).await.code, Some(1));
}
