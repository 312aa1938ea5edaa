//! A drain behind load balancers that know only TCP, and always send a client to the same node.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use raftmq_cluster_tests::{
    Cluster, Gateway, Node, RawClient, SOON, START, Setup, eventually, packet,
};
use tokio::net::TcpSocket;

const PORT: u16 = 25_100;
const DEVICES: u8 = 24;
/// The default of `node.drain_delay`.
const DRAIN_DELAY: Duration = Duration::from_secs(6);

/// Three nodes, the address for their load balancer, and their own addresses.
async fn nodes() -> (Cluster, SocketAddr, Vec<SocketAddr>) {
    let cluster = Setup::nodes(3)
        .production_timing()
        .set("RAFTMQ_CLUSTER_LEASE", "5s")
        .start()
        .await;
    let address = cluster.address().port(PORT);
    let servers = cluster.nodes().iter().map(Node::mqtt).collect();
    (cluster, address, servers)
}

/// Connects from an address of the device's own, until it gets a CONNACK.
async fn connect(balancer: SocketAddr, device: u8) -> RawClient {
    eventually("a CONNACK", START, async || {
        let socket = TcpSocket::new_v4().expect("a socket");
        socket
            .bind(([127, 0, 1, device], 0).into())
            .expect("a loopback address");
        let mut client =
            RawClient::over(socket.connect(balancer).await.expect("the load balancer"));
        client
            .try_send(
                &packet::connect(4, &format!("device-{device}"), true, 0),
                SOON,
            )
            .await;
        let code = client
            .frame_within(SOON)
            .await
            .map(|connack| connack.connack_code());
        (code == Some(0))
            .then_some(client)
            .ok_or(format!("device {device} got {code:?}"))
    })
    .await
}

async fn all_devices_move(cluster: &Cluster, balancer: SocketAddr) {
    let http = cluster.node(1).http();
    let mut on_node_2 = Vec::new();
    for device in 1..=DEVICES {
        let client = connect(balancer, device).await;
        if http.json(&format!("/api/v1/clients/device-{device}")).await["node_id"] == 2 {
            on_node_2.push((device, client));
        }
    }
    let ordered = Instant::now();
    assert_eq!(http.put("/api/v1/nodes/2/drain").await.status, 200);
    let moves = on_node_2.into_iter().map(async |(device, mut client)| {
        client.frames_until_closed(START).await;
        let disconnected = Instant::now();
        connect(balancer, device).await;
        assert!(disconnected - ordered >= DRAIN_DELAY);
        disconnected.elapsed()
    });
    let away = futures::future::join_all(moves).await;
    let longest = away.iter().max().expect("node 2 had devices");
    println!("{} devices were away for up to {longest:?}", away.len());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn haproxy_leads_the_clients_of_a_drained_node_elsewhere() {
    let (cluster, address, servers) = nodes().await;
    if let Some(_balancer) = Gateway::haproxy_by_source(address, &servers).await {
        all_devices_move(&cluster, address).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nginx_leads_the_clients_of_a_drained_node_elsewhere() {
    let (cluster, address, servers) = nodes().await;
    if let Some(_balancer) = Gateway::nginx_by_source(address, &servers).await {
        all_devices_move(&cluster, address).await;
    }
}
