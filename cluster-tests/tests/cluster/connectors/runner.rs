//! The runner on one node, with an HTTP server as its target: outages, bad messages, pauses and rewinds.

use std::time::Duration;

use raftmq_cluster_tests::{Client, Cluster, HookReply, HookServer, START, eventually, within};
use serde_json::{Value, json};

use super::{
    CONNECTORS, add_connector, connector_when, dead_letters, http_target, numbers_taken, runner_of,
};
use crate::diagnostics::{printed, prints};
use crate::streams::{add_stream, publish_numbers};

/// How long a test watches a server that must get nothing.
const QUIET: Duration = Duration::from_millis(700);

/// Adds the connector `out` for `t/#` with these further fields, and waits until it runs.
pub(super) async fn connected(cluster: &Cluster, mut fields: Value) -> HookServer {
    let (server, url) = http_target(cluster).await;
    (fields["name"], fields["url"], fields["topics"]) = (json!("out"), json!(url), json!(["t/#"]));
    add_connector(cluster, fields).await;
    runner_of(cluster, 1, "out").await;
    server
}

async fn start(fields: Value) -> (Cluster, HookServer, Client) {
    let cluster = Cluster::start(1).await;
    let server = connected(&cluster, fields).await;
    let publisher = cluster.connect(1, "device").open().await;
    (cluster, server, publisher)
}

pub(super) async fn order(cluster: &Cluster, action: &str, body: Value) {
    let answer = cluster
        .node(1)
        .http()
        .post(&format!("{CONNECTORS}/out/{action}"), &body)
        .await;
    assert_eq!(answer.status, 200, "{answer:?}");
}

pub(super) async fn shows(cluster: &Cluster, field: &str, value: Value) -> Value {
    let what = format!("{field} {value}");
    connector_when(cluster, 1, "out", &what, |row| row[field] == value).await
}

/// Waits for the number `last`, and checks that the numbers from 1 came once and in order.
pub(super) async fn gets_once(server: &HookServer, last: u64) {
    let taken = numbers_taken(server, last).await;
    assert_eq!(taken.numbers(), Vec::from_iter(1..=last));
}

pub(super) async fn publish_all(publisher: &Client, payloads: impl IntoIterator<Item = String>) {
    let mut waiting = Vec::new();
    for payload in payloads {
        waiting.push(
            publisher
                .submit("t/1", 1, false, payload)
                .await
                .expect("a connection"),
        );
    }
    for acknowledged in waiting {
        assert_eq!(within("PUBACK", START, acknowledged.wait()).await, Ok(0));
    }
}

/// Waits for `count` different payloads, and returns their first copies. The search for a bad message can repeat one.
async fn payloads(server: &HookServer, count: usize) -> Vec<String> {
    let distinct = |taken: &[Value]| {
        let mut seen = std::collections::HashSet::new();
        let all = taken
            .iter()
            .map(|it| it["payload"].as_str().expect("a text").to_owned());
        Vec::from_iter(all.filter(|it| seen.insert(it.clone())))
    };
    distinct(
        &server
            .taken_when("all messages", START, |taken| {
                distinct(taken).len() >= count
            })
            .await,
    )
}

#[tokio::test]
async fn an_outage_of_any_kind_loses_nothing() {
    let (cluster, server, publisher) = start(json!({"batch_messages": 50})).await;
    for (status, state, first) in [(503, "retrying", 1), (401, "misconfigured", 201)] {
        server.answer(status);
        publish_numbers(&publisher, "t/1", first..=first + 199).await;
        shows(&cluster, "state", json!(state)).await;
        let row = shows(&cluster, "lag", json!(200)).await;
        assert!(
            row["last_error"].to_string().contains(&status.to_string()),
            "{row}"
        );
        server.answer(200);
        gets_once(&server, first + 199).await;
        shows(&cluster, "lag", json!(0)).await;
    }
    assert!(
        server
            .log()
            .iter()
            .all(|request| request.events().len() <= 50)
    );
    shows(&cluster, "state", json!("running")).await;
    assert_eq!(shows(&cluster, "sent", json!(400)).await["dead_letters"], 0);
    let log = cluster.node(1).log_text();
    assert!(
        log.matches("the connector cannot go on").count() <= 4,
        "{log}"
    );
}

#[tokio::test]
async fn a_target_that_hangs_counts_as_down_and_gets_the_same_batch_again() {
    let (cluster, server, publisher) = start(json!({"timeout_seconds": 2})).await;
    server.be_silent();
    publish_numbers(&publisher, "t/1", 1..=1).await;
    let has_request = async || {
        (server.requests() > 1)
            .then_some(())
            .ok_or("only the test".to_owned())
    };
    eventually("a request", START, has_request).await;
    publish_numbers(&publisher, "t/1", 2..=100).await;
    let row = shows(&cluster, "state", json!("retrying")).await;
    assert!(
        row["last_error"].to_string().contains("did not answer"),
        "{row}"
    );
    server.answer(200);
    let taken = numbers_taken(&server, 100).await;
    assert_eq!(taken.first_copies().numbers(), Vec::from_iter(1..=100));
    let log = server.log();
    assert_eq!(log[1].body, log[2].body);
}

#[tokio::test]
async fn a_bad_message_becomes_one_dead_letter_and_can_be_sent_again() {
    let (mut cluster, server, publisher) =
        start(json!({"settings": {"retry_dead_letters": "false"}})).await;
    server.reject(&["foul-"]);
    order(&cluster, "pause", json!({})).await;
    let is_bad = |number: &u64| [1, 150, 151, 299].contains(number);
    let payload = |number| format!("{}{number}", if is_bad(&number) { "foul-" } else { "" });
    publish_all(&publisher, (1..=300).map(payload)).await;
    order(&cluster, "resume", json!({})).await;
    let good: Vec<_> = (1..=300)
        .filter(|number| !is_bad(number))
        .map(payload)
        .collect();
    assert_eq!(payloads(&server, 296).await, good);
    shows(&cluster, "lag", json!(0)).await;
    cluster.node_mut(1).restart();
    cluster.all_ready().await;
    let letters = dead_letters(&cluster, 1, "out", 4).await;
    let numbers: Vec<_> = letters
        .iter()
        .map(|letter| letter["sequence"].clone())
        .collect();
    assert_eq!(numbers, [1, 150, 151, 299]);
    assert!(
        letters[0]["reason"].to_string().contains("422"),
        "{}",
        letters[0]
    );

    server.reject(&["foul-151"]);
    order(&cluster, "dead-letters/resend", json!({})).await;
    assert_eq!(
        payloads(&server, 299).await[296..],
        ["foul-1", "foul-150", "foul-299"]
    );
    let resent = server
        .taken()
        .into_iter()
        .find(|it| it["payload"] == "foul-150");
    assert_eq!(resent.expect("taken")["sequence"], 150);
    assert_eq!(
        dead_letters(&cluster, 1, "out", 1).await[0]["payload"],
        "foul-151"
    );
}

#[tokio::test]
async fn a_run_of_bad_messages_from_one_device_does_not_block() {
    let (cluster, server, publisher) = start(json!({})).await;
    server.reject(&["foul-"]);
    publish_all(&publisher, (1..=220).map(|number| format!("foul-{number}"))).await;
    publish_numbers(&publisher, "t/1", 1..=1).await;
    assert_eq!(payloads(&server, 1).await, ["1"]);
    shows(&cluster, "dead_letters", json!(220)).await;
}

#[tokio::test]
async fn the_doctor_names_the_command_that_skips_a_refused_message() {
    let cluster = Cluster::start(1).await;
    let server = connected(&cluster, json!({})).await;
    server.reject(&["foul"]);
    publish_all(
        &cluster.connect(1, "device").open().await,
        ["1", "foul"].map(String::from),
    )
    .await;
    let command = "connector rewind out --to 3";
    prints(&cluster, "doctor", &["position holds", command]).await;
    printed(&cluster, command).await;
    shows(&cluster, "lag", json!(0)).await;
    assert_eq!(shows(&cluster, "state", json!("running")).await["sent"], 1);
}

#[tokio::test]
async fn a_few_large_dead_letters_do_not_hold_the_connector() {
    let (cluster, server, publisher) = start(json!({})).await;
    server.reply_by(|request| match request.body.len() > 1 << 20 {
        true => HookReply::Status(413),
        false => HookReply::Status(200),
    });
    // A build without optimisation needs seconds for each of these messages, so each has its own deadline.
    for count in 1..=10 {
        publish_all(&publisher, ["x".repeat(8_300_000), "a probe".to_owned()]).await;
        shows(&cluster, "dead_letters", json!(count)).await;
    }
    let row = shows(&cluster, "lag", json!(0)).await;
    assert_eq!(row["state"], "running");
}

#[tokio::test]
async fn full_dead_letters_hold_the_connector_and_drop_nothing() {
    let (cluster, server, publisher) = start(json!({"max_bytes": 65_536})).await;
    server.reject(&["foul-"]);
    // Each letter also has its reason, so these fit the stream but not the dead letters.
    for first in [1, 101, 201] {
        let bad = (first..first + 100).map(|number| format!("foul-{number:0100}"));
        publish_all(&publisher, bad.chain(["a probe".to_owned()])).await;
    }
    let row = super::error_with(&cluster, 1, "out", "dead letters are full").await;
    assert_eq!(row["state"], "held");
    server.reject(&[]);
    order(&cluster, "dead-letters/resend", json!({})).await;
    let mut taken = payloads(&server, 301).await.split_off(1);
    taken.sort();
    assert_eq!(
        taken,
        Vec::from_iter((1..=300).map(|number| format!("foul-{number:0100}")))
    );
}

#[tokio::test]
async fn a_pause_stops_at_once_and_a_rewind_repeats_with_the_same_ids() {
    let (cluster, server, publisher) = start(json!({})).await;
    publish_numbers(&publisher, "t/1", 1..=10).await;
    shows(&cluster, "sent", json!(10)).await;
    order(&cluster, "pause", json!({})).await;
    publish_numbers(&publisher, "t/1", 11..=20).await;
    tokio::time::sleep(QUIET).await;
    assert_eq!(server.taken().len(), 10);
    assert_eq!(shows(&cluster, "state", json!("paused")).await["lag"], 10);
    order(&cluster, "resume", json!({})).await;
    gets_once(&server, 20).await;

    order(&cluster, "rewind", json!({"to": "16"})).await;
    let taken = server
        .taken_when("the repeats", START, |taken| taken.len() >= 25)
        .await;
    assert_eq!(taken[20..], taken[15..20]);
}

#[tokio::test]
async fn a_full_stream_refuses_publishers_until_the_target_is_back() {
    let (cluster, server, publisher) = start(json!({"max_bytes": 65_536})).await;
    server.answer(503);
    let publish = async |number: u64| publisher.publish("t/1", 1, format!("{number:01000}")).await;
    let mut acknowledged = 0;
    while publish(acknowledged + 1).await == Ok(0) {
        acknowledged += 1;
        assert!(acknowledged < 100, "the stream has no limit");
    }
    assert!(acknowledged > 50, "{acknowledged}");
    server.answer(200);
    shows(&cluster, "lag", json!(0)).await;
    let publisher = cluster.connect(1, "again").open().await;
    publish_all(&publisher, [format!("{:01000}", acknowledged + 1)]).await;
    gets_once(&server, acknowledged + 1).await;
}

#[tokio::test]
async fn a_stream_that_drops_reports_the_number_of_lost_messages() {
    let (cluster, server, publisher) =
        start(json!({"max_bytes": 65_536, "when_full": "drop"})).await;
    order(&cluster, "pause", json!({})).await;
    publish_all(
        &publisher,
        (1..=200).map(|number| format!("{number:01000}")),
    )
    .await;
    order(&cluster, "resume", json!({})).await;
    let taken = numbers_taken(&server, 200).await;
    let lost = 200 - taken.numbers().len();
    super::error_with(&cluster, 1, "out", &format!("dropped {lost} messages")).await;
}

#[tokio::test]
async fn a_named_stream_is_filtered_and_an_expired_message_is_sent() {
    let cluster = Cluster::start(1).await;
    add_stream(&cluster, "all", "#").await;
    let server = connected(&cluster, json!({"stream": "all"})).await;
    let publisher = cluster.connect(1, "device").open().await;
    order(&cluster, "pause", json!({})).await;
    let properties = json!({"message_expiry_interval": 1});
    let brief = json!({"topic": "t/1", "payload": "1", "qos": 1, "properties": properties});
    assert_eq!(
        cluster
            .node(1)
            .http()
            .post("/api/v1/mqtt/publish", &brief)
            .await
            .status,
        200
    );
    publish_numbers(&publisher, "other", 100..=200).await;
    publish_numbers(&publisher, "t/2", 2..=3).await;
    publish_numbers(&publisher, "other", 100..=200).await;
    tokio::time::sleep(Duration::from_millis(1_100)).await;
    order(&cluster, "resume", json!({})).await;
    gets_once(&server, 3).await;
    assert_eq!(server.taken()[0]["properties"], properties);
    assert_eq!(shows(&cluster, "lag", json!(0)).await["sent"], 3);
}
