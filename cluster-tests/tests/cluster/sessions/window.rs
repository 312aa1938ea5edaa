//! The window of a client without a Receive Maximum follows its acknowledgements.

use std::net::SocketAddr;

use raftmq_cluster_tests::{Cluster, Frame, RawClient, START, Setup, kind, packet};

const TOPIC: &str = "jobs";

async fn next(client: &mut RawClient) -> Frame {
    client.next_frame(START).await.expect("a packet")
}

async fn subscriber(address: SocketAddr, connect: &[u8], level: u8, qos: u8) -> RawClient {
    let mut client = RawClient::open(address).await;
    client
        .send(&[connect, &packet::subscribe(level, 1, TOPIC, qos)].concat())
        .await;
    for expected in [kind::CONNACK, kind::SUBACK] {
        assert_eq!(next(&mut client).await.kind(), expected);
    }
    client
}

async fn publish(cluster: &Cluster, qos: u8, count: u16) {
    let (mut publisher, _) = RawClient::connect(cluster.node(1).mqtt(), 4, "boss", true).await;
    let burst = (1..=count).flat_map(|id| packet::publish(4, TOPIC, qos, id, b"job"));
    publisher.send(&Vec::from_iter(burst)).await;
    for _ in 0..count {
        next(&mut publisher).await;
    }
}

/// Takes `count` messages with QoS 1, and acknowledges only whole batches.
async fn consume(client: &mut RawClient, count: u16, batch: u16) {
    for _ in 0..count / batch {
        let mut answers = Vec::new();
        for _ in 0..batch {
            answers.extend([0x40, 2]);
            answers.extend(&next(client).await.body[2 + TOPIC.len()..][..2]);
        }
        client.send(&answers).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pingresp_and_suback_do_not_wait_behind_a_backlog() {
    let cluster = Cluster::start(1).await;
    for (qos, is_clean) in [(1, true), (2, true), (1, false), (2, false)] {
        let connect = packet::connect(4, &format!("{qos}-{is_clean}"), is_clean, 60);
        let mut worker = subscriber(cluster.node(1).mqtt(), &connect, 4, qos).await;
        publish(&cluster, qos, 600).await;
        assert_eq!(next(&mut worker).await.kind(), kind::PUBLISH);
        worker
            .send(&[&packet::PINGREQ[..], &packet::subscribe(4, 2, "other", 0)].concat())
            .await;
        let mut kinds = Vec::new();
        while !kinds.contains(&kind::SUBACK) || !kinds.contains(&kind::PINGRESP) {
            kinds.push(next(&mut worker).await.kind());
        }
        // It is 21, unless a busy machine has kept this client silent for seconds.
        assert!(kinds.len() < 400, "{} packets", kinds.len());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_acknowledges_in_batches_gets_a_burst_beyond_its_queue_limit() {
    let cluster = Setup::nodes(1)
        .set("RAFTMQ_MQTT_MAX_QUEUED_MESSAGES", "10")
        .start()
        .await;
    let mut workers = Vec::new();
    for is_clean in [true, false] {
        let connect = packet::connect(4, &is_clean.to_string(), is_clean, 0);
        workers.push(subscriber(cluster.node(1).mqtt(), &connect, 4, 1).await);
    }
    publish(&cluster, 1, 1_000).await;
    for worker in &mut workers {
        consume(worker, 1_000, 50).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn min_inflight_gives_the_whole_window_at_once() {
    let setup = Setup::nodes(1).set("RAFTMQ_MQTT_MIN_INFLIGHT", "1000");
    let cluster = setup.start().await;
    let connect = packet::connect(4, "batches", true, 60);
    let mut client = subscriber(cluster.node(1).mqtt(), &connect, 4, 1).await;
    publish(&cluster, 1, 600).await;
    client.send(&packet::subscribe(4, 2, "other", 0)).await;
    for _ in 0..600 {
        assert_eq!(next(&mut client).await.kind(), kind::PUBLISH);
    }
}

mod long {
    use std::time::{Duration, Instant};

    use raftmq_cluster_tests::{Link, LinkState, eventually};

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "long: scripts/test --long runs it"]
    async fn a_fast_client_keeps_its_rate_at_a_round_trip_of_80_ms() {
        const MESSAGES: u16 = 60_000;
        let cluster = Cluster::start(1).await;
        let distant = cluster.address().port(25_001);
        let link = Link::start(distant, cluster.node(1).mqtt());
        link.set(LinkState::Delayed(Duration::from_millis(40)));
        eventually("the link listens", START, async || {
            tokio::net::TcpStream::connect(distant)
                .await
                .map_err(|error| error.to_string())
        })
        .await;
        let mut rates = Vec::new();
        let receive_maximum_of_1_000 = [3, 0x21, 0x03, 0xE8];
        for properties in [&receive_maximum_of_1_000[..], &[0]] {
            let body = [
                &packet::string("MQTT")[..],
                &[5, 2, 0, 60],
                properties,
                &packet::string("fast"),
            ];
            let connect = packet::framed(0x10, &body.concat());
            let mut client = subscriber(distant, &connect, 5, 1).await;
            let began = Instant::now();
            tokio::join!(
                publish(&cluster, 1, MESSAGES),
                consume(&mut client, MESSAGES, 1)
            );
            rates.push(f64::from(MESSAGES) / began.elapsed().as_secs_f64());
        }
        println!("messages a second with a fixed and a growing window: {rates:.0?}");
        assert!(rates[1] >= 0.95 * rates[0]);
    }
}
