//! A node that takes no clients closes its MQTT ports.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;

use raftmq_cluster_tests::{Authority, SOON, START, Setup, eventually, over_quic};
use tokio::net::{TcpListener, TcpStream, UnixStream};

use super::{
    QUIC_PORT, TLS_PORT, WS_PORT, WSS_PORT, at, listen_everything, opened, subscribe, unix_socket,
};

async fn becomes_refused<T>(connect: impl AsyncFn() -> std::io::Result<T>) {
    eventually("a refused connection", START, async || {
        let error = connect().await.err().map(|error| error.kind());
        (error == Some(std::io::ErrorKind::ConnectionRefused))
            .then_some(())
            .ok_or(format!("{error:?}"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_listener_of_a_drained_node_closes_keeps_its_clients_and_opens_again() {
    let authority = Authority::new("ca");
    let certificate = authority.sign("server", "server", &["localhost"], 1);
    let mut cluster = Setup::nodes(3).set("RAFTMQ_MQTT_SHARDS", "2").build();
    listen_everything(cluster.node_mut(2), &certificate);
    cluster.start_all();
    cluster.all_ready().await;
    let node = cluster.node(2);
    let socket = unix_socket(node);
    std::fs::set_permissions(&socket, Permissions::from_mode(0o660)).expect("chmod");
    let connect = async |kind| {
        opened(kind, node, &authority)
            .await
            .connected(4, &format!("c{kind}"))
            .await
    };
    let clients = futures::future::join_all((0..5).map(&connect)).await;

    let drained = node
        .http()
        .put("/api/v1/nodes/2/drain?clients_per_second=0")
        .await;
    assert_eq!(drained.status, 200);
    for address in [
        node.mqtt(),
        at(node, TLS_PORT),
        at(node, WS_PORT),
        at(node, WSS_PORT),
    ] {
        becomes_refused(async || TcpStream::connect(address).await).await;
    }
    becomes_refused(async || UnixStream::connect(&socket).await).await;
    assert!(
        over_quic(at(node, QUIC_PORT), authority.client(None))
            .await
            .is_err()
    );
    for mut client in clients {
        subscribe(&mut client, "still/served").await;
    }

    let other_program = TcpListener::bind(node.mqtt()).await.expect("a free port");
    assert_eq!(
        node.http().delete("/api/v1/nodes/2/drain").await.status,
        200
    );
    eventually("the node names the taken port", START, async || {
        let reason = cluster.not_ready(2, SOON).await;
        let is_named = reason.contains("MQTT ports") && node.log_text().contains("does not open");
        is_named.then_some(()).ok_or(reason)
    })
    .await;
    drop(other_program);
    cluster.all_ready().await;
    cluster.connect(2, "plain").open().await;
    futures::future::join_all((0..5).map(&connect)).await;
    let mode = std::fs::metadata(&socket)
        .expect("the socket")
        .permissions()
        .mode();
    assert_eq!(mode & 0o777, 0o660);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_a_cluster_closes_its_port_after_a_while_unless_it_is_told_not_to() {
    let mut cluster = Setup::nodes(3).build();
    cluster
        .node_mut(1)
        .set("raftmq_mqtt_keep_ports_open", "true");
    let began = std::time::Instant::now();
    for id in [1, 2] {
        cluster.node_mut(id).start();
        cluster.not_ready(id, START).await;
    }
    becomes_refused(async || TcpStream::connect(cluster.node(2).mqtt()).await).await;
    assert!(began.elapsed().as_secs() >= 5);
    TcpStream::connect(cluster.node(1).mqtt())
        .await
        .expect("an open port");
    cluster.node_mut(3).start();
    cluster.all_ready().await;
    cluster.connect(2, "device").open().await;
}
