//! A node at its limit of open files keeps its log, its clients and its health checks.

use raftmq_cluster_tests::{Client, Cluster, RawClient, SOON, START, Setup, eventually, packet};
use tokio::net::TcpStream;

/// The limit is 512, and 256 files are promised to clients.
const LAUNCHER: [&str; 3] = ["sh", "-c", r#"ulimit -n 512 && exec "$0" "$@""#];
const CLIENTS: usize = 256;

async fn start(setup: Setup) -> Cluster {
    let mut cluster = setup.set("RAFTMQ_MQTT_SHARDS", "2").build();
    cluster.node_mut(1).set_launcher(&LAUNCHER);
    cluster.start_all();
    cluster.all_ready().await;
    cluster
}

async fn idle(address: std::net::SocketAddr, count: usize) -> Vec<TcpStream> {
    let mut sockets = Vec::new();
    for _ in 0..count {
        sockets.push(
            TcpStream::connect(address)
                .await
                .expect("the kernel accepts"),
        );
    }
    sockets
}

/// A backlog of 20 MB needs new files for the log and for itself.
async fn stores_a_backlog(cluster: &Cluster, publisher: &Client) {
    for _ in 0..80 {
        assert_eq!(publisher.publish("t", 1, vec![0; 256 << 10]).await, Ok(0));
    }
    let log = cluster.node(1).log_text();
    assert!(!log.contains("Too many open files"), "{log}");
}

async fn leave_a_session(cluster: &Cluster) {
    let sleeper = cluster.connect(1, "sleeper").persistent().open().await;
    sleeper.subscribed("t", 1).await;
    sleeper.disconnect().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn http_gives_way_to_clients_and_nobody_takes_the_files_of_the_log() {
    let cluster = start(Setup::nodes(1).set("RAFTMQ_MQTT_MAX_QUEUED_BYTES", "4MiB")).await;
    let node = cluster.node(1);
    leave_a_session(&cluster).await;
    let publisher = cluster.connect(1, "publisher").open().await;
    let _earlier = idle(node.http_address(), 200).await;
    let mut clients = Vec::new();
    for number in 1..CLIENTS {
        // A device tries again after a closed socket, as long as HTTP is still shrinking.
        let admitted = eventually("a place for a client", START, async || {
            let mut client = RawClient::open(node.mqtt()).await;
            let connect = packet::connect(4, &format!("device-{number}"), true, 0);
            client.try_send(&connect, SOON).await;
            let connack = client.next_frame(SOON).await;
            connack.map(|_| client).ok_or(format!("client {number}"))
        });
        clients.push(admitted.await);
    }
    let _later = idle(node.http_address(), 200).await;
    let _strangers = idle(node.rpc(), 100).await;
    stores_a_backlog(&cluster, &publisher).await;
    cluster.all_ready().await;
    for client in &mut clients {
        client.send(&packet::PINGREQ).await;
        assert!(client.next_frame(SOON).await.is_some());
    }
}
