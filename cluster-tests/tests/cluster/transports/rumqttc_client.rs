//! rumqttc, the most common Rust client library, over all its transports.

use std::sync::Arc;

use raftmq_cluster_tests::{Authority, Connect, Over, SOON, Version};

use super::{TLS_PORT, WS_PORT, WSS_PORT, at, one_node, unix_socket};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rumqttc_talks_over_tcp_tls_websocket_and_unix_sockets_in_both_versions() {
    let authority = Authority::new("ca");
    let cluster = one_node(&authority).await;
    let node = cluster.node(1);
    let config = Arc::new(authority.client(None));
    let ways = [
        ("tcp", node.mqtt(), Over::Tcp),
        ("tls", at(node, TLS_PORT), Over::Tls(config.clone())),
        ("ws", at(node, WS_PORT), Over::WebSocket),
        ("wss", at(node, WSS_PORT), Over::SecureWebSocket(config)),
        ("unix", node.mqtt(), Over::Unix(unix_socket(node).into())),
    ];
    // Larger than a TLS record and than one socket read.
    let payload = vec![b'x'; 200_000];
    for (name, address, over) in ways {
        for version in [Version::V4, Version::V5] {
            let id = format!("{name}-{version:?}");
            let connect = Connect::new(address, &id).version(version);
            let mut client = connect.over(over.clone()).open().await;
            client.subscribed(&id, 2).await;
            let sent = client.publish(&id, 2, payload.clone()).await;
            assert_eq!(sent, Ok(0), "{id}");
            let message = client.next_message(SOON).await;
            assert!(message.payload == payload, "{id}");
            client.disconnect().await;
        }
    }
}
