//! The caches of routes, with many topics.

use raftmq_cluster_tests::{Cluster, RawClient, SOON, START, Setup, packet};

use super::{capped, survives_and_restarts};

/// Publishes to each topic with QoS 0, and waits until the node has routed them all.
async fn publish_to(cluster: &Cluster, topics: impl Iterator<Item = String>) {
    let (mut publisher, _) = RawClient::connect(cluster.node(1).mqtt(), 4, "publisher", true).await;
    for topic in topics {
        publisher
            .send(&packet::publish(4, &topic, 0, 0, b"x"))
            .await;
    }
    publisher.send(&packet::publish(4, "end", 1, 1, b"x")).await;
    assert!(publisher.next_frame(START * 3).await.is_some(), "a PUBACK");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_topics_for_many_offline_sessions() {
    let Some(mut cluster) = capped(Setup::nodes(1)).await else {
        return;
    };
    for number in 0..300 {
        let absent = cluster.connect(1, &format!("absent-{number}"));
        let absent = absent.persistent().open().await;
        absent.subscribed("ev/#", 0).await;
        absent.disconnect().await;
    }
    publish_to(&cluster, (0..70_000).map(|number| format!("ev/{number}"))).await;
    survives_and_restarts(&mut cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_topics_for_a_large_share_group() {
    let Some(mut cluster) = capped(Setup::nodes(1)).await else {
        return;
    };
    let (mut members, address) = (Vec::new(), cluster.node(1).mqtt());
    for number in 0..300 {
        let (mut member, _) = RawClient::connect(address, 4, &format!("m{number}"), true).await;
        member
            .send(&packet::subscribe(4, 1, "$share/g/job/#", 0))
            .await;
        assert!(member.next_frame(SOON).await.is_some(), "a SUBACK");
        members.push(member);
    }
    publish_to(&cluster, (0..70_000).map(|number| format!("job/{number}"))).await;
    for member in &mut members {
        let job = member.next_frame(SOON).await.expect("a job");
        assert!(job.topic().starts_with("job/"));
    }
    survives_and_restarts(&mut cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_long_topics_without_a_subscriber() {
    let Some(mut cluster) = capped(Setup::nodes(1)).await else {
        return;
    };
    let long = "t".repeat(10_000);
    publish_to(&cluster, (0..27_000).map(|n| format!("{n}{long}"))).await;
    survives_and_restarts(&mut cluster).await;
}
