//! Shared subscriptions (§4.8.2).

use super::{
    client::Talk,
    packets::{Connect, Publish},
};
use raftmq_cluster_tests::{Cluster, SharedCluster, packet};
use std::collections::BTreeSet;

async fn member(cluster: &Cluster, node: u64, id: &str, qos: u8) -> Talk {
    let mut member = Talk::open(cluster, node, 5, Connect::new(5, id).kept()).await;
    member.subscribed("$share/group/shared", qos).await;
    member.subscribed("fence", 1).await;
    member
}

/// [MQTT-4.8.2-3]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_member_gets_messages_with_the_qos_that_was_granted_to_it() {
    let cluster = SharedCluster::borrow(3).await;
    let mut members = [
        member(&cluster, 1, "qos-0", 0).await,
        member(&cluster, 2, "qos-1", 1).await,
    ];
    let mut publisher = Talk::clean(&cluster, 3, 5, "publisher").await;
    for id in 1..=6 {
        publisher
            .send(&Publish::new(5, "shared", 2, id, "x").bytes())
            .await;
        publisher.acknowledged(0x50, id).await;
    }
    publisher.published("fence", "fence").await;
    let mut total = 0;
    for (granted, member) in members.iter_mut().enumerate() {
        loop {
            let message = member.message().await;
            if message.topic == "fence" {
                break;
            }
            assert_eq!(usize::from(message.qos), granted);
            total += 1;
        }
    }
    assert_eq!(total, 6);
}

/// Leaves a QoS 2 message unacknowledged at one member. Returns that member, the packet identifier and the other
/// member.
async fn begun(cluster: &Cluster, publisher: &mut Talk) -> (Talk, u16, Talk) {
    let first = member(cluster, 1, "first", 2).await;
    publisher
        .send(&Publish::new(5, "shared", 2, 1, "x").bytes())
        .await;
    publisher.acknowledged(0x50, 1).await;
    let mut first = first;
    let message = first.message().await;
    let other = member(cluster, 2, "other", 2).await;
    (first, message.packet_id, other)
}

/// [MQTT-4.8.2-4]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shared_delivery_is_completed_when_its_client_comes_back() {
    let cluster = SharedCluster::borrow(3).await;
    let mut publisher = Talk::clean(&cluster, 3, 5, "publisher").await;
    let (first, id, mut other) = begun(&cluster, &mut publisher).await;
    drop(first);
    let mut first = Talk::open(&cluster, 1, 5, Connect::new(5, "first").kept()).await;
    let repeated = first.message().await;
    assert_eq!((repeated.packet_id, repeated.dup), (id, true));
    first.send(&packet::acknowledgement(0x50, id)).await;
    first.acknowledged(0x62, id).await;
    other.nothing_before_fence(&mut publisher).await;
}

/// [MQTT-4.8.2-5]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shared_delivery_ends_with_the_session_it_began_in() {
    let cluster = SharedCluster::borrow(3).await;
    let mut publisher = Talk::clean(&cluster, 3, 5, "publisher").await;
    let (first, _, mut other) = begun(&cluster, &mut publisher).await;
    drop(first);
    let mut first = Talk::clean(&cluster, 1, 5, "first").await;
    first.silent().await;
    other.nothing_before_fence(&mut publisher).await;
}

/// [MQTT-4.8.2-6], [MQTT-4.4.0-2]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shared_message_that_was_refused_goes_to_nobody_else() {
    let cluster = SharedCluster::borrow(3).await;
    let mut publisher = Talk::clean(&cluster, 3, 5, "publisher").await;
    let (mut first, id, mut other) = begun(&cluster, &mut publisher).await;
    let [high, low] = id.to_be_bytes();
    first.send(&[0x50, 3, high, low, 0x97]).await;
    first.silent().await;
    drop(first);
    let mut first = Talk::open(&cluster, 1, 5, Connect::new(5, "first").kept()).await;
    first.silent().await;
    other.nothing_before_fence(&mut publisher).await;
}

/// A client joins the group and disconnects right before each message, so it can be chosen while the table still lists
/// it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_messages_are_lost_to_members_that_have_left() {
    const ROUNDS: u64 = 30;
    let cluster = SharedCluster::borrow(3).await;
    let mut stays = Talk::clean(&cluster, 2, 5, "stays").await;
    stays.subscribed("$share/group/left", 1).await;
    let mut publisher = Talk::clean(&cluster, 3, 5, "publisher").await;
    for round in 0..ROUNDS {
        let id = format!("leaves-{round}");
        let mut leaves = Talk::clean(&cluster, 1 + round % 3, 5, &id).await;
        leaves
            .send(&packet::subscribe(5, 1, "$share/group/left", 1))
            .await;
        // The message of the previous member can come before SUBACK (§3.8.4).
        while leaves.frame().await.first != 0x90 {}
        leaves.send(&packet::DISCONNECT).await;
        publisher.published("left", &round.to_string()).await;
    }
    let mut missing: BTreeSet<_> = (0..ROUNDS).map(|round| round.to_string()).collect();
    while !missing.is_empty() {
        let message = stays.message().await;
        assert!(missing.remove(&message.payload), "{message:?} came twice");
        stays.puback(message.packet_id).await;
    }
    stays.silent().await;
}

/// §4.8.2: a QoS 1 message that was not acknowledged when its session ended is for another member.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unacknowledged_messages_of_a_leaving_member_go_to_another_member() {
    let cluster = SharedCluster::borrow(3).await;
    let mut publisher = Talk::clean(&cluster, 3, 5, "publisher").await;
    let narrow = Connect::new(5, "leaves").property(&[0x21, 0, 1]);
    let mut leaves = Talk::open(&cluster, 1, 5, narrow).await;
    leaves.subscribed("$share/group/left", 2).await;
    for payload in ["sent", "held back"] {
        publisher.published("left", payload).await;
    }
    assert_eq!(leaves.message().await.payload, "sent");
    let mut stays = Talk::clean(&cluster, 2, 5, "stays").await;
    stays.subscribed("$share/group/left", 1).await;
    drop(leaves);
    for payload in ["sent", "held back"] {
        assert_eq!(stays.message().await.payload, payload);
    }
}

/// Here the member's session is persistent, and a clean start on the same or another node ends it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pending_messages_of_a_member_go_to_another_member_after_its_clean_start() {
    let cluster = SharedCluster::borrow(3).await;
    let mut publisher = Talk::clean(&cluster, 3, 5, "publisher").await;
    for node in [1, 2] {
        let (left, group) = (format!("left/{node}"), format!("$share/group/left/{node}"));
        let narrow = Connect::new(5, "leaves").kept().property(&[0x21, 0, 1]);
        let mut leaves = Talk::open(&cluster, 1, 5, narrow).await;
        leaves.subscribed(&group, 1).await;
        for payload in ["sent", "held back"] {
            publisher.published(&left, payload).await;
        }
        assert_eq!(leaves.message().await.payload, "sent");
        let mut stays = Talk::clean(&cluster, 2, 5, "stays").await;
        // Another group with the same filter must not get the message.
        stays.subscribed(&group, 1).await;
        let mut stranger = Talk::clean(&cluster, 2, 5, "stranger").await;
        stranger
            .subscribed(&format!("$share/another/left/{node}"), 1)
            .await;
        drop(leaves);
        let mut leaves = Talk::clean(&cluster, node, 5, "leaves").await;
        // The unsent message can move first, while its member is only offline.
        let mut payloads = [stays.message().await.payload, stays.message().await.payload];
        payloads.sort();
        assert_eq!(payloads, ["held back", "sent"]);
        leaves.silent().await;
        stranger.silent().await;
    }
}
