//! Subscriptions with a limited number of sessions: `$exclusive/<filter>`, `$limit/<sessions>/<filter>`.

use raftmq_cluster_tests::{Client, Cluster, Filter, SOON, Setup, eventually};
use serde_json::json;

const QUOTA_EXCEEDED: u8 = 0x97;
const TOPIC_FILTER_INVALID: u8 = 0x8F;
const FAILURE: u8 = 0x80;

async fn asks_for(client: &Client, filter: &str) -> u8 {
    let codes = client.subscribe(&[Filter::new(filter, 1)]).await;
    codes.expect("SUBACK")[0]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_client_in_the_cluster_holds_an_exclusive_subscription_until_it_gives_it_up() {
    let cluster = Cluster::start(3).await;
    let mut first = cluster.connect(1, "first").open().await;
    let mut second = cluster.connect(2, "second").open().await;
    let publisher = cluster.connect(3, "publisher").open().await;

    assert_eq!(asks_for(&first, "$exclusive/door/+").await, 1);
    assert_eq!(asks_for(&second, "$exclusive/door/+").await, QUOTA_EXCEEDED);
    assert_eq!(
        asks_for(&first, "$exclusive/door/+").await,
        1,
        "its own place"
    );
    publisher.publish("door/1", 1, "open").await.unwrap();
    assert_eq!(first.next_message(SOON).await.topic, "door/1");

    let shown = cluster.node(3).http().json("/api/v1/subscriptions").await;
    let [shown] = shown.as_array().expect("rows").as_slice() else {
        panic!("one subscription: {shown}");
    };
    assert_eq!(
        (&shown["clientid"], &shown["topic"], &shown["opts"]["limit"]),
        (&json!("first"), &json!("door/+"), &json!(1))
    );

    first.unsubscribe("$exclusive/door/+").await.unwrap();
    assert_eq!(asks_for(&second, "$exclusive/door/+").await, 1);
    publisher.publish("door/2", 1, "open").await.unwrap();
    assert_eq!(second.next_message(SOON).await.topic, "door/2");
    // The publisher's messages keep their order, so "door/2" would come before this one.
    first.subscribed("marker", 1).await;
    publisher.publish("marker", 1, "x").await.unwrap();
    assert_eq!(first.next_message(SOON).await.topic, "marker");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn as_many_clients_as_the_limit_says_win_a_race_on_three_nodes() {
    let cluster = Cluster::start(3).await;
    let mut clients = Vec::new();
    for index in 0..12 {
        let name = format!("racer-{index}");
        clients.push(cluster.connect(index % 3 + 1, &name).open().await);
    }
    let ask = |client: Client| async move {
        let code = asks_for(&client, "$limit/5/race").await;
        (client, code)
    };
    let racing: Vec<_> = clients.into_iter().map(|c| tokio::spawn(ask(c))).collect();
    let (mut winners, mut losers) = (Vec::new(), Vec::new());
    for race in racing {
        let (client, code) = race.await.expect("no panic");
        match code {
            1 => winners.push(client),
            QUOTA_EXCEEDED => losers.push(client),
            other => panic!("SUBACK {other:#x}"),
        }
    }
    assert_eq!((winners.len(), losers.len()), (5, 7));

    winners.pop().expect("one of five").disconnect().await;
    // DISCONNECT has no response, so poll until the subscription is available again.
    eventually("its place is free", SOON, async || {
        match asks_for(&losers[0], "$limit/5/race").await {
            1 => Ok(()),
            code => Err(format!("{code:#x}")),
        }
    })
    .await;
    assert_eq!(asks_for(&losers[1], "$limit/5/race").await, QUOTA_EXCEEDED);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_invalid_or_disabled_limit_is_refused_as_the_version_allows() {
    let cluster = Cluster::start(1).await;
    let new = cluster.connect(1, "new").open().await;
    let old = cluster.connect(1, "old").v4().open().await;
    for filter in [
        "$limit/0/a",
        "$limit/x/a",
        "$exclusive/",
        "$limit/2/$share/g/a",
    ] {
        assert_eq!(
            asks_for(&new, filter).await,
            TOPIC_FILTER_INVALID,
            "{filter}"
        );
        assert_eq!(asks_for(&old, filter).await, FAILURE, "{filter}");
    }

    let cluster = Setup::nodes(1)
        .set("RAFTMQ_MQTT_LIMITED_SUBSCRIPTIONS", "false")
        .start()
        .await;
    let client = cluster.connect(1, "client").open().await;
    assert_eq!(
        asks_for(&client, "$exclusive/a").await,
        TOPIC_FILTER_INVALID
    );
    assert_eq!(asks_for(&client, "a").await, 1);
}
