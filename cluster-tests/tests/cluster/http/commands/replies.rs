//! `POST /mqtt/request` answers with the reply of the device.

use raftmq_cluster_tests::{Cluster, RawClient, SOON, packet};
use serde_json::json;

use super::{expect, request, verdict};
use crate::diagnostics::printed;

const PUBLISH: u8 = 0x30;

/// The properties, with their length, and the payload of the next command with QoS 0.
async fn next_command(device: &mut RawClient) -> (Vec<u8>, Vec<u8>) {
    let command = device.next_frame(SOON).await.expect("a command");
    let rest = &command.body[2 + command.topic().len()..];
    let (properties, payload) = rest.split_at(1 + usize::from(rest[0]));
    (properties.to_vec(), payload.to_vec())
}

/// Returns all properties of the command, and so its correlation data.
async fn answer(device: &mut RawClient, (properties, payload): (Vec<u8>, Vec<u8>)) {
    let body = [
        packet::string("lock/reply"),
        properties,
        b"did ".to_vec(),
        payload,
    ];
    device.send(&packet::framed(PUBLISH, &body.concat())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_request_gets_its_own_reply_whichever_nodes_they_use() {
    let cluster = Cluster::start(3).await;
    cluster.links_up().await;
    let (mut device, _) = RawClient::connect(cluster.node(3).mqtt(), 5, "lock", true).await;
    device.send(&packet::subscribe(5, 1, "lock/do", 0)).await;
    assert!(device.next_frame(SOON).await.is_some(), "a SUBACK");
    let body =
        |payload| json!({"topic": "lock/do", "reply_topic": "lock/reply", "payload": payload});
    let asked = [(1, "a"), (1, "b"), (2, "c"), (3, "d")].map(|(node, payload)| {
        let http = cluster.node(node).http().with_key(payload);
        async move { request(&http, &body(payload)).await.json() }
    });
    let answering = async {
        let mut commands = Vec::new();
        for _ in 0..4 {
            commands.push(next_command(&mut device).await);
        }
        answer(&mut device, (vec![0], b"nothing".to_vec())).await;
        for command in commands.into_iter().rev() {
            answer(&mut device, command).await;
        }
    };
    let (replies, ()) = tokio::join!(futures::future::join_all(asked), answering);
    let payloads = Vec::from_iter(replies.iter().map(|reply| &reply["payload"]));
    assert_eq!(
        payloads,
        ["did a", "did b", "did c", "did d"],
        "{replies:?}"
    );
    let properties = &replies[0]["properties"];
    assert_eq!(properties["response_topic"], "lock/reply");
    let expiry = properties["message_expiry_interval"].as_u64();
    assert!((Some(1)..=Some(10)).contains(&expiry), "{properties}");

    let repeat = request(&cluster.node(2).http().with_key("a"), &body("a")).await;
    assert_eq!(verdict(&repeat), "409 already_published");
    let answering = async {
        let command = next_command(&mut device).await;
        answer(&mut device, command).await;
    };
    let line = "request lock/do e --reply-topic lock/reply";
    assert_eq!(tokio::join!(printed(&cluster, line), answering).0, "did e");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_correlation_one_request_waits_on_a_topic_and_a_retained_message_is_no_reply() {
    let cluster = Cluster::start(3).await;
    cluster.links_up().await;
    let mut device = cluster.connect(3, "lock").v4().open().await;
    device.subscribed("lock/do", 1).await;
    device
        .publish_retained("lock/reply", 1, "stale")
        .await
        .expect("a PUBACK");
    let body = |payload, seconds| {
        json!({"topic": "lock/do", "reply_topic": "lock/reply", "payload": payload, "correlate": false,
            "timeout_seconds": seconds})
    };
    for (node, payload) in [(1, "first"), (2, "second")] {
        let http = cluster.node(node).http();
        let answering = async {
            expect(&mut device, &[&format!("lock/do {payload}")]).await;
            for other in cluster.ids() {
                let refused = request(cluster.node(other).http(), &body("other", 10)).await;
                assert_eq!(verdict(&refused), "409 reply_topic_busy");
            }
            device
                .publish("lock/reply", 1, vec![0xff])
                .await
                .expect("a PUBACK");
        };
        let body = body(payload, 30);
        let reply = tokio::join!(request(http, &body), answering).0.json();
        assert_eq!([&reply["payload"], &reply["encoding"]], ["/w==", "base64"]);
    }
    let http = cluster.node(1).http();
    let late = request(http, &body("unheard", 1)).await;
    assert_eq!(verdict(&late), "504 no_reply");
    assert!(late.body.contains("may still have been carried out"));
    for reply_topic in ["lock/do", "$share/workers/jobs", "lock/+"] {
        let body = json!({"topic": "lock/do", "reply_topic": reply_topic, "payload": ""});
        assert_eq!(verdict(&request(http, &body).await), "400 invalid_topic");
    }
}
