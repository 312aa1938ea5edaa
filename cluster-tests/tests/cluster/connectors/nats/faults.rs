//! Mirrors, other domains and accounts, forbidden subjects, and a lost consumer.

use async_nats::ConnectOptions;
use raftmq_cluster_tests::{Cluster, Nats, NumberedStream, START};
use serde_json::{Value, json};

use super::{PORT, inbound, order, outbound, store_numbers, stream, with_stream};
use crate::connectors::{add_connector, connector_when, dead_letters, error_with, runner_of};
use crate::streams::publish_numbers;

#[tokio::test]
async fn a_filtered_mirror_gets_all_its_messages() {
    let Some((cluster, nats)) = with_stream(1).await else {
        return;
    };
    nats.add_stream(json!({"name": "M", "mirror": {"name": "S", "filter_subject": "mqtt.t.0"}}))
        .await;
    add_connector(&cluster, outbound(&nats.url(), json!({}))).await;
    order(&cluster, "out/pause").await;
    let publisher = cluster.connect(1, "p").open().await;
    for number in 0..40 {
        publish_numbers(&publisher, &format!("t/{}", number % 2), number..=number).await;
    }
    order(&cluster, "out/resume").await;
    nats.ask_until("STREAM.INFO.M", &Value::Null, |info| {
        info["state"]["messages"] == 20
    })
    .await;
}

#[tokio::test]
async fn a_stream_of_another_domain_works_in_both_directions() {
    let cluster = Cluster::start(1).await;
    let at = |offset| cluster.address().port(PORT + offset);
    let of_hub = format!(
        "jetstream {{ domain: hub }}\nleafnodes {{ listen: \"{}\" }}",
        at(2)
    );
    let Some(hub) = Nats::start_with(at(0), &of_hub, ConnectOptions::new()).await else {
        return;
    };
    hub.add_stream(stream(json!({}))).await;
    let of_leaf = format!(
        "jetstream {{ domain: leaf }}\nleafnodes {{ remotes: [{{ url: \"nats://{}\" }}] }}",
        at(2)
    );
    let leaf = Nats::start_with(at(1), &of_leaf, ConnectOptions::new())
        .await
        .expect("installed");
    let through = leaf.client().await;
    raftmq_cluster_tests::eventually("the link to the hub", START, async || {
        let answer = through.request("mqtt.first", "".into()).await;
        answer.map(drop).map_err(|error| error.to_string())
    })
    .await;
    add_connector(&cluster, outbound(&leaf.url(), json!({}))).await;
    add_connector(
        &cluster,
        inbound(&leaf.url(), json!({"domain": "hub", "subject": "mqtt.t.>"})),
    )
    .await;
    runner_of(&cluster, 1, "in").await;
    let mut client = cluster.connect(1, "c").open().await;
    client.subscribed("nats/#", 1).await;
    publish_numbers(&client, "t/1", 0..=9).await;
    NumberedStream::receive(&mut client, 9, START)
        .await
        .assert_exactly(10);
    assert_eq!(
        hub.stored("S", 11).await.len(),
        11,
        "the test has stored nothing"
    );
}

#[tokio::test]
async fn an_imported_subject_works_and_a_forbidden_one_makes_a_dead_letter() {
    let cluster = Cluster::start(1).await;
    let configuration = r#"jetstream: true
        accounts {
          STORE { jetstream: enabled, users: [{ user: owner, password: a }], exports: [{ service: "mqtt.>" }] }
          PLANT {
            jetstream: enabled
            users: [{ user: plant, password: b, permissions: { publish: { deny: "mqtt.t.secret" } } }]
            imports: [{ service: { account: STORE, subject: "mqtt.>" } }]
          }
        }"#;
    let (address, owner) = (
        cluster.address().port(PORT),
        ConnectOptions::new().user_and_password("owner".into(), "a".into()),
    );
    let Some(nats) = Nats::start_with(address, configuration, owner).await else {
        return;
    };
    nats.add_stream(stream(json!({}))).await;
    add_connector(
        &cluster,
        outbound(&format!("nats://plant:b@{address}"), json!({})),
    )
    .await;
    let publisher = cluster.connect(1, "p").open().await;
    for (number, topic) in (0..).zip(["t/1", "t/secret", "t/1"]) {
        publish_numbers(&publisher, topic, number..=number).await;
    }
    assert_eq!(
        dead_letters(&cluster, 1, "out", 1).await[0]["topic"],
        "t/secret"
    );
    assert_eq!(nats.stored("S", 2).await.len(), 2);
}

#[tokio::test]
async fn a_lost_consumer_goes_on_at_its_place_also_on_another_node() {
    let Some((mut cluster, nats)) = with_stream(3).await else {
        return;
    };
    store_numbers(&nats, 1_000..1_005).await;
    add_connector(&cluster, inbound(&nats.url(), json!({"subject": "mqtt.>"}))).await;
    let runner = runner_of(&cluster, 1, "in").await;
    let other = cluster.others(runner)[0];
    let mut client = cluster.connect(other, "s").persistent().open().await;
    client.subscribed("nats/#", 1).await;
    store_numbers(&nats, 0..10).await;
    connector_when(&cluster, other, "in", "all taken", |row| row["sent"] == 10).await;
    order(&cluster, "in/pause").await;
    cluster.node_mut(runner).restart();
    cluster.all_ready().await;
    nats.ask("CONSUMER.DELETE.S.raftmq-in", &Value::Null).await;
    store_numbers(&nats, 10..30).await;
    order(&cluster, "in/resume").await;
    let numbers = NumberedStream::receive(&mut client, 29, START).await;
    numbers.first_copies().assert_exactly(30);
    error_with(&cluster, other, "in", "had lost the consumer").await;
}

/// A cluster of servers drops requests during an election, as a frozen server does.
#[tokio::test]
async fn a_lost_request_has_a_shorter_time_limit_than_the_connector() {
    let Some((cluster, nats)) = with_stream(1).await else {
        return;
    };
    add_connector(&cluster, inbound(&nats.url(), json!({"subject": "mqtt.>"}))).await;
    runner_of(&cluster, 1, "in").await;
    nats.freeze();
    let has_failed = |row: &Value| row["last_error"].is_string();
    let row = connector_when(&cluster, 1, "in", "an error", has_failed).await;
    let error = row["last_error"].to_string();
    assert!(
        error.contains("elapsed") || error.contains("timed out"),
        "{error}"
    );
}
