//! kill -9 of any node, at any time.

use std::time::{Duration, Instant};

use raftmq_cluster_tests::{Client, NumberedStream, SOON, Seed, Setup, numbered, within};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn subscriptions_and_retained_messages_outlive_the_death_of_all_nodes() {
    let mut cluster = Setup::nodes(3).production_timing().start().await;
    let mut seed = Seed::new();
    for id in cluster.ids() {
        let client = cluster
            .connect(id, &format!("outlives-{id}"))
            .persistent()
            .open()
            .await;
        client.subscribed(&format!("outlives/{id}"), 1).await;
        client
            .publish_retained(&format!("kept/{id}"), 1, "value")
            .await
            .unwrap();
    }
    let routes = cluster.same_routes(&cluster.ids(), SOON).await;
    for id in cluster.ids() {
        cluster.node_mut(id).kill9();
    }
    let mut order = cluster.ids();
    seed.shuffle(&mut order);
    order
        .into_iter()
        .for_each(|id| cluster.node_mut(id).start());
    cluster.all_ready().await;
    assert_eq!(cluster.same_routes(&cluster.ids(), SOON).await, routes);

    let publisher = cluster.connect(1, "publisher").open().await;
    for id in cluster.ids() {
        let connect = cluster
            .connect(id % 3 + 1, &format!("outlives-{id}"))
            .persistent();
        let mut client = connect.open().await;
        assert!(client.session_present());
        publisher
            .publish(&format!("outlives/{id}"), 1, "x")
            .await
            .unwrap();
        assert_eq!(
            client.next_message(SOON).await.topic,
            format!("outlives/{id}")
        );
        client.subscribed(&format!("kept/{id}"), 1).await;
        assert_eq!(&client.next_message(SOON).await.payload[..], b"value");
    }
}

mod timed {
    use raftmq_cluster_tests::{FAILOVER, bound};

    use super::*;

    /// Publishes numbers until `stop`. Returns the acknowledged numbers and the longest pause between two of them.
    async fn publish_until(publisher: &Client, stop: Instant) -> (Vec<u64>, Duration) {
        let (mut acknowledged, mut longest, mut number) = (Vec::new(), Duration::ZERO, 0);
        while Instant::now() < stop {
            let sent = Instant::now();
            let code = publisher
                .publish("load", 1, numbered(number))
                .await
                .expect("a survivor's client");
            assert!(code < 0x80, "acknowledged with {code:#04x}");
            longest = longest.max(sent.elapsed());
            acknowledged.push(number);
            number += 1;
        }
        (acknowledged, longest)
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn service_resumes_within_three_seconds_when_the_leader_is_killed_under_load() {
        let mut cluster = Setup::nodes(3).production_timing().start().await;
        let roles = cluster.roles().await;
        let (one, other) = (roles.followers[0], roles.followers[1]);
        let mut subscriber = cluster.connect(other, "subscriber").open().await;
        subscriber.subscribed("load", 1).await;
        let on_leader = cluster.connect(roles.leader, "on-leader").open().await;
        on_leader.subscribed("load", 1).await;
        let publisher = cluster.connect(one, "publisher").open().await;
        let fresh = cluster.connect(one, "fresh").open().await;

        let stop = Instant::now() + FAILOVER + Duration::from_secs(1);
        let killing = async {
            on_leader.publish("before", 1, "x").await.unwrap();
            cluster.node_mut(roles.leader).kill9();
            let killed = Instant::now();
            within(
                "SUBACK after the kill",
                bound(FAILOVER),
                fresh.subscribed("a", 1),
            )
            .await;
            println!("next SUBACK after {:?}", killed.elapsed());
            let connect = cluster.connect(other, "newcomer").open();
            within("CONNACK after the kill", bound(FAILOVER), connect).await;
        };
        let ((acknowledged, longest), ()) = tokio::join!(publish_until(&publisher, stop), killing);
        println!(
            "{} acknowledged, longest pause {longest:?}",
            acknowledged.len()
        );
        assert!(
            longest < bound(FAILOVER),
            "QoS 1 stood still for {longest:?}"
        );
        let last = *acknowledged.last().expect("some were acknowledged");
        let stream = NumberedStream::receive(&mut subscriber, last, SOON).await;
        stream.assert_contains(&acknowledged);
        stream.assert_ascending();
    }
}
