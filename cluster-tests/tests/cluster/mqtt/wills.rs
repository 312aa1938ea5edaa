//! Wills, across nodes.

use std::time::Duration;

use raftmq_cluster_tests::{Client, Cluster, SOON, Will, eventually};

async fn watcher(cluster: &Cluster, node: u64) -> Client {
    let watcher = cluster
        .connect(node, &format!("watcher-{node}"))
        .open()
        .await;
    watcher.subscribed("will/#", 1).await;
    watcher.subscribed(&fence(node), 1).await;
    watcher
}

/// Each watcher has its own marker topic, so that it does not receive the markers of the others.
fn fence(node: u64) -> String {
    format!("fence/{node}")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_connection_publishes_the_will_on_every_node_once() {
    let cluster = Cluster::start(3).await;
    let mut watchers = [
        watcher(&cluster, 1).await,
        watcher(&cluster, 2).await,
        watcher(&cluster, 3).await,
    ];
    let publisher = cluster.connect(1, "publisher").open().await;
    for node in cluster.ids() {
        let topic = format!("will/{node}");
        let lost = cluster
            .connect(node, "lost")
            .will(Will::new(&topic, "lost"))
            .open()
            .await;
        lost.abort();
        for (watcher, at) in watchers.iter_mut().zip(cluster.ids()) {
            let message = watcher.next_message(SOON).await;
            assert_eq!(
                (message.topic.as_str(), &message.payload[..]),
                (topic.as_str(), &b"lost"[..])
            );
            watcher.expect_no_more(&publisher, &fence(at)).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_clean_disconnect_publishes_no_will() {
    let cluster = Cluster::start(3).await;
    let mut watcher = watcher(&cluster, 2).await;
    let publisher = cluster.connect(3, "publisher").open().await;
    for version in [
        raftmq_cluster_tests::Version::V4,
        raftmq_cluster_tests::Version::V5,
    ] {
        let connect = cluster.connect(1, "polite").version(version);
        connect
            .will(Will::new("will/polite", "x"))
            .open()
            .await
            .disconnect()
            .await;
        // Reconnecting ensures that the end of the earlier connection has been processed.
        cluster
            .connect(1, "polite")
            .version(version)
            .open()
            .await
            .disconnect()
            .await;
        watcher.expect_no_more(&publisher, &fence(2)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_returns_within_the_will_delay_leaves_no_will() {
    let cluster = Cluster::start(3).await;
    let mut watcher = watcher(&cluster, 1).await;
    let publisher = cluster.connect(2, "publisher").open().await;
    let will = Will {
        delay_seconds: 3,
        ..Will::new("will/returns", "x")
    };
    cluster
        .connect(2, "returns")
        .persistent()
        .will(will)
        .open()
        .await
        .abort();
    let returned = cluster.connect(3, "returns").persistent().open().await;
    assert!(returned.session_present());
    assert_eq!(
        watcher.message_within(Duration::from_secs(5)).await,
        None,
        "[MQTT-3.1.3-9]"
    );
    watcher.expect_no_more(&publisher, &fence(1)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_delayed_will_comes_after_its_delay() {
    let cluster = Cluster::start(3).await;
    let mut watcher = watcher(&cluster, 1).await;
    let will = Will {
        delay_seconds: 2,
        ..Will::new("will/late", "x")
    };
    cluster
        .connect(2, "late")
        .persistent()
        .will(will)
        .open()
        .await
        .abort();
    let lost = std::time::Instant::now();
    assert_eq!(watcher.next_message(SOON).await.topic, "will/late");
    assert!(
        lost.elapsed() >= Duration::from_secs(2),
        "after {:?}",
        lost.elapsed()
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retained_will_is_kept_by_every_node() {
    let cluster = Cluster::start(3).await;
    let mut watcher = watcher(&cluster, 1).await;
    let will = Will {
        retain: true,
        ..Will::new("will/kept", "x")
    };
    cluster.connect(2, "kept").will(will).open().await.abort();
    watcher.next_message(SOON).await;
    for node in cluster.ids() {
        let mut late = cluster.connect(node, &format!("late-{node}")).open().await;
        late.subscribed("will/kept", 1).await;
        assert!(late.next_message(SOON).await.retain);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_takeover_publishes_the_will_of_the_session_that_it_ends() {
    let cluster = Cluster::start(3).await;
    let mut watcher = watcher(&cluster, 1).await;
    let mut first = cluster
        .connect(2, "taken")
        .will(Will::new("will/taken", "x"))
        .open()
        .await;
    let _second = cluster.connect(3, "taken").open().await;
    assert_eq!(first.wait_closed(SOON).await.code, Some(0x8E));
    assert_eq!(
        watcher.next_message(SOON).await.topic,
        "will/taken",
        "[MQTT-3.1.2-8]"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_member_of_a_share_group_gets_a_will_on_any_node() {
    let cluster = Cluster::start(3).await;
    let mut members = Vec::new();
    for node in cluster.ids() {
        let member = cluster.connect(node, &format!("member-{node}"));
        let member = member.open().await;
        member.subscribed("$share/watch/will/#", 1).await;
        member.subscribed(&fence(node), 1).await;
        members.push(member);
    }
    let publisher = cluster.connect(1, "publisher").open().await;
    let mut got = [0; 3];
    for round in 0..6 {
        let node = cluster.ids()[round % 3];
        let topic = format!("will/{round}");
        let will = Will::new(&topic, "lost");
        let lost = cluster.connect(node, "lost").will(will).open().await;
        lost.abort();
        // Any member may get the will. The marker messages show that exactly one does.
        eventually("the will has been published", SOON, async || {
            let published = published_wills(&cluster).await;
            (published == round as u64 + 1)
                .then_some(())
                .ok_or_else(|| published.to_string())
        })
        .await;
    }
    for (place, member) in members.iter_mut().enumerate() {
        let fence = fence(cluster.ids()[place]);
        publisher.publish(&fence, 1, "fence").await.expect("PUBACK");
        while member.next_message(SOON).await.topic != fence {
            got[place] += 1;
        }
    }
    assert_eq!(got.iter().sum::<u32>(), 6, "each will once: {got:?}");
}

/// The number of wills that all nodes have published.
async fn published_wills(cluster: &Cluster) -> u64 {
    let sums = cluster.node(1).http().json("/api/v1/metrics/sum").await;
    sums["messages.publish.lastwill"].as_u64().expect("a count")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_will_from_a_dead_node_reaches_a_share_group_and_that_nodes_offline_sessions() {
    let mut cluster = Cluster::start(3).await;
    let mut member = cluster.connect(2, "member").open().await;
    member.subscribed("$share/watch/will/#", 1).await;
    let waits = cluster.connect(3, "waits").persistent().open().await;
    waits.subscribed("will/#", 1).await;
    let will = Will::new("will/dies", "died");
    let _dies = cluster.connect(3, "dies").will(will).open().await;

    cluster.node_mut(3).kill9();
    assert_eq!(member.next_message(SOON * 2).await.topic, "will/dies");
    let will = Will::new("will/later", "lost");
    let later = cluster.connect(1, "later").will(will).open().await;
    later.abort();
    assert_eq!(member.next_message(SOON).await.topic, "will/later");

    let mut waits = cluster.connect(2, "waits").persistent().open().await;
    for topic in ["will/dies", "will/later"] {
        assert_eq!(waits.next_message(SOON).await.topic, topic);
    }
    let publisher = cluster.connect(1, "publisher").open().await;
    waits.subscribed("fence", 1).await;
    waits.expect_no_more(&publisher, "fence").await;
}
