//! A partitioned node gives no false acknowledgements (G8), and recovers when the network does.

use std::time::{Duration, Instant};

use raftmq_cluster_tests::{
    Cluster, Filter, LinkState, RawClient, SOON, START, Setup, Version, eventually, packet, within,
};

/// Long enough to inspect a node without a lease before it disconnects its clients.
const GRACE: Duration = Duration::from_secs(6);

/// How long a node may take to notice that it is cut off: its lease, with a margin.
const NOTICES: Duration = Duration::from_secs(4);

async fn cluster() -> Cluster {
    Setup::nodes(3)
        .production_timing()
        .linked()
        .set("RAFTMQ_CLUSTER_PARTITION_GRACE", "6s")
        .start()
        .await
}

/// A new connection is closed without CONNACK: its client then tries again, perhaps at another node.
async fn connect_is_refused(cluster: &Cluster, id: u64) {
    let late = [("late-5", Version::V5), ("late-4", Version::V4)];
    let refused = late.map(|(name, version)| cluster.connect(id, name).version(version).try_open());
    for refused in futures::future::join_all(refused).await {
        let refused = refused.err().expect("no new client");
        assert_eq!(refused.code, None, "{refused:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_partitioned_node_acknowledges_no_publish_that_misses_a_new_subscriber() {
    let cluster = cluster().await;
    let roles = cluster.roles().await;
    let (minority, at) = (roles.followers[0], roles.followers[1]);
    let publisher = cluster.connect(minority, "publisher").open().await;
    let mut subscriber = cluster.connect(at, "subscriber").open().await;
    cluster.set_links_of(minority, LinkState::BlackHole);
    subscriber.subscribed("fenced", 0).await;
    // From here on the cut off node must not accept a PUBLISH that would miss the subscriber.
    let publish = publisher.submit("fenced", 1, false, "x").await.unwrap();
    if let Some(Ok(0..0x80)) = publish.within(Duration::from_secs(3)).await {
        cluster.heal();
        assert_eq!(
            subscriber.next_message(SOON).await.topic,
            "fenced",
            "acknowledged, so it comes"
        );
    }
}

mod timed {
    use raftmq_cluster_tests::{FAILOVER, bound};

    use super::*;

    async fn cut_off(cluster: &Cluster, minority: u64, state: LinkState) {
        let mut watched = cluster
            .connect(minority, "watched")
            .keep_alive_seconds(60)
            .open()
            .await;
        watched.subscribed("watched", 1).await;
        let subscriber = cluster.connect(minority, "subscriber").open().await;
        let publisher = cluster.connect(minority, "publisher").open().await;

        cluster.set_links_of(minority, state);
        let reason = cluster.not_ready(minority, bound(NOTICES)).await;
        assert!(
            reason.contains("code") && reason.contains("message"),
            "{reason}"
        );
        let subscribe = subscriber
            .submit_subscribe(&[Filter::new("new", 1)], None)
            .await
            .unwrap();
        let publish = publisher.submit("watched", 1, false, "x").await.unwrap();
        connect_is_refused(cluster, minority).await;
        let closed = watched.wait_closed(NOTICES + GRACE + SOON).await;
        assert_eq!(closed.code, Some(0x89).or(closed.code), "{closed:?}");
        assert!(
            !matches!(subscribe.within(SOON).await, Some(Ok(codes)) if codes == [1]),
            "SUBACK"
        );
        assert!(
            !matches!(publish.within(SOON).await, Some(Ok(0..0x80))),
            "PUBACK"
        );
    }

    async fn majority_serves(cluster: &Cluster, ids: &[u64], round: &str) {
        let mut subscriber = cluster
            .connect(ids[0], &format!("maj-s-{round}"))
            .open()
            .await;
        let publisher = cluster
            .connect(ids[1], &format!("maj-p-{round}"))
            .open()
            .await;
        let topic = format!("majority/{round}");
        within(
            "SUBACK of the majority",
            bound(FAILOVER),
            subscriber.subscribed(&topic, 1),
        )
        .await;
        within(
            "PUBACK of the majority",
            bound(FAILOVER),
            publisher.publish(&topic, 1, "x"),
        )
        .await
        .unwrap();
        assert_eq!(subscriber.next_message(SOON).await.topic, topic);
    }

    async fn minority(leads: bool, state: LinkState) {
        let cluster = cluster().await;
        let roles = cluster.roles().await;
        let minority = if leads {
            roles.leader
        } else {
            roles.followers[0]
        };
        let majority = cluster.others(minority);
        cut_off(&cluster, minority, state).await;
        majority_serves(&cluster, &majority, "cut").await;
        let while_cut = cluster
            .connect(majority[0], "while-cut")
            .persistent()
            .open()
            .await;
        while_cut.subscribed("while/cut", 1).await;

        cluster.heal();
        cluster.all_ready().await;
        let routes = cluster.same_routes(&cluster.ids(), START).await;
        assert!(
            routes.contains(&("while/cut".to_owned(), majority[0])),
            "{routes:?}"
        );
        majority_serves(&cluster, &[minority, majority[0]], "healed-1").await;
        majority_serves(&cluster, &[majority[1], minority], "healed-2").await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_follower_that_is_cut_off_refuses_and_heals() {
        minority(false, LinkState::Cut).await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_leader_in_a_black_hole_refuses_and_heals() {
        minority(true, LinkState::BlackHole).await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn without_a_majority_nobody_is_served() {
        let mut cluster = cluster().await;
        cluster.node_mut(1).kill9();
        cluster.node_mut(2).kill9();
        cluster.not_ready(3, bound(NOTICES)).await;
        connect_is_refused(&cluster, 3).await;
        let live = cluster.node(3).http().get("/live").await;
        assert_eq!(live.status, 200, "alive, though it does not serve");
        cluster.start_all();
        cluster.all_ready().await;
        majority_serves(&cluster, &[1, 3], "back").await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_client_is_closed_without_connack_within_the_connect_timeout() {
        let cluster = Setup::nodes(3)
            .production_timing()
            .linked()
            .set("RAFTMQ_MQTT_CONNECT_TIMEOUT", "1s")
            .start()
            .await;
        cluster.set_links_of(2, LinkState::BlackHole);
        cluster.not_ready(2, bound(NOTICES)).await;
        let mut client = RawClient::open(cluster.node(2).mqtt()).await;
        let sent = Instant::now();
        client.send(&packet::connect(4, "raw", true, 30)).await;
        assert_eq!(client.next_frame(SOON).await, None);
        let held = sent.elapsed();
        assert!(
            held >= Duration::from_millis(900),
            "it was not held: {held:?}"
        );
        assert!(
            held < bound(Duration::from_secs(4)),
            "no longer than it may: {held:?}"
        );
        cluster.heal();
        eventually("served again", START, async || {
            let opened = cluster.connect(2, "raw").try_open().await;
            opened.map(drop).map_err(|refused| format!("{refused:?}"))
        })
        .await;
    }
}
