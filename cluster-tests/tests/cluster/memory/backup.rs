//! The import of a backup from a node with more memory. The shares are 51 MB for the table and 64 MB for the queues.

use raftmq_cluster_tests::{Cluster, Ran, START, Setup, run_program};
use tempfile::NamedTempFile;

use super::{capped, survives_and_restarts};

const PICTURE_BYTES: usize = 500_000;

async fn ctl(cluster: &Cluster, command: &str, file: &NamedTempFile) -> Ran {
    let url = format!("http://{}", cluster.node(1).http_address());
    let file = file.path().to_str().expect("a path");
    run_program(&["ctl", command, file], &[("RAFTMQ_URL", &url)]).await
}

/// A backup with this many retained pictures, and this many in the queue of `worker`.
async fn backup(retained: u8, queued: u8) -> NamedTempFile {
    let source = Setup::nodes(1).set("RAFTMQ_NODE_MAX_MEMORY", "1GiB");
    let source = source.start().await;
    let worker = source.connect(1, "worker").persistent().open().await;
    worker.subscribed("jobs", 1).await;
    worker.disconnect().await;
    let camera = source.connect(1, "camera").open().await;
    for number in 0..retained {
        let topic = format!("cam/{number}");
        let code = camera
            .publish_retained(&topic, 1, vec![number; PICTURE_BYTES])
            .await;
        assert!(code.expect("a PUBACK") < 0x80);
    }
    for number in 0..queued {
        assert_eq!(
            camera.publish("jobs", 1, vec![number; PICTURE_BYTES]).await,
            Ok(0)
        );
    }
    let file = NamedTempFile::new().expect("a file");
    let exported = ctl(&source, "export", &file).await;
    assert_eq!(exported.code, Some(0), "{exported:?}");
    file
}

async fn retained_count(cluster: &Cluster) -> u64 {
    let stats = cluster.node(1).http().json("/api/v1/stats/1").await;
    stats["stats"]["retaineds.count"].as_u64().expect("a count")
}

/// The import fails with `reason`. Small clients go on, before and after a restart.
async fn is_refused(cluster: &mut Cluster, file: &NamedTempFile, reason: &str) {
    let imported = ctl(cluster, "import", file).await;
    assert_eq!(imported.code, Some(1), "{imported:?}");
    assert!(imported.stderr.contains(reason), "{imported:?}");
    serves(cluster).await;
    survives_and_restarts(cluster).await;
    serves(cluster).await;
}

async fn serves(cluster: &Cluster) {
    let mut device = cluster.connect(1, "device").open().await;
    device.subscribed("commands", 1).await;
    assert_eq!(device.publish("commands", 1, "on").await, Ok(0));
    assert_eq!(device.next_message(START).await.payload, "on");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_that_nearly_fills_both_shares_is_imported_whole() {
    let Some(mut cluster) = capped(Setup::nodes(1).queues_in_memory()).await else {
        return;
    };
    let imported = ctl(&cluster, "import", &backup(84, 124).await).await;
    assert_eq!(imported.code, Some(0), "{imported:?}");
    survives_and_restarts(&mut cluster).await;
    assert_eq!(retained_count(&cluster).await, 84);
    let mut worker = cluster.connect(1, "worker").persistent().open().await;
    for number in 0..124 {
        assert!(worker.next_message(START).await.payload == vec![number; PICTURE_BYTES]);
    }
    survives_and_restarts(&mut cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_stops_at_the_share_of_the_table() {
    let Some(mut cluster) = capped(Setup::nodes(1)).await else {
        return;
    };
    is_refused(&mut cluster, &backup(120, 0).await, "mqtt.max_table_bytes").await;
    let count = retained_count(&cluster).await;
    assert!((84..92).contains(&count), "{count}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_stops_at_the_share_of_the_queues_and_continues_with_a_larger_one() {
    let Some(mut cluster) = capped(Setup::nodes(1).queues_in_memory()).await else {
        return;
    };
    let file = backup(0, 150).await;
    is_refused(&mut cluster, &file, "the limit for all queues").await;
    cluster
        .node_mut(1)
        .set("RAFTMQ_MQTT_MAX_QUEUED_BYTES", "80MiB");
    survives_and_restarts(&mut cluster).await;
    let imported = ctl(&cluster, "import", &file).await;
    assert_eq!(imported.code, Some(0), "{imported:?}");
    let mut worker = cluster.connect(1, "worker").persistent().open().await;
    for number in 0..150 {
        assert!(worker.next_message(START).await.payload == vec![number; PICTURE_BYTES]);
    }
}
