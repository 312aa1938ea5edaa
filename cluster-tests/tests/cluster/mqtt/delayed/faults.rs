//! Node failures during the delay of a message.

use std::time::{Duration, Instant};

use futures::future::join_all;
use raftmq_cluster_tests::{Client, Cluster, SOON, eventually};

use super::{next, publish, sleeping, subscriber, waiting};

/// The deadline for a message with the longest delay in these tests.
const DUE: Duration = Duration::from_secs(20);

async fn passed(since: Instant, time: Duration) {
    eventually("the time has passed", time * 2, async || {
        let elapsed = since.elapsed();
        (elapsed > time).then_some(()).ok_or(format!("{elapsed:?}"))
    })
    .await;
}

async fn nothing_more(cluster: &Cluster, subscriber: &mut Client, fence: &str) {
    let publisher = cluster.connect(1, "fence").open().await;
    subscriber.expect_no_more(&publisher, fence).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_delayed_message_survives_the_death_of_the_node_that_accepted_it() {
    let mut cluster = Cluster::start(3).await;
    let mut one = subscriber(&cluster, 1, "one", &["later/+", "fence"]).await;
    let mut two = subscriber(&cluster, 2, "two", &["later/+"]).await;
    // Use several publishers, so that some messages would be assigned to the node that dies.
    let mut publishers = Vec::new();
    for number in 0..9 {
        let id = format!("publisher-{number}");
        let publisher = cluster.connect(3, &id).open().await;
        publishers.push((publisher, format!("$delayed/5/later/{number}")));
    }
    // They share one commit, so none is due at the kill. A node that dies while it publishes a message causes a repeat.
    let publishing = publishers
        .iter()
        .map(|(publisher, topic)| publish(publisher, topic, 1, "x"));
    join_all(publishing).await;
    cluster.node_mut(3).kill9();
    for subscriber in [&mut one, &mut two] {
        let mut topics = Vec::new();
        for _ in 0..9 {
            topics.push(subscriber.next_message(DUE).await.topic);
        }
        topics.sort();
        let expected: Vec<_> = (0..9).map(|number| format!("later/{number}")).collect();
        assert_eq!(topics, expected);
    }
    waiting(&cluster, 2, 0).await;
    nothing_more(&cluster, &mut one, "fence").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_due_while_all_nodes_are_down_is_published_after_the_restart() {
    let mut cluster = Cluster::start(3).await;
    for node in cluster.ids() {
        let id = format!("sleeper-{node}");
        // Each session has its own marker topic: the markers of the others could overtake "later".
        sleeping(&cluster, node, &id, &["later", &format!("fence-{node}")]).await;
    }
    let publisher = cluster.connect(1, "publisher").open().await;
    let sent = Instant::now();
    publish(&publisher, "$delayed/2/later", 1, "x").await;
    for node in cluster.ids() {
        cluster.node_mut(node).kill9();
    }
    passed(sent, Duration::from_millis(2_500)).await;
    cluster.start_all();
    cluster.all_ready().await;
    for node in cluster.ids() {
        let id = format!("sleeper-{node}");
        let mut back = cluster.connect(node, &id).persistent().open().await;
        assert!(back.session_present());
        let message = back.next_message(DUE).await;
        assert_eq!(message.topic, "later");
        nothing_more(&cluster, &mut back, &format!("fence-{node}")).await;
        back.disconnect().await;
    }
    waiting(&cluster, 2, 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_not_yet_due_stays_delayed_after_all_nodes_restart() {
    let mut cluster = Cluster::start(3).await;
    sleeping(&cluster, 2, "sleeper", &["later", "fence"]).await;
    let publisher = cluster.connect(1, "publisher").open().await;
    let sent = Instant::now();
    publish(&publisher, "$delayed/10/later", 2, "x").await;
    for node in cluster.ids() {
        cluster.node_mut(node).kill9();
    }
    cluster.start_all();
    cluster.all_ready().await;
    let mut back = cluster.connect(2, "sleeper").persistent().open().await;
    assert_eq!(back.next_message(DUE).await.topic, "later");
    assert!(sent.elapsed() >= Duration::from_secs(10));
    nothing_more(&cluster, &mut back, "fence").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_whose_node_is_down_gets_the_message_on_another_node() {
    let mut cluster = Cluster::start(3).await;
    sleeping(&cluster, 3, "sleeper", &["later"]).await;
    let _mortal = cluster.connect(3, "mortal").open().await;
    let publisher = cluster.connect(1, "publisher").open().await;
    cluster.node_mut(3).kill9();
    eventually("node 3 is given up", SOON, async || {
        match cluster.clients_like(1, "mortal").await?.len() {
            0 => Ok(()),
            left => Err(format!("{left} left")),
        }
    })
    .await;
    let mut watcher = subscriber(&cluster, 2, "watcher", &["later"]).await;
    publish(&publisher, "$delayed/1/later", 1, "x").await;
    assert_eq!(next(&mut watcher).await.1, "x");
    let mut back = cluster.connect(2, "sleeper").persistent().open().await;
    assert!(back.session_present());
    assert_eq!(back.next_message(DUE).await.topic, "later");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_node_has_the_delayed_messages_and_an_equal_table() {
    let mut cluster = Cluster::start(3).await;
    let publisher = cluster.connect(1, "publisher").open().await;
    for number in 0..20 {
        publish(&publisher, "$delayed/3600/later", 1, &number.to_string()).await;
    }
    cluster.node_mut(3).kill9();
    cluster.node_mut(3).start();
    cluster.all_ready().await;
    waiting(&cluster, 3, 20).await;
    let consistency = cluster
        .node(1)
        .http()
        .json("/api/v1/cluster/consistency")
        .await;
    assert_eq!(consistency["consistent"], true, "{consistency}");
}
