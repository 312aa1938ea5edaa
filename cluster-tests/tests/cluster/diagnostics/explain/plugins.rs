//! The effect of plugins and special topics on a message: first explained, then verified by publishing.

use std::path::Path;

use raftmq_cluster_tests::{Client, Cluster, SOON, Setup};
use serde_json::{Value, json};

use super::{explain, find, members, verdict};

const REWRITE: &str = r#"rules = [
    { action = "publish", source_topic_filter = "mine", dest_topic = "of/%c" },
]"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rewritten_topic_is_explained_as_its_target() {
    let folder = tempfile::tempdir().expect("a folder");
    let files = [("rmqtt-topic-rewrite", REWRITE)];
    let setup = Setup::nodes(3).plugins(folder.path(), "rmqtt-topic-rewrite", &files);
    let cluster = setup.start().await;
    cluster.links_up().await;
    let mut subscriber = cluster.connect(3, "subscriber").open().await;
    subscriber.subscribed("of/+", 1).await;
    let publisher = cluster.connect(2, "publisher").open().await;
    for asked in cluster.ids() {
        let query = "topic=mine&qos=1&from_node=2&clientid=publisher";
        let answer = explain(&cluster, asked, query).await;
        assert_eq!(
            (&answer["topic"], &answer["published_to"]),
            (&json!("mine"), &json!("of/publisher"))
        );
        assert_eq!(verdict(&answer, "subscriber"), ("sent", "online"));
    }
    assert_eq!(publisher.publish("mine", 1, "x").await, Ok(0));
    assert_eq!(subscriber.next_message(SOON).await.topic, "of/publisher");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_delayed_publish_is_explained_with_its_target_topic_and_delay() {
    let cluster = Cluster::start(3).await;
    cluster.links_up().await;
    let mut subscriber = cluster.connect(3, "subscriber").open().await;
    subscriber.subscribed("later", 1).await;
    let answer = explain(&cluster, 1, "topic=%24delayed%2F1%2Flater&qos=1").await;
    assert_eq!(
        (&answer["published_to"], &answer["delay_seconds"]),
        (&json!("later"), &json!(1))
    );
    assert_eq!(verdict(&answer, "subscriber"), ("sent", "online"));
    let publisher = cluster.connect(1, "publisher").open().await;
    assert_eq!(publisher.publish("$delayed/1/later", 1, "x").await, Ok(0));
    assert_eq!(subscriber.next_message(SOON).await.topic, "later");
    let path = "/api/v1/routes/explain?topic=%24delayed%2Fsoon%2Flater";
    let nobody_can = cluster.node(2).http().get(path).await;
    assert_eq!(
        (nobody_can.status, &nobody_can.json()["code"]),
        (400, &json!("refused"))
    );
}

async fn choose_by(cluster: &Cluster, folder: &Path, strategy: &str) {
    let plugin = "rmqtt-shared-subscription";
    let text = format!("strategy = \"{strategy}\"");
    std::fs::write(folder.join(format!("{plugin}.toml")), text).expect("a file");
    for id in cluster.ids() {
        let path = format!("/api/v1/plugins/{id}/{plugin}/config/reload");
        assert_eq!(cluster.node(1).http().put(&path).await.status, 200);
    }
}

async fn who_got_it(members: &mut [Client]) -> String {
    raftmq_cluster_tests::eventually("a member has it", SOON, async || {
        let has_it = |member: &mut Client| {
            let has_it = !member.arrived().is_empty();
            has_it.then(|| member.id().to_owned())
        };
        let member = members.iter_mut().find_map(has_it);
        member.ok_or_else(|| "nobody has".to_owned())
    })
    .await
}

/// Checks that the member explained with `reason` gets the next message.
async fn is_explained(cluster: &Cluster, members: &mut [Client], reason: &str) {
    let publisher = cluster.connect(2, "publisher").open().await;
    for number in 0..3 {
        let query = "topic=job&qos=1&from_node=2&clientid=publisher";
        let answer = explain(cluster, number % 3 + 1, query).await;
        let group = &answer["share_groups"][0];
        let why = group["why"].as_str().unwrap_or_default();
        assert!(why.contains(reason), "{reason}: {group}");
        assert_eq!(publisher.publish("job", 1, "x").await, Ok(0));
        let member = who_got_it(members).await;
        match &group["picked"] {
            Value::Null => assert_eq!(find(&group["members"], &member)["reason"], "any_member"),
            picked => assert_eq!(*picked, member, "{reason}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_reason_for_a_member_reflects_the_active_strategy() {
    let folder = tempfile::tempdir().expect("a folder");
    let setup = Setup::nodes(3).plugins(folder.path(), "rmqtt-shared-subscription", &[]);
    let cluster = setup.start().await;
    cluster.links_up().await;
    let mut members = members(&cluster).await;
    for (strategy, reason) in [
        ("round_robin", "its turn"),
        ("local_first", "those on the publisher's node come first"),
        ("sticky", "for as long as it is connected"),
        ("hash_clientid", "from this publisher"),
        ("hash_topic", "on this topic"),
        ("random", "at random"),
    ] {
        choose_by(&cluster, folder.path(), strategy).await;
        is_explained(&cluster, &mut members, reason).await;
    }
}
