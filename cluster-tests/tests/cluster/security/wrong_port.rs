//! The log names the protocol of a client on the wrong port.

use raftmq_cluster_tests::{RawClient, SOON, Setup, eventually, packet};

#[tokio::test]
async fn one_refusal_does_not_hide_the_line_for_another_protocol() {
    let mut cluster = Setup::nodes(1)
        .set("RAFTMQ_LISTENER_WEB_TRANSPORT", "ws")
        .build();
    let web = cluster.address().port(25_000);
    cluster
        .node_mut(1)
        .set("RAFTMQ_LISTENER_WEB_ADDR", &web.to_string());
    cluster.start_all();
    cluster.all_ready().await;
    let node = cluster.node(1);
    for (address, bytes, words) in [
        (
            node.mqtt(),
            vec![0xC0, 0],
            "the first packet is not CONNECT",
        ),
        (
            node.mqtt(),
            b"GET / HTTP/1.1\r\n\r\n".to_vec(),
            "the client speaks HTTP",
        ),
        (
            web,
            packet::connect(4, "lost", true, 60),
            "the client speaks plain MQTT",
        ),
    ] {
        let mut client = RawClient::open(address).await;
        client.send(&bytes).await;
        eventually(words, SOON, async || {
            let log = node.log_text();
            log.contains(words).then_some(()).ok_or(log)
        })
        .await;
    }
}
