//! Names of clients in rules, subscriptions and rewriting: with slashes, with wildcards, or missing.

use super::Plugged;
use raftmq_cluster_tests::{Client, Filter, SOON, eventually};

const RULES: &str = r##"rules = [
    ["deny", "all", "pubsub", ["dev/%c/locked/#", "of/%u/locked/#", { eq = "same/%c/#" }]],
    ["allow", "all", "pubsub", ["dev/%c/#", "free/#"]],
    ["deny", "all", "pubsub", ["dev/#"]],
    ["allow", "all"],
]"##;

async fn granted(client: &Client, filter: &str) -> bool {
    match client.subscribe(&[Filter::new(filter, 1)]).await {
        Ok(codes) if codes == [1] => true,
        Ok(codes) if codes == [0x87] => false,
        other => panic!("{filter}: {other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rule_holds_for_clients_whatever_their_names_are() {
    let plugged = Plugged::start(1, "rmqtt-acl", &[("rmqtt-acl", RULES)]).await;
    for (id, filter, expected) in [
        ("meter1", "dev/meter1/locked/#", false),
        ("meter1", "dev/meter1/open/#", true),
        ("meter1", "dev/meter2/open/#", false),
        ("meter1", "same/meter1/#", false),
        ("hall/meter1", "dev/hall/meter1/locked/#", false),
        ("hall/meter1", "dev/hall/meter1/open/#", true),
        ("+", "dev/+/locked/#", false),
        ("+", "dev/+/open/#", false),
        ("+", "dev/meter1/open/#", false),
        ("+", "same/+/#", false),
        ("#", "dev/#", false),
        ("#", "dev/meter1/locked/x", false),
        ("a/../b", "dev/a/../b/open", true),
        ("a/../b", "dev/a/open", false),
        // Without a user name, the rule applies for every possible name.
        ("meter1", "of/site/7/locked/#", false),
        ("meter1", "of/+/locked/x", false),
        ("meter1", "of/site/open/x", true),
    ] {
        let client = plugged.cluster.connect(1, id).open().await;
        assert_eq!(granted(&client, filter).await, expected, "{id} {filter}");
        let is_name = !filter.contains(['+', '#']);
        if is_name {
            let refused = client.publish(filter, 1, "x").await == Ok(0x87);
            assert_eq!(refused, !expected, "{id} publishes to {filter}");
        }
    }
    // /routes/explain says the same.
    let sly = plugged.cluster.connect(1, "+").open().await;
    for (topic, expected) in [
        ("dev%2Fmeter1%2Flocked%2Fx", "denied"),
        ("free%2Fx", "allowed"),
    ] {
        let path = format!("/api/v1/routes/explain?topic={topic}&clientid=%2B&from_node=1");
        let answer = plugged.cluster.node(1).http().json(&path).await;
        assert_eq!(answer["acl"], expected, "{answer}");
    }
    drop(sly);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn names_with_slashes_are_filled_in_everywhere() {
    let rewrite = r#"rules = [{ action = "publish", source_topic_filter = "mine/#", dest_topic = "iot/${clientid}/$1", regex = "^mine/(.+)$" }]"#;
    let subscribe = r#"subscribes = [{ topic_filter = "iot/${clientid}/#", qos = 1 }]"#;
    let files = [
        ("rmqtt-topic-rewrite", rewrite),
        ("rmqtt-auto-subscription", subscribe),
    ];
    let startups = "rmqtt-topic-rewrite,rmqtt-auto-subscription";
    let plugged = Plugged::start(1, startups, &files).await;
    let cluster = &plugged.cluster;
    let mut client = cluster.connect(1, "plant1/dev7").open().await;
    let expected = [("iot/plant1/dev7/#", 1)];
    cluster.routes_become(&[1], &expected, SOON).await;
    assert_eq!(client.publish("mine/x", 1, "x").await, Ok(0));
    assert_eq!(client.next_message(SOON).await.topic, "iot/plant1/dev7/x");
    // A client whose name is a wildcard gets neither subscription.
    let _sly = cluster.connect(1, "+").open().await;
    cluster.routes_become(&[1], &expected, SOON).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_automatic_subscription_opens_no_share_group_on_its_filter() {
    let rules = "rules = [['allow', { share = '%u' }, 'subscribe'], ['allow', 'all', 'publish'], ['deny', 'all', 'subscribe']]";
    let files = [
        ("rmqtt-acl", rules),
        (
            "rmqtt-auto-subscription",
            "subscribes = [{ topic_filter = 'jobs/#' }]",
        ),
    ];
    let plugged = Plugged::start(1, "rmqtt-acl,rmqtt-auto-subscription", &files).await;
    let subscriptions_become = async |count: usize| {
        eventually("the number of subscriptions", SOON, async || {
            let rows = plugged
                .cluster
                .node(1)
                .http()
                .json("/api/v1/subscriptions")
                .await;
            (rows.as_array().map(Vec::len) == Some(count))
                .then_some(())
                .ok_or(rows.to_string())
        })
        .await;
    };
    let connect = plugged.cluster.connect(1, "c").persistent();
    let worker = connect.clone().username("workers").open().await;
    assert!(granted(&worker, "$share/workers/jobs/#").await);
    subscriptions_become(2).await;
    worker.disconnect().await;
    let _reader = connect.username("readers").open().await;
    subscriptions_become(1).await;
}

/// MQTT Explorer subscribes to everything.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_denied_subscription_is_explained_in_the_log() {
    let rules = r##"rules = [
        ["allow", { user = "explorer" }, "subscribe", ["home/#"]],
        ["deny", "all", "pubsub"],
    ]"##;
    let plugged = Plugged::start(1, "rmqtt-acl", &[("rmqtt-acl", rules)]).await;
    let explorer = plugged.cluster.connect(1, "mqtt\nexplorer");
    let explorer = explorer.username("explorer").open().await;
    assert!(granted(&explorer, "home/#").await);
    for _ in 0..50 {
        assert!(!granted(&explorer, "#").await);
    }
    let lines = eventually("lines in the log", SOON, async || {
        let log = plugged.cluster.node(1).log_text();
        let lines = log
            .lines()
            .filter(|line| line.contains("a subscription was denied"));
        let lines: Vec<_> = lines.map(str::to_owned).collect();
        (!lines.is_empty()).then_some(lines).ok_or(log)
    })
    .await;
    assert!(lines.len() <= 10, "{lines:?}");
    for word in [r"mqtt\nexplorer", "rule 2 of rmqtt-acl denies", "\"#\""] {
        assert!(lines[0].contains(word), "{word}: {}", lines[0]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn in_rmqtt_compatibility_mode_access_without_a_matching_rule_is_denied() {
    let rules = "## rmqtt-acl\nrules = [['allow', 'all', 'connect'], ['deny', 'all', 'pubsub', ['locked']]]";
    // An empty value means unset.
    for (compatibility, is_open) in [("", true), ("rmqtt", false)] {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let setup = raftmq_cluster_tests::Setup::nodes(1).plugins(
            folder.path(),
            "rmqtt-acl",
            &[("rmqtt-acl", rules)],
        );
        let setup = setup.set("RAFTMQ_NODE_COMPATIBILITY", compatibility);
        let cluster = setup.start().await;
        let mut client = cluster.connect(1, "dev1").open().await;
        assert_eq!(granted(&client, "a/#").await, is_open, "{compatibility}");
        let http = cluster.node(1).http();
        let path = "/api/v1/routes/explain?topic=secret&clientid=dev1&from_node=1";
        let answer = http.json(path).await;
        let why = answer["acl_why"].as_str().unwrap_or_default();
        assert!(why.contains("no rule matches"), "{answer}");
        assert_eq!(answer["acl"], if is_open { "allowed" } else { "denied" });
        let doctor = http.json("/api/v1/cluster/doctor").await;
        let findings = doctor["findings"].as_array().expect("a list");
        let differs = findings
            .iter()
            .filter(|f| f["code"] == "differs_from_rmqtt");
        assert_eq!(differs.count() > 0, is_open, "{doctor}");
        if !is_open {
            // disconnect_if_pub_rejected has its default.
            let told = client.publish("secret", 1, "x").await;
            assert!(told.is_err(), "{told:?}");
            assert_eq!(client.wait_closed(SOON).await.code, Some(0x87));
        }
    }
}
