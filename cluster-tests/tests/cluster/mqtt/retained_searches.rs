//! Long searches for retained messages take many turns, and hold up no other client.

use raftmq_cluster_tests::{Cluster, RawClient, START, kind, packet};

const FILTER: &str = "st/+/+/alarm";
/// The number of topics that match [`FILTER`]. They are evenly spread.
const ALARMS: usize = 100;

async fn expect(client: &mut RawClient, expected: u8) {
    let frame = client.next_frame(START).await.expect("a packet");
    assert_eq!(frame.kind(), expected);
}

async fn connect(cluster: &Cluster, id: &str) -> RawClient {
    let mut client = RawClient::open(cluster.node(1).mqtt()).await;
    client.send(&packet::connect(4, id, true, 0)).await;
    expect(&mut client, kind::CONNACK).await;
    client
}

async fn retain(cluster: &Cluster, count: usize) {
    let mut publisher = connect(cluster, "devices").await;
    for numbers in Vec::from_iter(0..count).chunks(1_000) {
        let burst = numbers.iter().zip(1..).flat_map(|(number, id)| {
            let last = if *number < ALARMS { "alarm" } else { "state" };
            let topic = format!("st/{}/{number}/{last}", number % ALARMS);
            let mut publish = packet::publish(4, &topic, 1, id, b"x");
            publish[0] |= 1;
            publish
        });
        publisher.send(&Vec::from_iter(burst)).await;
        for _ in numbers {
            expect(&mut publisher, kind::PUBACK).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_search_goes_on_after_its_session_has_moved() {
    let cluster = Cluster::start(3).await;
    retain(&cluster, 4_000).await;
    let (mut first, _) = RawClient::connect(cluster.node(1).mqtt(), 4, "app", false).await;
    first.send(&packet::subscribe(4, 1, FILTER, 1)).await;
    expect(&mut first, kind::SUBACK).await;
    let mut second = cluster.connect(2, "app").persistent().open().await;
    let mut topics = std::collections::BTreeSet::new();
    while topics.len() < ALARMS {
        topics.insert(second.next_message(START).await.topic);
    }
}

mod long {
    use std::time::{Duration, Instant};

    use futures::future::join_all;

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "long: scripts/test --long runs it"]
    async fn sixty_searches_of_200_000_topics_delay_another_client_by_under_50_ms() {
        let cluster = Cluster::start(1).await;
        retain(&cluster, 200_000).await;
        let mut other = connect(&cluster, "other").await;
        let ids = Vec::from_iter((0..60).map(|number| format!("app-{number}")));
        let subscribers = join_all(ids.iter().map(|id| connect(&cluster, id))).await;
        let searches = join_all(subscribers.into_iter().map(async |mut client| {
            client.send(&packet::subscribe(4, 1, FILTER, 0)).await;
            expect(&mut client, kind::SUBACK).await;
            for _ in 0..ALARMS {
                expect(&mut client, kind::PUBLISH).await;
            }
        }));
        let mut waits = Vec::new();
        let mut pace = tokio::time::interval(Duration::from_millis(10));
        let began = Instant::now();
        let pings = async {
            loop {
                pace.tick().await;
                let sent = Instant::now();
                other.send(&packet::PINGREQ).await;
                expect(&mut other, kind::PINGRESP).await;
                waits.push(sent.elapsed());
            }
        };
        tokio::select! {
            _ = searches => {}
            _ = pings => {}
        }
        // A ping that the end of the searches has cut off is missing from the list.
        assert!(waits.len() > 100, "{waits:?}");
        waits.sort();
        let longest = waits[waits.len() - 1];
        println!(
            "searches: {:.1?}; PINGREQ: median {:.1?}, longest {longest:.1?}",
            began.elapsed(),
            waits[waits.len() / 2]
        );
        assert!(longest < Duration::from_millis(50));
    }
}
