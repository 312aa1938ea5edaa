//! Rules between the shards of a node.

use super::rig::*;
use crate::{
    scheduler,
    session::connection::Next,
    shard::{Shard, publish::pending_acks::ReplyTo},
    testing::publication,
};
use raftmq_mqtt::{codec::QoS, publication::Publication};
use tokio::sync::oneshot;

#[test]
fn a_message_reaches_the_subscribers_of_three_shards_once_and_in_order() {
    let (_rig, clients) = Rig::with_three_shards();
    for client in &clients {
        client.subscribe("#");
    }
    clients[0].send(&[publish("first"), publish("second")].concat());
    for client in &clients {
        for topic in ["first", "second"] {
            assert!(client.receive(PUBLISH).starts_with(&string(topic)));
        }
    }
}

#[test]
fn a_publisher_that_repeats_its_topic_reaches_each_new_subscriber() {
    let (_rig, clients) = Rig::with_three_shards();
    for count in 1..=clients.len() {
        clients[count - 1].subscribe("t");
        // The second message finds its route in the cache, and the third one reuses it.
        clients[0].send(&publish("t").repeat(3));
        for client in &clients[..count] {
            for _ in 0..3 {
                client.receive(PUBLISH);
            }
        }
    }
}

#[test]
fn a_large_message_for_another_shard_neither_overtakes_nor_repeats() {
    let (_rig, [publisher, subscriber, _]) = Rig::with_three_shards();
    subscriber.subscribe("t");
    let sizes = [3_000, 70_000, 3_001, 1, 70_001, 3_002, 2];
    // The first round also puts the route into the cache of the subscriber's shard.
    for _ in 0..5 {
        publisher.turn(move |shard, _| {
            for size in sizes {
                let payload = vec![0; size];
                let message = Publication {
                    payload: &payload,
                    ..publication(QoS::AtMostOnce)
                };
                let mut publishing = shard.publishing();
                let route = publishing.pledged_route(&message);
                publishing.publish(&message, route, None, ReplyTo::Admin(oneshot::channel().0));
            }
        });
        for size in sizes {
            let header = [&string("t"), NO_PROPERTIES].concat();
            assert_eq!(subscriber.receive(PUBLISH).len(), header.len() + size);
        }
    }
}

#[test]
fn a_publish_without_subscribers_waits_until_the_other_shards_have_read() {
    let (_rig, [publisher, subscriber, _]) = Rig::with_three_shards();
    let (used, next) = publisher.turn(|shard, key| feed(shard, key, &publish("t")));
    assert!(used == 0 && matches!(next, Next::ReadBarrier));
    subscriber.subscribe("t");
    publisher.send(&publish("t"));
    subscriber.receive(PUBLISH);
    let (_, next) = publisher.turn(|shard, key| {
        connection(shard, key).has_passed_read_barrier = false;
        feed(shard, key, &publish("t"))
    });
    assert!(matches!(next, Next::More), "a known route does not wait");
}

#[test]
fn the_unacknowledged_message_of_a_member_that_leaves_goes_to_a_member_of_another_shard() {
    let (_rig, [publisher, leaver, heir]) = Rig::with_three_shards();
    leaver.subscribe("$share/g/t");
    publisher.send(&publish_qos_1("t"));
    leaver.receive(PUBLISH_QOS_1);
    heir.subscribe("$share/g/t");
    leaver.send(&packet(DISCONNECT, &[]));
    assert!(heir.receive(PUBLISH_QOS_1).ends_with(b"payload"));
}

#[test]
fn a_new_subscriber_gets_a_retained_message_that_another_shard_routed_without_it() {
    let (_rig, [publisher, subscriber, _]) = Rig::with_three_shards();
    let message = Publication {
        retain: true,
        ..publication(QoS::AtMostOnce)
    };
    let id = subscriber.id.clone();
    publisher.task(move |shard| async move {
        let route = Shard::enter(&shard).publishing().pledged_route(&message);
        assert!(route.get().is_empty());
        // The table gets the subscription first, and the message after it.
        scheduler::spawn(async move {
            let table = shard.lock().engine.store.table().clone();
            until(|| table.read().subscriptions_of(&id).next().is_some()).await;
            let reply_to = ReplyTo::Admin(oneshot::channel().0);
            Shard::enter(&shard)
                .publishing()
                .publish(&message, route, None, reply_to);
        });
    });
    subscriber.subscribe("t");
    assert!(subscriber.receive(PUBLISH | RETAIN).ends_with(b"payload"));
}
