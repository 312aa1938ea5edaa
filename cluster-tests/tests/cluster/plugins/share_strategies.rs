//! The strategies that choose a member of a share group, with members and publishers on every node.

use super::{Plugged, subscriber, text, write};
use raftmq_cluster_tests::{Client, SOON, eventually};
use std::collections::{BTreeMap, BTreeSet};

const PLUGIN: &str = "rmqtt-shared-subscription";
const PUBLISHERS: u64 = 6;
const TOPICS: u64 = 6;
const ROUNDS: u64 = 3;

/// A message that has arrived.
#[derive(Debug)]
struct Delivery {
    /// The receiving member, identified by its node. Each node has one member.
    member: u64,
    /// Publishers are spread over the nodes in turn.
    publisher: u64,
    topic: String,
}

/// The members that got messages, for each key.
fn members_by<K: Ord>(
    deliveries: &[Delivery],
    key: impl Fn(&Delivery) -> K,
) -> BTreeMap<K, BTreeSet<u64>> {
    let mut members: BTreeMap<K, BTreeSet<u64>> = BTreeMap::new();
    for delivery in deliveries {
        let members = members.entry(key(delivery)).or_default();
        members.insert(delivery.member);
    }
    members
}

/// Whether each key maps to one member, and more than one member is used.
fn is_kept_together<K: Ord>(members: &BTreeMap<K, BTreeSet<u64>>) -> bool {
    let all: BTreeSet<_> = members.values().flatten().collect();
    members.values().all(|members| members.len() == 1) && all.len() > 1
}

fn node_of(publisher: u64) -> u64 {
    1 + publisher % 3
}

fn is_random(deliveries: &[Delivery]) -> bool {
    let pairs = members_by(deliveries, |d| (d.publisher, d.topic.clone()));
    let everybody = members_by(deliveries, |_| ());
    everybody[&()].len() == 3 && pairs.values().any(|members| members.len() > 1)
}

fn is_local(deliveries: &[Delivery]) -> bool {
    let mut all = deliveries.iter();
    all.all(|delivery| delivery.member == node_of(delivery.publisher))
}

fn is_by_publisher(deliveries: &[Delivery]) -> bool {
    is_kept_together(&members_by(deliveries, |d| d.publisher))
}

fn is_by_topic(deliveries: &[Delivery]) -> bool {
    is_kept_together(&members_by(deliveries, |d| d.topic.clone()))
}

async fn publish_all(publishers: &[Client]) {
    for number in 0..ROUNDS * TOPICS {
        let topic = format!("work/{}", number % TOPICS);
        for (publisher, client) in publishers.iter().enumerate() {
            let code = client.publish(&topic, 1, publisher.to_string()).await;
            assert_eq!(code, Ok(0));
        }
    }
}

async fn collected(members: &mut [Client]) -> Vec<Delivery> {
    let mut deliveries = Vec::new();
    let total = usize::try_from(PUBLISHERS * TOPICS * ROUNDS).expect("few");
    eventually("all messages", SOON, async || {
        for (member, client) in (1..).zip(members.iter_mut()) {
            deliveries.extend(client.arrived().into_iter().map(|message| Delivery {
                member,
                publisher: text(&message).parse().expect("a publisher"),
                topic: message.topic,
            }));
        }
        match deliveries.len() {
            count if count == total => Ok(()),
            count => Err(format!("{count} of {total}")),
        }
    })
    .await;
    deliveries
}

/// Checks that the deliveries follow a strategy.
type Rule = fn(&[Delivery]) -> bool;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_strategy_chooses_members_by_its_own_rule() {
    let plugged = Plugged::start(3, PLUGIN, &[]).await;
    let cluster = &plugged.cluster;
    let mut members = Vec::new();
    for node in cluster.ids() {
        let id = format!("member-{node}");
        members.push(subscriber(cluster, node, &id, "$share/group/work/#").await);
    }
    let mut publishers = Vec::new();
    for publisher in 0..PUBLISHERS {
        let connect = cluster.connect(node_of(publisher), &format!("publisher-{publisher}"));
        publishers.push(connect.open().await);
    }
    let rules: [(&str, Rule); 4] = [
        ("random", is_random),
        ("local_first", is_local),
        ("hash_clientid", is_by_publisher),
        ("hash_topic", is_by_topic),
    ];
    for (strategy, is_kept) in rules {
        write(
            &plugged.folder,
            PLUGIN,
            &format!("strategy = \"{strategy}\""),
        );
        for node in cluster.ids() {
            let reloaded = plugged.command(1, node, PLUGIN, "config/reload").await;
            assert_eq!(reloaded.0, 200, "{reloaded:?}");
        }
        publish_all(&publishers).await;
        let deliveries = collected(&mut members).await;
        assert!(is_kept(&deliveries), "{strategy}: {deliveries:?}");
    }
}
