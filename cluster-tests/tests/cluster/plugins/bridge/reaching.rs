//! A bridge connects where other clients can, and leaves no session behind that nobody knows of.

use raftmq_cluster_tests::{Connect, Mosquitto, NumberedStream, START};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::{Bridged, EGRESS, REMOTE_PORT, file, subscribed};
use crate::{
    diagnostics::{printed, prints},
    streams::publish_numbers,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_that_refuses_user_properties_in_connect_is_connected() {
    let mut bridged = Bridged::build(1, EGRESS);
    let behind = bridged.cluster.address().port(REMOTE_PORT + 1);
    let Some(_mosquitto) = Mosquitto::start(behind).await else {
        return;
    };
    let listener = TcpListener::bind(bridged.remote()).await.expect("a port");
    let serve = async move |mut bridge: TcpStream| {
        let mut connect = Vec::with_capacity(1_024);
        bridge.read_buf(&mut connect).await?;
        if String::from_utf8_lossy(&connect).contains("raftmq-bridge") {
            return bridge.write_all(&[0x20, 3, 0, 0x83, 0]).await;
        }
        let mut broker = TcpStream::connect(behind).await?;
        broker.write_all(&connect).await?;
        tokio::io::copy_bidirectional(&mut bridge, &mut broker)
            .await
            .map(drop)
    };
    tokio::spawn(async move {
        while let Ok((bridge, _)) = listener.accept().await {
            let _ = serve(bridge).await;
        }
    });
    let mut far = subscribed(Connect::new(behind, "far"), "up").await;
    bridged.write(EGRESS, bridged.remote(), "", &[("up", "up")]);
    bridged.run().await;
    bridged.runner(EGRESS, &[1]).await;
    publish_numbers(
        &bridged.cluster.connect(1, "sensor").open().await,
        "up",
        0..=9,
    )
    .await;
    NumberedStream::receive(&mut far, 9, START)
        .await
        .assert_exactly(10);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bridge_leaves_the_node_that_cannot_connect() {
    let mut bridged = Bridged::build(3, "");
    let Some(mosquitto) = Mosquitto::start(bridged.remote()).await else {
        return;
    };
    let mut far = subscribed(Connect::new(mosquitto.address(), "far"), "up").await;
    let entries = [("up", "up")];
    bridged.write(EGRESS, bridged.remote(), "", &entries);
    let old = tempfile::tempdir().expect("a folder");
    let text = file(
        EGRESS,
        bridged.cluster.address().port(REMOTE_PORT + 1),
        "",
        &entries,
    );
    std::fs::write(old.path().join(format!("{EGRESS}.toml")), text).expect("a file");
    bridged
        .cluster
        .node_mut(1)
        .set("RAFTMQ_PLUGINS_DIR", &old.path().display().to_string());
    bridged.run().await;
    for node in [1, 2, 3] {
        assert_eq!(bridged.command(node, EGRESS, "load").await.0, 200);
        prints(&bridged.cluster, "subs", &["$bridge:egress"]).await;
    }
    publish_numbers(
        &bridged.cluster.connect(1, "sensor").open().await,
        "up",
        0..=99,
    )
    .await;
    NumberedStream::receive(&mut far, 99, START)
        .await
        .first_copies()
        .assert_exactly(100);
    assert_ne!(bridged.runner(EGRESS, &[1, 2, 3]).await, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_doctor_names_the_session_that_a_restart_without_its_bridge_leaves() {
    let mut bridged = Bridged::build(1, EGRESS);
    bridged
        .cluster
        .node_mut(1)
        .set("RAFTMQ_NODE_STALL_AFTER", "2s");
    bridged.write(EGRESS, bridged.remote(), "", &[("old/#", "up")]);
    bridged.run().await;
    prints(&bridged.cluster, "subs", &["old/#"]).await;
    let entry = bridged.entry(1, EGRESS).await.expect("it");
    let client_id = entry["clientid"].as_str().expect("an identifier");
    std::fs::write(bridged.folder.path().join(format!("{EGRESS}.toml")), "").expect("a file");
    let cluster = &mut bridged.cluster;
    cluster.node_mut(1).restart();
    cluster.all_ready().await;
    publish_numbers(&cluster.connect(1, "sensor").open().await, "old/a", 1..=3).await;
    prints(
        cluster,
        "doctor",
        &[client_id, "no node runs a bridge", "raftmq ctl kick"],
    )
    .await;
    printed(cluster, &format!("kick {client_id}")).await;
    assert!(!printed(cluster, "subs").await.contains("old/#"));
}
