//! Connectors in backups and after a recovery, against a database that has the position of the old cluster.

use raftmq_cluster_tests::{Cluster, Postgres, Ran, Setup, run_program};
use serde_json::json;

use super::{add_connector, connector_when, dead_letters};
use crate::streams::publish_numbers;

const PORT: u16 = 25_432;
/// Each row as `sequence:payload`, in the order of arrival.
const ROWS: &str =
    "SELECT sequence || ':' || convert_from(payload, 'UTF8') FROM readings ORDER BY ctid";

async fn try_ctl(cluster: &Cluster, arguments: &[&str]) -> Ran {
    let url = format!("http://{}", cluster.node(1).http_address());
    run_program(&[&["ctl"], arguments].concat(), &[("RAFTMQ_URL", &url)]).await
}

async fn ctl(cluster: &Cluster, arguments: &[&str]) -> String {
    let ran = try_ctl(cluster, arguments).await;
    assert_eq!(ran.code, Some(0), "{arguments:?}: {ran:?}");
    ran.stdout
}

async fn publish(cluster: &Cluster, numbers: std::ops::RangeInclusive<u64>) {
    publish_numbers(&cluster.connect(1, "writer").open().await, "a", numbers).await;
}

/// The connector `readings` has written the messages 1 and 2.
async fn with_rows(nodes: u64) -> Option<(Cluster, Postgres)> {
    let cluster = Cluster::start(nodes).await;
    let server = Postgres::start(cluster.address().port(PORT)).await?;
    add_connector(
        &cluster,
        json!({"name": "readings", "url": server.url(), "topics": ["a"], "settings": {"retry_dead_letters": "false"}}),
    )
    .await;
    publish(&cluster, 1..=2).await;
    connector_when(&cluster, 1, "readings", "two sent", |row| row["sent"] == 2).await;
    Some((cluster, server))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_imported_connector_has_its_unsent_messages_and_letters_but_no_password() {
    let Some((old, server)) = with_rows(1).await else {
        return;
    };
    server
        .execute("ALTER TABLE readings ADD CONSTRAINT no_3 CHECK (payload <> '3')")
        .await;
    publish(&old, 3..=4).await;
    dead_letters(&old, 1, "readings", 1).await;
    connector_when(&old, 1, "readings", "no lag", |row| row["lag"] == 0).await;
    ctl(&old, &["connector", "pause", "readings"]).await;
    publish(&old, 5..=5).await;
    let folder = tempfile::tempdir().expect("a folder");
    let [file, password] =
        ["backup", "password"].map(|name| folder.path().join(name).display().to_string());
    assert!(
        ctl(&old, &["export", &file])
            .await
            .contains("connectors: 1\n")
    );
    let backup = std::fs::read(&file).expect("a backup");
    assert!(backup[8] == 5 && !String::from_utf8_lossy(&backup).contains(Postgres::PASSWORD));

    // The old cluster takes the database beyond the backup.
    ctl(&old, &["connector", "resume", "readings"]).await;
    publish(&old, 6..=7).await;
    server
        .shows("SELECT count(*)::text FROM readings", &["6"])
        .await;
    server
        .execute("ALTER TABLE readings DROP CONSTRAINT no_3; TRUNCATE readings")
        .await;

    let new = Cluster::start(1).await;
    let report = ctl(&new, &["import", &file]).await;
    assert!(
        report.contains("connectors: 1 imported") && report.contains("are paused"),
        "{report}"
    );
    assert!(
        ctl(&new, &["import", &file])
            .await
            .contains("connectors: 0 imported, 1 existing")
    );
    publish(&new, 60..=60).await;
    let refused = try_ctl(&new, &["connector", "resume", "readings"]).await;
    assert!(
        refused.code != Some(0) && refused.stderr.contains("password"),
        "{refused:?}"
    );
    std::fs::write(&password, Postgres::PASSWORD).expect("a file");
    ctl(
        &new,
        &[
            "connector",
            "set",
            "readings",
            "--secret-file",
            &format!("password={password}"),
        ],
    )
    .await;
    ctl(&new, &["connector", "resume", "readings"]).await;
    server.shows(ROWS, &["5:5", "6:60"]).await;
    ctl(&new, &["connector", "resend", "readings"]).await;
    server.shows(ROWS, &["5:5", "6:60", "3:3"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recovered_node_that_lacks_the_last_messages_is_neither_superseded_nor_skipped() {
    let Some((mut cluster, server)) = with_rows(3).await else {
        return;
    };
    connector_when(&cluster, 3, "readings", "two sent", |row| row["sent"] == 2).await;
    cluster.node_mut(3).kill9();
    // A restart makes a claim that node 3 never sees.
    for node in [1, 2] {
        cluster.node_mut(node).restart();
    }
    cluster.ready(&[1, 2]).await;
    publish(&cluster, 3..=5).await;
    server
        .shows(ROWS, &["1:1", "2:2", "3:3", "4:4", "5:5"])
        .await;
    cluster.kill_all();
    let dir = cluster.node(3).data_dir().display().to_string();
    let ran = run_program(&["recover", "--yes", "--data-dir", &dir], &[]).await;
    assert!(
        ran.code == Some(0) && ran.stdout.contains("connectors: 1\n"),
        "{ran:?}"
    );
    cluster.node_mut(3).start();
    cluster.ready(&[3]).await;
    publish_numbers(&cluster.connect(3, "writer").open().await, "a", 30..=30).await;
    server
        .shows(ROWS, &["1:1", "2:2", "3:3", "4:4", "5:5", "3:30"])
        .await;
}

/// The steps at the top of `docs/tasks/backup.md`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn closed_nodes_keep_devices_out_until_the_restore_is_complete() {
    let Some((old, server)) = with_rows(1).await else {
        return;
    };
    let folder = tempfile::tempdir().expect("a folder");
    let [file, password] =
        ["backup", "password"].map(|name| folder.path().join(name).display().to_string());
    std::fs::write(&password, Postgres::PASSWORD).expect("a file");
    ctl(&old, &["export", &file]).await;
    drop(old);

    let open = Cluster::start(1).await;
    let early = open.connect(1, "device").v4().open().await;
    assert_eq!(early.publish("a", 1, "3").await, Ok(0));
    let warning = try_ctl(&open, &["import", &file]).await.stderr;
    assert!(
        warning.contains("before the end of this import: 1"),
        "{warning}"
    );
    drop(open);

    let setup = Setup::nodes(3).set("RAFTMQ_MQTT_CLOSED", "true");
    let mut new = setup.start().await;
    assert!(new.connect(2, "device").try_open().await.is_err());
    let body = json!({"topic": "a", "payload": "3"});
    let answer = new.node(1).http().post("/api/v1/mqtt/publish", &body).await;
    assert_eq!(answer.status, 503, "{answer:?}");
    let imported = try_ctl(&new, &["import", &file]).await;
    assert!(
        imported.stdout.contains("get the messages again"),
        "{imported:?}"
    );
    assert!(!imported.stderr.contains("before the end"), "{imported:?}");
    let secret = format!("password={password}");
    ctl(
        &new,
        &["connector", "set", "readings", "--secret-file", &secret],
    )
    .await;
    let resumed = try_ctl(&new, &["connector", "resume", "readings"]).await;
    assert!(
        format!("{resumed:?}").contains("After an import"),
        "{resumed:?}"
    );
    let doctor = try_ctl(&new, &["doctor"]).await.stdout;
    assert!(doctor.contains("mqtt.closed"), "{doctor}");
    for id in new.ids() {
        new.node_mut(id).set("RAFTMQ_MQTT_CLOSED", "false");
        new.node_mut(id).restart();
        new.all_ready().await;
    }
    publish(&new, 3..=3).await;
    server.shows(ROWS, &["1:1", "2:2", "3:3"]).await;
}
