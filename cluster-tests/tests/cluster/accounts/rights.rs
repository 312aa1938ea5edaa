//! The rules of roles, for each way in which a client publishes, subscribes or receives.

use super::{add_role, add_user, allowing, change, create, refusal};
use raftmq_cluster_tests::{Client, Filter, SOON, Setup, Will};
use serde_json::json;

const DENIED: u8 = 0x87;
const NO_SUBSCRIBERS: u8 = 0x10;

async fn suback(client: &Client, filter: &str) -> u8 {
    client
        .subscribe(&[Filter::new(filter, 1)])
        .await
        .expect("SUBACK")[0]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn roles_decide_each_request_and_a_default_of_allow_leaves_it_to_the_file() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let rules = "rules = [['deny', 'all', 'publish', ['dev/#', 'closed/#']]]";
    let setup = Setup::nodes(3).plugins(folder.path(), "rmqtt-acl", &[("rmqtt-acl", rules)]);
    let cluster = setup.allow_anonymous().start().await;
    add_role(&cluster, "device", "dev/%u/#").await;
    let ann = add_user(&cluster, "ann", &["device"]).await;
    let client = ann.connect(&cluster, 2, "a").open().await;
    for (topic, code) in [
        ("dev/ann/x", NO_SUBSCRIBERS),
        ("dev/bob/x", DENIED),
        ("other", DENIED),
        ("$delayed/60/dev/ann/x", 0),
        ("$delayed/60/dev/bob/x", DENIED),
    ] {
        assert_eq!(client.publish(topic, 1, "x").await, Ok(code), "{topic}");
    }
    for (filter, code) in [
        ("dev/ann/+", 1),
        ("$share/g/dev/ann/j", 1),
        ("dev/+/x", DENIED),
        ("$share/g/#", DENIED),
    ] {
        assert_eq!(suback(&client, filter).await, code, "{filter}");
    }
    let with_will = |topic| ann.connect(&cluster, 3, "w").will(Will::new(topic, "gone"));
    assert_eq!(refusal(with_will("dev/bob/x")).await, Some(DENIED));
    with_will("dev/ann/x").open().await.disconnect().await;

    let pinned =
        json!({"add_rules": [{"action": "unsubscribe", "topic": "dev/ann/+", "allow": false}]});
    change(&cluster, "/roles/device", pinned).await;
    assert_eq!(client.unsubscribe("dev/ann/+").await, Ok(vec![DENIED]));
    assert_eq!(client.unsubscribe("dev/ann/a/b").await, Ok(vec![0x11]));

    // The HTTP API subscribes with the client's rights, whether it is connected or not.
    ann.connect(&cluster, 3, "away")
        .persistent()
        .open()
        .await
        .disconnect()
        .await;
    for client_id in ["a", "away"] {
        let http = cluster.node(1).http();
        for topic in ["dev/ann/api", "dev/bob/api"] {
            let request = json!({"clientid": client_id, "topic": topic, "qos": 1, "offline": client_id == "away"});
            http.post("/api/v1/mqtt/subscribe", &request).await;
        }
        let listed = http
            .get(&format!("/api/v1/subscriptions/{client_id}"))
            .await
            .body;
        assert!(
            listed.contains("dev/ann/api") && !listed.contains("dev/bob/api"),
            "{listed}"
        );
    }

    let http = cluster.node(3).http();
    for publisher in ["clientid=a", "username=ann"] {
        let explain = async |topic| {
            http.json(&format!("/api/v1/routes/explain?topic={topic}&{publisher}"))
                .await
        };
        let (own, foreign) = (explain("dev/ann/x").await, explain("dev/bob/x").await);
        assert_eq!(
            (&own["acl"], &own["acl_role"]),
            (&json!("allowed"), &json!("device")),
            "{own}"
        );
        assert!(
            own["acl_why"]
                .as_str()
                .is_some_and(|why| why.contains("dev/%u/#")),
            "{own}"
        );
        assert_eq!(
            (&foreign["acl"], &foreign["acl_source"]),
            (&json!("denied"), &json!("accounts")),
            "{foreign}"
        );
    }

    change(&cluster, "", json!({"defaults": {"publish": "allow"}})).await;
    assert_eq!(client.publish("other", 1, "x").await, Ok(NO_SUBSCRIBERS));
    assert_eq!(client.publish("closed/x", 1, "x").await, Ok(DENIED));

    // The anonymous group restricts a client that is connected already.
    let anonymous = cluster.connect(3, "anonymous").open().await;
    assert_eq!(suback(&anonymous, "news").await, 1);
    add_role(&cluster, "guest", "lobby/%c").await;
    create(
        &cluster,
        "groups",
        json!({"name": "guests", "roles": ["guest"]}),
    )
    .await;
    change(&cluster, "", json!({"anonymous_group": "guests"})).await;
    assert_eq!(suback(&anonymous, "news").await, DENIED);
    assert_eq!(suback(&anonymous, "lobby/anonymous").await, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_denied_message_reaches_no_subscriber_and_no_member_swallows_it() {
    let cluster = Setup::nodes(3).allow_anonymous().start().await;
    add_role(&cluster, "all", "#").await;
    let blind = json!([{"action": "receive", "topic": "+/secret", "allow": false}]);
    create(&cluster, "roles", json!({"name": "blind", "rules": blind})).await;
    let ann = add_user(&cluster, "ann", &["all"]).await;
    let bob = add_user(&cluster, "bob", &["all", "blind"]).await;
    let publisher = ann.connect(&cluster, 1, "publisher").open().await;

    publisher
        .publish_retained("a/secret", 1, "retained")
        .await
        .expect("PUBACK");
    let mut live = bob.connect(&cluster, 2, "live").open().await;
    live.subscribed("a/#", 1).await;
    publisher
        .publish("a/secret", 1, "live")
        .await
        .expect("PUBACK");
    live.expect_no_more(&publisher, "a/fence").await;
    let explained = cluster
        .node(1)
        .http()
        .json("/api/v1/routes/explain?topic=a/secret")
        .await;
    let row = &explained["subscribers"][0];
    assert_eq!(
        (&row["reason"], &row["acl_role"]),
        (&json!("receive_denied"), &json!("blind")),
        "{row}"
    );

    let mut worker = ann.connect(&cluster, 3, "worker").open().await;
    let mut ordinary = bob.connect(&cluster, 2, "ordinary").open().await;
    let mut persistent = bob
        .connect(&cluster, 1, "persistent")
        .persistent()
        .open()
        .await;
    for member in [&worker, &ordinary] {
        member.subscribed("$share/g/jobs/#", 1).await;
    }
    for number in 0..4 {
        let dying = ann.connect(&cluster, 1, &format!("dying-{number}"));
        dying
            .will(Will::new("jobs/secret", "will"))
            .open()
            .await
            .abort();
        assert_eq!(worker.next_message(SOON).await.payload, "will");
    }
    persistent.subscribed("$share/g/jobs/#", 1).await;
    for number in 0..6 {
        publisher
            .publish("jobs/secret", 1, number.to_string())
            .await
            .expect("PUBACK");
        assert_eq!(worker.next_message(SOON).await.payload, number.to_string());
    }
    for _ in 0..3 {
        publisher
            .publish("jobs/open", 1, "x")
            .await
            .expect("PUBACK");
    }
    for member in [&mut worker, &mut ordinary, &mut persistent] {
        assert_eq!(member.next_message(SOON).await.topic, "jobs/open");
    }

    // The job of an offline member waits for one that may receive it.
    let away = || ann.connect(&cluster, 3, "away").persistent();
    let leaving = away().open().await;
    leaving.subscribed("$share/h/later/#", 1).await;
    leaving.disconnect().await;
    for topic in ["later/open", "later/secret"] {
        publisher.publish(topic, 1, "x").await.expect("PUBACK");
    }
    persistent.subscribed("$share/h/later/#", 1).await;
    assert_eq!(persistent.next_message(SOON).await.topic, "later/open");
    assert_eq!(
        away().open().await.next_message(SOON).await.topic,
        "later/secret"
    );

    // Only an explicit rule opens the control topics, even for a superuser.
    let response = "$CONTROL/dynamic-security/v1/response";
    change(
        &cluster,
        "",
        json!({"defaults": {"publish": "allow", "subscribe": "allow"}}),
    )
    .await;
    let root = add_user(&cluster, "root", &[]).await;
    change(&cluster, "/users/root", json!({"superuser": true})).await;
    let superuser = root.connect(&cluster, 2, "root").open().await;
    for client in [
        &superuser,
        &publisher,
        &cluster.connect(3, "anonymous").open().await,
    ] {
        for filter in [response, "$CONTROL/#", "$share/g/$CONTROL/+/v1"] {
            assert_eq!(
                suback(client, filter).await,
                DENIED,
                "{} {filter}",
                client.id()
            );
        }
    }
    create(
        &cluster,
        "roles",
        json!({"name": "admin", "rules": allowing("$CONTROL/#")}),
    )
    .await;
    change(&cluster, "/users/root", json!({"add_roles": ["admin"]})).await;
    assert_eq!(suback(&superuser, response).await, 1);
    let with_will = root
        .connect(&cluster, 2, "will")
        .will(Will::new(response, "forged"));
    assert_eq!(refusal(with_will).await, Some(DENIED));
}
