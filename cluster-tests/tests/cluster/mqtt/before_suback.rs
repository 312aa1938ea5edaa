//! Clients that publish without waiting for SUBACK: a PUBLISH that a node reads after a SUBSCRIBE reaches the subscriber on
//! that node, even before the subscription is committed to the Raft log (§3.8.4).

use std::time::Duration;

use raftmq_cluster_tests::kind::{PINGRESP, PUBLISH, SUBACK, UNSUBACK};
use raftmq_cluster_tests::{Cluster, Frame, RawClient, SOON, Setup, packet};

/// Long enough for a wrong duplicate to arrive.
const MOMENT: Duration = Duration::from_millis(300);

/// Sends SUBSCRIBE and PINGREQ. PINGRESP shows that the node has read both.
async fn subscribe_unanswered(client: &mut RawClient, packet_id: u16, filter: &str) -> Vec<Frame> {
    let subscribe = packet::subscribe(4, packet_id, filter, 1);
    client
        .send(&[&subscribe[..], &packet::PINGREQ].concat())
        .await;
    frames_until(client, PINGRESP).await
}

/// All packets up to and including the first of this kind.
async fn frames_until(client: &mut RawClient, kind: u8) -> Vec<Frame> {
    let mut frames = Vec::new();
    loop {
        let frame = client.next_frame(SOON).await.expect("an open connection");
        acknowledge(client, &frame).await;
        let is_last = frame.kind() == kind;
        frames.push(frame);
        if is_last {
            return frames;
        }
    }
}

/// Answers a PUBLISH with QoS 1, which keeps the window open.
async fn acknowledge(client: &mut RawClient, frame: &Frame) {
    if frame.kind() == PUBLISH && frame.first & 0b110 == 0b010 {
        let id = &frame.body[2 + frame.topic().len()..][..2];
        client.send(&packet::framed(0x40, id)).await;
    }
}

fn count(frames: &[Frame], kind: u8) -> usize {
    frames.iter().filter(|frame| frame.kind() == kind).count()
}

async fn all_frames(client: &mut RawClient) -> Vec<Frame> {
    let mut frames = Vec::new();
    while let Some(frame) = client.frame_within(MOMENT).await {
        acknowledge(client, &frame).await;
        frames.push(frame);
    }
    frames
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_from_before_the_commit_of_the_subscription_follows_its_suback() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.roles().await.leader;
    let address = cluster.node(leader).mqtt();
    // The identifiers hash to both shards, so that messages also cross shards.
    let mut subscribers = Vec::new();
    for number in 0..6 {
        let client = RawClient::open(address).await;
        subscribers.push(client.connected(4, &format!("subscriber-{number}")).await);
    }
    let mut publisher = RawClient::open(address)
        .await
        .connected(4, "publisher")
        .await;
    // Without the followers nothing commits. The leader's lease outlasts the following steps.
    for other in cluster.others(leader) {
        cluster.node(other).sigstop().await;
    }
    for subscriber in &mut subscribers {
        let answered = subscribe_unanswered(subscriber, 1, "early/+").await;
        assert_eq!(count(&answered, SUBACK), 0, "the log stands still");
    }
    publisher
        .send(&packet::publish(4, "early/bird", 0, 0, b"worm"))
        .await;
    publisher.send(&packet::PINGREQ).await;
    frames_until(&mut publisher, PINGRESP).await;
    for other in cluster.others(leader) {
        cluster.node(other).sigcont();
    }
    for subscriber in &mut subscribers {
        assert_eq!(count(&frames_until(subscriber, SUBACK).await, PUBLISH), 0);
        frames_until(subscriber, PUBLISH).await;
        assert_eq!(all_frames(subscriber).await, [], "it comes once");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_message_after_a_subscribe_arrives_once() {
    let cluster = Cluster::start(1).await;
    let address = cluster.node(1).mqtt();
    let mut subscriber = RawClient::open(address)
        .await
        .connected(4, "subscriber")
        .await;
    let mut publisher = RawClient::open(address)
        .await
        .connected(4, "publisher")
        .await;
    let mut received = Vec::new();
    for round in 1..=200 {
        let topic = format!("round/{round}");
        received.extend(subscribe_unanswered(&mut subscriber, round, &topic).await);
        // Every second message is also retained. The subscription must not deliver it twice.
        let mut publish = packet::publish(4, &topic, 1, round, b"x");
        publish[0] |= u8::from(round % 2 == 0);
        publisher.send(&publish).await;
    }
    received.extend(all_frames(&mut subscriber).await);
    assert_eq!(count(&received, SUBACK), 200);
    assert_eq!(count(&received, PUBLISH), 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_member_of_a_new_share_group_gets_each_message() {
    let cluster = Cluster::start(1).await;
    let address = cluster.node(1).mqtt();
    let mut members = Vec::new();
    for number in 0..4 {
        let client = RawClient::open(address).await;
        members.push(client.connected(5, &format!("member-{number}")).await);
    }
    let mut publisher = RawClient::open(address)
        .await
        .connected(5, "publisher")
        .await;
    let mut received = Vec::new();
    for round in 1..=50 {
        let topic = format!("work/{round}");
        for member in &mut members {
            let filter = format!("$share/workers/{topic}");
            let subscribe = packet::subscribe(5, round, &filter, 1);
            member
                .send(&[&subscribe[..], &packet::PINGREQ].concat())
                .await;
            received.extend(frames_until(member, PINGRESP).await);
        }
        publisher
            .send(&packet::publish(5, &topic, 1, round, b"x"))
            .await;
    }
    for member in &mut members {
        received.extend(all_frames(member).await);
    }
    assert_eq!(count(&received, SUBACK), 200);
    assert_eq!(count(&received, PUBLISH), 50);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_subscription_delivers_nothing_once_it_is_refused() {
    let setup = Setup::nodes(1).set("RAFTMQ_MQTT_MAX_SUBSCRIPTIONS", "1");
    let cluster = setup.start().await;
    let address = cluster.node(1).mqtt();
    let mut subscriber = RawClient::open(address)
        .await
        .connected(4, "subscriber")
        .await;
    let mut publisher = RawClient::open(address)
        .await
        .connected(4, "publisher")
        .await;
    // Both are in flight at once, so only applying the log shows that the second exceeds the limit.
    let both = [1, 2].map(|id| packet::subscribe(4, id, &format!("t/{id}"), 0));
    subscriber.send(&both.concat()).await;
    let mut codes = Vec::new();
    for _ in 0..both.len() {
        let frames = frames_until(&mut subscriber, SUBACK).await;
        codes.extend(frames.last().and_then(|suback| suback.body.last().copied()));
    }
    assert_eq!(codes, [0, 0x80]);
    for id in [2, 1] {
        publisher
            .send(&packet::publish(4, &format!("t/{id}"), 0, 0, b"x"))
            .await;
    }
    let received = all_frames(&mut subscriber).await;
    assert_eq!(count(&received, PUBLISH), 1, "{received:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_on_different_shards_need_not_wait_for_each_other() {
    let cluster = Setup::nodes(1).set("RAFTMQ_MQTT_SHARDS", "4").start().await;
    let address = cluster.node(1).mqtt();
    let mut missed = Vec::new();
    for pair in 0..8 {
        let mut clients = Vec::new();
        for name in ["subscriber", "publisher"] {
            let client = RawClient::open(address).await;
            clients.push(client.connected(4, &format!("{name}-{pair}")).await);
        }
        let [subscriber, publisher] = &mut clients[..] else {
            unreachable!("two clients");
        };
        for round in 1..=25 {
            let topic = format!("pair/{pair}/{round}");
            subscriber
                .send(&packet::subscribe(4, round, &topic, 0))
                .await;
            publisher
                .send(&packet::publish(4, &topic, 0, 0, b"x"))
                .await;
            let mut frames = frames_until(subscriber, SUBACK).await;
            if count(&frames, PUBLISH) == 0 {
                frames.extend(subscriber.frame_within(MOMENT).await);
            }
            if count(&frames, PUBLISH) != 1 {
                missed.push(topic);
            }
        }
    }
    assert_eq!(missed, Vec::<String>::new());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_arrives_after_unsuback_even_if_unsubscribe_follows_subscribe_at_once() {
    const ROUNDS: u16 = 60;
    let cluster = Cluster::start(1).await;
    let address = cluster.node(1).mqtt();
    let mut clients = Vec::new();
    for name in ["subscriber", "publisher"] {
        clients.push(RawClient::open(address).await.connected(4, name).await);
    }
    let [subscriber, publisher] = &mut clients[..] else {
        unreachable!("two clients");
    };
    for round in 1..=ROUNDS {
        let topic = format!("short/{round}");
        let subscribe = packet::subscribe(4, round, &topic, 0);
        let unsubscribe = [&round.to_be_bytes()[..], &packet::string(&topic)].concat();
        let unsubscribe = packet::framed(0xA2, &unsubscribe);
        subscriber.send(&[subscribe, unsubscribe].concat()).await;
        // These publishes are routed while the commit is pending.
        for _ in 0..20 {
            publisher
                .send(&packet::publish(4, &topic, 0, 0, b"early"))
                .await;
            tokio::task::yield_now().await;
        }
        frames_until(subscriber, UNSUBACK).await;
    }
    for round in 1..=ROUNDS {
        let topic = format!("short/{round}");
        publisher
            .send(&packet::publish(4, &topic, 0, 0, b"late"))
            .await;
    }
    let late = all_frames(subscriber).await;
    let late = late.iter().filter(|frame| frame.body.ends_with(b"late"));
    assert_eq!(late.count(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_publishes_disconnects_and_comes_back_loses_nothing_and_leaves_no_will() {
    const ROUNDS: usize = 60;
    let cluster = Setup::nodes(1).set("RAFTMQ_MQTT_SHARDS", "2").start().await;
    let address = cluster.node(1).mqtt();
    let mut observer = RawClient::open(address)
        .await
        .connected(4, "observer")
        .await;
    observer.send(&packet::subscribe(4, 1, "#", 0)).await;
    frames_until(&mut observer, SUBACK).await;
    // CONNECT with clean session and a will.
    let header = [&packet::string("MQTT")[..], &[4, 0b110, 0, 30]].concat();
    let payload = ["hasty", "will", "gone"].map(packet::string).concat();
    let connect = packet::framed(0x10, &[header, payload].concat());
    for round in 0..ROUNDS {
        let mut client = RawClient::open(address).await;
        client.send(&connect).await;
        let connack = client.next_frame(SOON).await.expect("CONNACK");
        assert_eq!(connack.connack_code(), 0);
        let publish = packet::publish(4, &format!("new/{round}"), 0, 0, b"x");
        client
            .send(&[&publish[..], &packet::DISCONNECT].concat())
            .await;
    }
    let received = all_frames(&mut observer).await;
    let of = |topic: &str| {
        let mut begin = packet::string(topic);
        begin.drain(..2);
        let has_it = |frame: &&Frame| frame.body[2..].starts_with(&begin);
        received.iter().filter(has_it).count()
    };
    assert_eq!((of("new/"), of("will")), (ROUNDS, 0));
}
