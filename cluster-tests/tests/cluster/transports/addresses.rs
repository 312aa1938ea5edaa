//! A client has its own address behind an HTTP proxy, and IPv4 has one form.

use raftmq_cluster_tests::{Node, RawClient, SOON, Setup, packet, stream_of};
use serde_json::json;
use tokio::net::TcpStream;
use tokio_tungstenite::client_async;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;

use super::{WS_PORT, WSS_PORT, at, listen};

async fn forwarded(node: &Node, port: u16, value: &str) -> RawClient {
    with_header(node, port, "X-Forwarded-For", value).await
}

/// A WebSocket whose request has a further header.
pub(super) async fn with_header(
    node: &Node,
    port: u16,
    name: &'static str,
    value: &str,
) -> RawClient {
    let address = at(node, port);
    let request = format!("ws://{address}/mqtt").into_client_request();
    let mut request = request.expect("a request");
    for (name, value) in [("Sec-WebSocket-Protocol", "mqtt"), (name, value)] {
        request
            .headers_mut()
            .insert(name, value.parse().expect("a value"));
    }
    let socket = TcpStream::connect(address).await.expect("open");
    stream_of(client_async(request, socket).await.expect("WebSocket").0)
}

async fn is_found(node: &Node, id: &str, ip: &str) -> bool {
    let path = format!("/api/v1/clients?clientid={id}&ip_address={ip}");
    node.http().json(&path).await[0]["ip_address"] == ip
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_trusted_http_proxy_names_the_address_of_a_client() {
    let mut cluster = Setup::nodes(1).allow_anonymous().build();
    listen(
        cluster.node_mut(1),
        "ws",
        WS_PORT,
        &[("http_proxy_trusted", "127.0.0.0/8")],
    );
    listen(
        cluster.node_mut(1),
        "direct",
        WSS_PORT,
        &[("transport", "ws")],
    );
    cluster.start_all();
    cluster.all_ready().await;
    let node = cluster.node(1);
    for (id, port, header, is_believed) in [
        ("plain", WS_PORT, "203.0.113.7", true),
        (
            "chain",
            WS_PORT,
            "192.0.2.1, ::ffff:203.0.113.7, 127.0.0.9",
            true,
        ),
        ("forged", WS_PORT, "203.0.113.7, 192.0.2.1", false),
        ("direct", WSS_PORT, "203.0.113.7", false),
    ] {
        let _client = forwarded(node, port, header).await.connected(4, id).await;
        assert_eq!(is_found(node, id, "203.0.113.7").await, is_believed, "{id}");
    }
    let ban = json!({"as": "peerhost", "who": "203.0.113.7"});
    assert!(node.http().post("/api/v1/banned", &ban).await.status < 300);
    let mut banned = forwarded(node, WS_PORT, "203.0.113.7").await;
    banned.send(&packet::connect(5, "banned", true, 0)).await;
    assert_eq!(
        banned
            .next_frame(SOON)
            .await
            .expect("CONNACK")
            .connack_code(),
        0x8A
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_ipv4_client_of_an_ipv6_socket_is_shown_and_found_as_ipv4() {
    let cluster = Setup::nodes(1)
        .allow_anonymous()
        .set("RAFTMQ_MQTT_PROXY_PROTOCOL", "v1")
        .start()
        .await;
    let mut client = RawClient::open(cluster.node(1).mqtt()).await;
    client
        .send(b"PROXY TCP6 ::ffff:203.0.113.7 ::ffff:127.0.0.1 4711 1883\r\n")
        .await;
    let _client = client.connected(4, "mapped").await;
    assert!(is_found(cluster.node(1), "mapped", "203.0.113.7").await);
}
