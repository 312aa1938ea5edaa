//! The limit of all queues together, and a queue with more messages than there are packet identifiers.

use raftmq_cluster_tests::{
    Client, RawClient, Receiver, SOON, Setup, eventually, kind, numbered, packet,
};

use super::subscribe_and_leave;

const QUOTA_EXCEEDED: u8 = 0x97;
const PAYLOAD_BYTES: usize = 100 << 10;
/// A refusing queue with these messages has more than four times the space that remains below 90 % of 1 MiB.
const ACCEPTED: u8 = 8;

async fn fill_queues(publisher: &Client) {
    for number in 0..ACCEPTED {
        // The space of earlier messages becomes free a moment after their end.
        eventually("space in the queues", SOON, async || {
            let code = publisher
                .publish("kept", 1, vec![number; PAYLOAD_BYTES])
                .await;
            (code == Ok(0))
                .then_some(())
                .ok_or(format!("message {number}: {code:?}"))
        })
        .await;
    }
    assert_eq!(
        publisher.publish("kept", 1, "refused").await,
        Ok(QUOTA_EXCEEDED)
    );
}

async fn receive_accepted(client: &mut Client) {
    for number in 0..ACCEPTED {
        assert_eq!(client.next_message(SOON).await.payload[0], number);
    }
}

fn limited(nodes: u64) -> Setup {
    Setup::nodes(nodes)
        .production_timing()
        .queues_in_memory()
        .set("RAFTMQ_MQTT_MAX_QUEUED_BYTES", "1MiB")
        .set("RAFTMQ_MQTT_QUEUE_DROP", "refuse")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_queues_refuse_a_message_for_all_its_subscribers_until_there_is_space() {
    let cluster = limited(3).start().await;
    // Two queues share one copy of each message.
    for id in ["fetches", "ends"] {
        subscribe_and_leave(cluster.connect(2, id), "kept").await;
    }
    let mut ordinary = cluster.connect(3, "ordinary").open().await;
    ordinary.subscribed("#", 2).await;
    let publisher = cluster.connect(1, "publisher").open().await;
    fill_queues(&publisher).await;
    receive_accepted(&mut ordinary).await;
    for node in cluster.ids() {
        // The CONNACK of a persistent session shows that this node's replica is current.
        let persistent = cluster
            .connect(node, &format!("persistent-{node}"))
            .persistent()
            .open()
            .await;
        for (client, qos) in [(&persistent, 1), (&persistent, 2), (&publisher, 2)] {
            assert_eq!(
                client.publish("kept", qos, "refused").await,
                Ok(QUOTA_EXCEEDED)
            );
            assert_eq!(client.publish("passes", qos, "x").await, Ok(0));
            assert_eq!(ordinary.next_message(SOON).await.topic, "passes");
        }
    }
    // Before MQTT 5 there is no negative acknowledgement.
    let older = cluster.connect(1, "older").v4().open().await;
    assert!(older.publish("kept", 1, "refused").await.is_err());

    let mut fetches = cluster.connect(3, "fetches").persistent().open().await;
    receive_accepted(&mut fetches).await;
    fetches.subscribed("fence", 0).await;
    fetches.expect_no_more(&publisher, "fence").await;
    fetches.disconnect().await;
    cluster.connect(1, "ends").open().await.disconnect().await;
    fill_queues(&publisher).await;
}

/// A refusal would tell the publisher that no subscriber has the message [MQTT-4.3.3-10].
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_queues_stay_full_after_a_kill_and_acknowledge_the_repeat_of_an_accepted_message() {
    let mut cluster = limited(1).start().await;
    let address = cluster.node(1).mqtt();
    subscribe_and_leave(cluster.connect(1, "sleeper"), "kept").await;
    let reason = async |packet_id: u16| {
        let (mut client, _) = RawClient::connect(address, 5, "repeats", false).await;
        client
            .send(&packet::publish(5, "kept", 2, packet_id, b"x"))
            .await;
        let pubrec = client.next_frame(SOON).await.expect("a PUBREC");
        assert_eq!(pubrec.kind(), kind::PUBREC, "{pubrec:?}");
        pubrec.body.get(2).copied().unwrap_or(0)
    };
    assert_eq!(reason(1).await, 0);
    fill_queues(&cluster.connect(1, "publisher").open().await).await;
    cluster.node_mut(1).restart();
    cluster.all_ready().await;
    assert_eq!(reason(1).await, 0);
    assert_eq!(reason(2).await, QUOTA_EXCEEDED);
}

/// Its packet identifier is not used for another message [MQTT-2.2.1-4].
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_unacknowledged_message_does_not_block_a_queue_of_more_than_65_535() {
    const BURST: u16 = 500;
    const COUNT: u64 = 67_000;
    let cluster = Setup::nodes(1)
        .set("RAFTMQ_MQTT_MAX_QUEUED_MESSAGES", "100000")
        .start()
        .await;
    let address = cluster.node(1).mqtt();
    subscribe_and_leave(cluster.connect(1, "long"), "t").await;
    let (mut publisher, _) = RawClient::connect(address, 4, "publisher", true).await;
    for first in (0..COUNT).step_by(BURST.into()) {
        let burst = (1..=BURST)
            .zip(first..)
            .map(|(id, number)| packet::publish(4, "t", 1, id, &numbered(number)));
        publisher.send(&burst.collect::<Vec<_>>().concat()).await;
        for _ in 0..BURST {
            assert_eq!(
                publisher.next_frame(SOON).await.expect("a PUBACK").kind(),
                kind::PUBACK
            );
        }
    }

    let (mut client, _) = RawClient::connect(address, 4, "long", false).await;
    let (mut receiver, mut pubacks) = (Receiver::default(), Vec::new());
    let first = client.next_frame(SOON).await.expect("a PUBLISH");
    let withheld = receiver.take(&first);
    for count in 2..=COUNT {
        let puback = receiver.take(&client.next_frame(SOON).await.expect("a PUBLISH"));
        assert_ne!(puback, withheld, "message {count}");
        pubacks.extend_from_slice(&puback);
        if count.is_multiple_of(BURST.into()) {
            client.send(&std::mem::take(&mut pubacks)).await;
        }
    }
    receiver.given().assert_exactly(COUNT);
    client.send(&packet::DISCONNECT).await;
    client.frames_until_closed(SOON).await;

    let (mut client, _) = RawClient::connect(address, 4, "long", false).await;
    let again = client.next_frame(SOON).await.expect("a PUBLISH");
    assert_eq!((again.first, again.body), (0x3A, first.body));
    client.send(&packet::PINGREQ).await;
    assert_eq!(
        client.next_frame(SOON).await.expect("a PINGRESP").kind(),
        kind::PINGRESP
    );
}
