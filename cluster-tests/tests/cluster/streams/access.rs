//! Access rules for readers of streams by MQTT.

use raftmq_cluster_tests::{Client, Cluster, Filter, SOON, Setup, eventually};
use serde_json::{Value, json};

use super::add_stream;
use crate::accounts::{add_role, add_user, change, create};

const DENIED: u8 = 0x87;
const ACL: &str = "rmqtt-acl";

async fn suback(client: &Client, filter: &str) -> u8 {
    let codes = client.subscribe(&[Filter::new(filter, 1)]).await;
    codes.expect("SUBACK")[0]
}

async fn publish(client: &Client, topics: &[&str]) {
    for topic in topics {
        assert_eq!(client.publish(topic, 1, "x").await, Ok(0), "{topic}");
    }
}

async fn expect(client: &mut Client, topics: &[&str]) {
    for topic in topics {
        assert_eq!(
            client.next_message(SOON).await.topic,
            *topic,
            "{}",
            client.id()
        );
    }
}

async fn wait_for_subscriptions(cluster: &Cluster, client_id: &str, count: u64) {
    let path = format!("/api/v1/clients/{client_id}");
    eventually(&path, SOON, async || {
        let row = cluster.node(1).http().try_json(&path).await?;
        (row["subscriptions_cnt"] == count)
            .then_some(())
            .ok_or(row.to_string())
    })
    .await;
}

fn subscribing(filters: &[&str]) -> Value {
    Value::from_iter(
        filters
            .iter()
            .map(|it| json!({"action": "subscribe", "topic": it})),
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn roles_judge_the_name_and_each_topic_also_after_a_change() {
    let cluster = Cluster::start(3).await;
    add_stream(&cluster, "s", "a/#").await;
    add_role(&cluster, "all", "#").await;
    let blind = json!([{"action": "receive", "topic": "a/own/secret", "allow": false}]);
    for (name, rules) in [
        ("history", subscribing(&["$stream/s"])),
        ("own", subscribing(&["a/own/#"])),
        ("more", subscribing(&["a/more"])),
        ("blind", blind),
    ] {
        create(&cluster, "roles", json!({"name": name, "rules": rules})).await;
    }
    let ann = add_user(&cluster, "ann", &["all"]).await;
    let bob = add_user(&cluster, "bob", &["history", "own", "more", "blind"]).await;
    let writer = ann.connect(&cluster, 1, "writer").open().await;
    for filter in [
        "$stream/s",
        "$stream/s@1/a/#",
        "$share/g/$stream/s",
        "$stream/unknown",
    ] {
        assert_eq!(suback(&writer, filter).await, DENIED, "{filter}");
    }
    publish(&writer, &["a/other", "a/own/secret", "a/more", "a/own/1"]).await;
    let mut readers = Vec::new();
    for (connect, filter) in [
        (bob.connect(&cluster, 2, "ordinary"), "$stream/s@1"),
        (
            bob.connect(&cluster, 3, "persistent").persistent(),
            "$stream/s@1/a/#",
        ),
        (bob.connect(&cluster, 3, "member"), "$share/g/$stream/s@1"),
    ] {
        let mut reader = connect.open().await;
        assert_eq!(suback(&reader, filter).await, 1);
        expect(&mut reader, &["a/more", "a/own/1"]).await;
        readers.push(reader);
    }
    let away = bob.connect(&cluster, 2, "away").persistent().open().await;
    away.subscribed("$stream/s", 1).await;
    away.disconnect().await;

    change(&cluster, "/users/bob", json!({"remove_roles": ["more"]})).await;
    publish(&writer, &["a/more", "a/own/2"]).await;
    for reader in &mut readers {
        expect(reader, &["a/own/2"]).await;
    }
    wait_for_subscriptions(&cluster, "away", 1).await;

    change(&cluster, "/users/bob", json!({"remove_roles": ["history"]})).await;
    publish(&writer, &["a/own/3"]).await;
    wait_for_subscriptions(&cluster, "away", 0).await;
    for reader in &mut readers {
        wait_for_subscriptions(&cluster, reader.id(), 0).await;
        reader.subscribed("a/own/fence", 1).await;
        reader.expect_no_more(&writer, "a/own/fence").await;
        reader.unsubscribe("a/own/fence").await.expect("UNSUBACK");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_prefix_gives_each_tenant_its_own_messages_and_groups() {
    let cluster = Cluster::start(1).await;
    add_stream(&cluster, "s", "t/#").await;
    add_role(&cluster, "all", "#").await;
    let rules = subscribing(&["$stream/s"]);
    let role = json!({"name": "tenant", "rules": rules, "limits": {"topic_prefix": "t/%u/"}});
    create(&cluster, "roles", role).await;
    let mut tenants = Vec::new();
    for name in ["ann", "bob"] {
        let user = add_user(&cluster, name, &["tenant", "all"]).await;
        let client = user.connect(&cluster, 1, name).open().await;
        publish(&client, &[name, "x/1"]).await;
        tenants.push((name, client));
    }
    for (name, mut client) in tenants {
        for (filter, topics) in [
            ("$stream/s@1", &[name, "x/1"][..]),
            ("$share/g/$stream/s@1", &[name, "x/1"][..]),
            ("$stream/s@1/x/+", &["x/1"][..]),
        ] {
            client.subscribed(filter, 1).await;
            expect(&mut client, topics).await;
            assert_eq!(client.unsubscribe(filter).await, Ok(vec![0]));
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_api_subscribes_an_offline_session_by_the_same_rules() {
    let cluster = Cluster::start(1).await;
    add_stream(&cluster, "s", "t/#").await;
    add_stream(&cluster, "closed", "t/#").await;
    add_role(&cluster, "all", "#").await;
    let rules = subscribing(&["$stream/s", "$stream/unknown"]);
    let role = json!({"name": "tenant", "rules": rules, "limits": {"topic_prefix": "t/%u/"}});
    create(&cluster, "roles", role).await;
    publish(&cluster.connect(1, "other").open().await, &["t/bob/x"]).await;
    let ann = add_user(&cluster, "ann", &["tenant", "all"]).await;
    let client = ann.connect(&cluster, 1, "away").persistent().open().await;
    publish(&client, &["y"]).await;
    client.disconnect().await;
    let http = cluster.node(1).http();
    eventually("an offline session", SOON, async || {
        let row = http.try_json("/api/v1/clients/away").await?;
        let is_offline = row["connected"] == false;
        is_offline.then_some(()).ok_or(row.to_string())
    })
    .await;

    for (route, topic, is_done) in [
        ("subscribe", "$stream/unknown", false),
        ("subscribe", "$stream/closed", false),
        ("subscribe", "$stream/s@soon", false),
        ("subscribe", "$stream/s/x", true),
        ("unsubscribe", "$stream/s/x", true),
        ("subscribe", "$stream/s@earliest", true),
    ] {
        let request = json!({"clientid": "away", "topic": topic, "qos": 1, "offline": true});
        let answer = http.post(&format!("/api/v1/mqtt/{route}"), &request).await;
        assert_eq!(answer.body.contains("true"), is_done, "{topic}: {answer:?}");
    }
    let mut client = ann.connect(&cluster, 1, "away").persistent().open().await;
    expect(&mut client, &["y"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_rules_of_a_plugin_judge_the_name_and_each_topic_also_after_a_reload() {
    let rules = |more: &str| {
        format!(
            r##"rules = [{more}
                ["allow", "all", "connect"],
                ["allow", {{ clientid = "reader" }}, "subscribe", ["$stream/s"]],
                ["deny", "all", "subscribe", ["a/secret"]],
                ["allow", "all", "pubsub", ["#"]],
                ["deny", "all"],
            ]"##
        )
    };
    let folder = tempfile::tempdir().expect("a folder");
    let setup = Setup::nodes(1).plugins(folder.path(), ACL, &[(ACL, &rules(""))]);
    let cluster = setup.start().await;
    let reload = async |more: &str| {
        std::fs::write(folder.path().join(format!("{ACL}.toml")), rules(more)).expect("a file");
        let path = format!("/api/v1/plugins/1/{ACL}/config/reload");
        assert_eq!(cluster.node(1).http().put(&path).await.status, 200);
    };
    add_stream(&cluster, "s", "a/#").await;
    let writer = cluster.connect(1, "writer").open().await;
    assert_eq!(suback(&writer, "$stream/s").await, DENIED);
    publish(&writer, &["a/secret", "a/1"]).await;
    let mut reader = cluster.connect(1, "reader").open().await;
    reader.subscribed("$stream/s@earliest/a/#", 1).await;
    expect(&mut reader, &["a/1"]).await;

    reload(r#"["deny", "all", "receive", ["a/1"]],"#).await;
    publish(&writer, &["a/1", "a/2"]).await;
    expect(&mut reader, &["a/2"]).await;

    reload(r#"["deny", "all", "subscribe", ["$stream/#"]],"#).await;
    publish(&writer, &["a/3"]).await;
    wait_for_subscriptions(&cluster, "reader", 0).await;
    reader.subscribed("fence", 1).await;
    reader.expect_no_more(&writer, "fence").await;
}
