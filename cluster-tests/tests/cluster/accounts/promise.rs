//! When a change has returned, it holds on every node. No test here waits between the change and its check.

use super::{add_role, add_user, change, refusal, remove};
use raftmq_cluster_tests::{Cluster, SOON, Setup, Will, eventually};
use serde_json::json;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_withdrawn_login_ends_on_every_node_without_its_will() {
    let cluster = Setup::nodes(3).allow_anonymous().start().await;
    add_role(&cluster, "all", "#").await;
    let observer = add_user(&cluster, "observer", &["all"]).await;
    let mut watching = observer.connect(&cluster, 1, "observer").open().await;
    watching.subscribed("#", 1).await;
    let changes = [
        ("removed", None, 0x87),
        ("disabled", Some(json!({"disabled": true})), 0x87),
        ("renewed", Some(json!({"generate_password": true})), 0x86),
        ("bound", Some(json!({"client_id": "another"})), 0x87),
    ];
    for (name, fields, code) in changes {
        let user = add_user(&cluster, name, &["all"]).await;
        let connect = |node| user.connect(&cluster, node, &format!("{name}-{node}"));
        let mut clients = Vec::new();
        for node in 1..=3 {
            clients.push(
                connect(node)
                    .persistent()
                    .will(Will::new("will", "gone"))
                    .open()
                    .await,
            );
        }
        match fields {
            Some(fields) => _ = change(&cluster, &format!("/users/{name}"), fields).await,
            None => remove(&cluster, &format!("/users/{name}")).await,
        }
        for (node, client) in (1..).zip(&mut clients) {
            assert!(
                client.publish("late", 1, name).await.is_err(),
                "{name} on node {node}"
            );
            assert_eq!(
                refusal(connect(node)).await,
                Some(code),
                "{name} on node {node}"
            );
        }
    }
    let publisher = observer.connect(&cluster, 2, "publisher").open().await;
    watching.expect_no_more(&publisher, "fence").await;

    let again = add_user(&cluster, "removed", &["all"]).await;
    let client = again
        .connect(&cluster, 2, "removed-2")
        .persistent()
        .open()
        .await;
    assert!(
        !client.session_present(),
        "the sessions ended with their user"
    );

    // A client that connected with the name before the table had it.
    let mut early = cluster.connect(3, "early").username("later").open().await;
    add_user(&cluster, "later", &[]).await;
    remove(&cluster, "/users/later").await;
    assert_eq!(early.wait_closed(SOON).await.code, Some(0x98));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_changed_rule_applies_to_the_next_message_without_a_reconnect() {
    let mut cluster = Cluster::start(3).await;
    add_role(&cluster, "all", "#").await;
    add_role(&cluster, "reader", "fence").await;
    add_role(&cluster, "news", "news/#").await;
    let ann = add_user(&cluster, "ann", &["all"]).await;
    let bob = add_user(&cluster, "bob", &["reader", "news"]).await;
    let publisher = ann.connect(&cluster, 2, "publisher").open().await;
    let mut readers = Vec::new();
    for (node, expiry_seconds) in [(1, 0), (2, 300), (3, 0), (3, 300)] {
        let connect = bob.connect(&cluster, node, &format!("reader-{node}-{expiry_seconds}"));
        let reader = connect.expiry_seconds(expiry_seconds).open().await;
        reader.subscribed("news/#", 1).await;
        reader.subscribed("fence", 1).await;
        readers.push(reader);
    }
    for allow in [false, true, false, true] {
        let rule = json!({"add_rules": [{"action": "receive", "topic": "news/#", "allow": allow}]});
        change(&cluster, "/roles/news", rule).await;
        publisher.publish("news/1", 1, "x").await.expect("PUBACK");
        publisher.publish("fence", 1, "x").await.expect("PUBACK");
        for reader in &mut readers {
            let mut news = 0;
            while reader.next_message(SOON).await.topic != "fence" {
                news += 1;
            }
            // A queue keeps a denied message that it cannot tell from an older one, until the right returns.
            let most = if reader.id().ends_with("-300") { 2 } else { 1 };
            let expected = if allow { 1..=most } else { 0..=0 };
            assert!(expected.contains(&news), "{}: {news}", reader.id());
        }
    }

    let away = || bob.connect(&cluster, 3, "away").persistent();
    let leaving = away().open().await;
    leaving.subscribed("news/#", 1).await;
    leaving.subscribed("fence", 1).await;
    leaving.disconnect().await;
    publisher
        .publish("news/queued", 1, "x")
        .await
        .expect("PUBACK");
    for reader in &mut readers {
        assert_eq!(reader.next_message(SOON).await.topic, "news/queued");
    }
    change(&cluster, "/users/bob", json!({"remove_roles": ["news"]})).await;
    publisher.publish("news/2", 1, "x").await.expect("PUBACK");
    publisher.publish("fence", 1, "x").await.expect("PUBACK");
    for reader in &mut readers {
        assert_eq!(
            reader.next_message(SOON).await.topic,
            "fence",
            "{}",
            reader.id()
        );
        assert_eq!(reader.publish("news/3", 1, "x").await, Ok(0x87));
    }
    until_nobody_subscribes(&cluster, "news/").await;
    let mut back = away().open().await;
    assert_eq!(back.next_message(SOON).await.topic, "fence");

    // The other nodes judge the sessions of a node that is down, and it serves with the change when it is back.
    back.disconnect().await;
    cluster.node_mut(3).kill9();
    eventually("the change without node 3", SOON, async || {
        let fields = json!({"remove_roles": ["reader"]});
        let answer = cluster
            .node(1)
            .http()
            .patch("/api/v1/accounts/users/bob", &fields)
            .await;
        (answer.status != 503).then_some(()).ok_or(answer.body)
    })
    .await;
    cluster.node_mut(3).start();
    cluster.all_ready().await;
    let mut back = bob.connect(&cluster, 3, "away").persistent().open().await;
    let publisher = ann.connect(&cluster, 3, "publisher").open().await;
    publisher.publish("fence", 1, "x").await.expect("PUBACK");
    change(&cluster, "/users/bob", json!({"add_roles": ["news"]})).await;
    // The right is back, and with it the message that was queued before its loss.
    assert_eq!(back.next_message(SOON).await.topic, "news/queued");
    back.subscribed("news/#", 1).await;
    back.subscribed("news/#", 1).await;
    publisher
        .publish("news/fence", 1, "x")
        .await
        .expect("PUBACK");
    let mut next = back.next_message(SOON).await;
    // The queue has this one, too, if it came before the suspension was committed.
    if next.topic == "news/2" {
        next = back.next_message(SOON).await;
    }
    assert_eq!(next.topic, "news/fence");
}

async fn until_nobody_subscribes(cluster: &Cluster, text: &str) {
    eventually("the end of the denied subscriptions", SOON, async || {
        let listed = cluster
            .node(1)
            .http()
            .try_json("/api/v1/subscriptions")
            .await?
            .to_string();
        (!listed.contains(text)).then_some(()).ok_or(listed)
    })
    .await;
}
