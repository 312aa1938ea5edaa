//! A node that is suspended by SIGSTOP and resumes with stale state.

use std::time::{Duration, Instant};

use raftmq_cluster_tests::{Cluster, SOON, START, Setup, Version, Will, eventually, within};

/// MQTT 5 §3.14.2.1: the client may retry.
const SERVER_BUSY: u8 = 0x89;

async fn serves_again(cluster: &Cluster, id: u64, other: u64) {
    let mut subscriber = cluster.connect(id, "again").open().await;
    subscriber.subscribed("again", 1).await;
    let publisher = cluster.connect(other, "again-publisher").open().await;
    publisher.publish("again", 1, "x").await.unwrap();
    assert_eq!(subscriber.next_message(SOON).await.topic, "again");
    let here = cluster.connect(id, "again-here").open().await;
    here.publish("again", 1, "y").await.unwrap();
    assert_eq!(subscriber.next_message(SOON).await.topic, "again");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_publish_waiting_in_a_suspended_node_misses_no_subscriber() {
    let cluster = Setup::nodes(3).production_timing().start().await;
    let stopped = cluster.roles().await.followers[0];
    let other = cluster.others(stopped)[0];
    let publisher = cluster.connect(stopped, "publisher").open().await;
    let mut subscriber = cluster.connect(other, "subscriber").open().await;
    cluster.node(stopped).sigstop().await;
    let publish = publisher.submit("waits", 1, false, "x").await.unwrap();
    subscriber.subscribed("waits", 0).await;
    cluster.node(stopped).sigcont();
    // The node reads the PUBLISH after its lease has expired. It must not acknowledge it as having no subscribers.
    if let Some(Ok(0..0x80)) = publish.within(SOON).await {
        assert_eq!(subscriber.next_message(SOON).await.topic, "waits");
    }
}

/// A typical stall from a slow disk flush or an overloaded machine.
const PAUSE: Duration = Duration::from_millis(300);

mod timed {
    use raftmq_cluster_tests::{FAILOVER, bound};

    use super::*;

    async fn stopped(leads: bool) {
        let cluster = Setup::nodes(3).production_timing().start().await;
        let roles = cluster.roles().await;
        let stopped = if leads {
            roles.leader
        } else {
            roles.followers[0]
        };
        let others = cluster.others(stopped);
        let mut watcher = cluster.connect(others[0], "watcher").open().await;
        watcher.subscribed("will/stale", 1).await;
        let will = Will::new("will/stale", "x");
        let mut stale = cluster.connect(stopped, "stale").will(will).open().await;
        stale.subscribed("stale", 1).await;
        let told = cluster.connect(stopped, "told").version(Version::V5);
        let mut told = told.open().await;
        let fresh = cluster.connect(others[1], "fresh").open().await;

        cluster.node(stopped).sigstop().await;
        let since = Instant::now();
        within(
            "SUBACK of the others",
            bound(FAILOVER),
            fresh.subscribed("while/stopped", 1),
        )
        .await;
        println!("the others went on after {:?}", since.elapsed());
        assert_eq!(
            watcher.next_message(SOON).await.topic,
            "will/stale",
            "its sessions are over (G5)"
        );
        let publisher = cluster.connect(others[0], "publisher").open().await;
        within(
            "PUBACK",
            bound(FAILOVER),
            publisher.publish("while/stopped", 1, "x"),
        )
        .await
        .unwrap();

        cluster.node(stopped).sigcont();
        stale.wait_closed(SOON).await;
        let goodbye = told.wait_closed(SOON).await;
        assert_eq!(
            goodbye.code,
            Some(SERVER_BUSY),
            "who hears of a takeover would stay away: {goodbye:?}"
        );
        cluster.all_ready().await;
        let expected = [("while/stopped", others[1]), ("will/stale", others[0])];
        cluster
            .routes_become(&cluster.ids(), &expected, START)
            .await;
        serves_again(&cluster, stopped, others[0]).await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn the_cluster_serves_without_a_suspended_follower_and_readmits_it() {
        stopped(false).await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn the_cluster_serves_without_a_suspended_leader_and_readmits_it() {
        stopped(true).await;
    }
}

mod long {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "long: scripts/test --long runs it"]
    async fn a_short_suspension_disconnects_no_client() {
        let cluster = Setup::nodes(3).production_timing().start().await;
        let stopped = cluster.roles().await.followers[0];
        let client = cluster.connect(stopped, "patient").open().await;
        cluster.node(stopped).sigstop().await;
        tokio::time::sleep(Duration::from_millis(200)).await;
        cluster.node(stopped).sigcont();
        client.subscribed("patient", 1).await;
        eventually("ready", SOON, async || {
            let answer = cluster.node(stopped).http().try_get("/ready").await?;
            if answer.status == 200 {
                Ok(())
            } else {
                Err(answer.body)
            }
        })
        .await;
        assert_eq!(client.closed(), None);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "long: scripts/test --long runs it"]
    async fn a_pause_of_any_node_causes_no_election_and_no_disconnect() {
        let cluster = Setup::nodes(3).production_timing().start().await;
        let leader = cluster.roles().await.leader;
        let term = async || {
            let overview = cluster
                .node(leader)
                .http()
                .try_json("/api/v1/cluster")
                .await;
            overview.expect("an overview")["term"].as_u64()
        };
        let before = term().await;
        let mut clients = Vec::new();
        for id in cluster.ids() {
            clients.push(cluster.connect(id, &format!("patient-{id}")).open().await);
        }
        for (round, id) in cluster.ids().into_iter().chain(cluster.ids()).enumerate() {
            cluster.node(id).sigstop().await;
            tokio::time::sleep(PAUSE).await;
            cluster.node(id).sigcont();
            for client in &clients {
                client.subscribed(&format!("paused/{round}"), 1).await;
            }
        }
        assert_eq!(cluster.roles().await.leader, leader);
        assert_eq!(term().await, before);
        assert!(clients.iter().all(|client| client.closed().is_none()));
    }
}
