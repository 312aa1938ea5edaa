//! An HTTP server that recognises repeats, through outages and wrong guesses.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use raftmq_cluster_tests::{Cluster, HookReply, START, eventually};
use serde_json::json;

use super::runner::{connected, gets_once, order, publish_all, shows};
use super::{dead_letters, error_with};
use crate::diagnostics::printed;
use crate::streams::publish_numbers;

#[tokio::test]
async fn a_server_that_takes_only_repeats_gets_none_and_causes_no_dead_letter() {
    let cluster = Cluster::start(1).await;
    let server = connected(&cluster, json!({})).await;
    let publisher = cluster.connect(1, "device").open().await;
    publish_numbers(&publisher, "t/1", 1..=10).await;
    shows(&cluster, "sent", json!(10)).await;
    let taken_requests = || {
        server
            .log()
            .iter()
            .filter(|request| request.status == 200)
            .count()
    };
    let before = taken_requests();
    for (status, first) in [(503, 11), (500, 61), (422, 111)] {
        server.reply_by(move |request| {
            let has_news = request
                .events()
                .iter()
                .any(|message| message["sequence"].as_u64() > Some(10));
            HookReply::Status(if has_news { status } else { 200 })
        });
        publish_numbers(&publisher, "t/1", first..=first + 49).await;
        error_with(&cluster, 1, "out", &format!("answered {status}")).await;
    }
    assert_eq!(taken_requests(), before);
    server.reply_by(|_| HookReply::Status(200));
    assert_eq!(
        shows(&cluster, "sent", json!(160)).await["dead_letters_total"],
        0
    );
}

#[tokio::test]
async fn a_dead_letter_is_tried_again_with_its_id_unless_a_setting_forbids_it() {
    let cluster = Cluster::start(1).await;
    let server = connected(
        &cluster,
        json!({"settings": {"retry_dead_letters": "false"}}),
    )
    .await;
    let ids = Arc::new(Mutex::new(BTreeSet::new()));
    let seen = ids.clone();
    let refusing = move |words: &'static [&'static str]| {
        let seen = seen.clone();
        move |request: &raftmq_cluster_tests::HookRequest| {
            seen.lock().expect("a lock").extend(
                request
                    .events()
                    .iter()
                    .map(|message| message["id"].to_string()),
            );
            HookReply::Status(if words.iter().any(|word| request.body.contains(word)) {
                422
            } else {
                200
            })
        }
    };
    server.reply_by(refusing(&["foul", "early"]));
    publish_all(
        &cluster.connect(1, "device").open().await,
        ["foul", "early", "1"].map(String::from),
    )
    .await;
    dead_letters(&cluster, 1, "out", 2).await;
    server.reply_by(refusing(&["foul"]));
    let requests = server.requests();
    tokio::time::sleep(std::time::Duration::from_secs(2)).await;
    assert_eq!(server.requests(), requests);

    printed(&cluster, "connector set out --set retry_dead_letters=true").await;
    shows(&cluster, "sent", json!(2)).await;
    assert_eq!(
        dead_letters(&cluster, 1, "out", 1).await[0]["payload"],
        "foul"
    );
    gets_once(&server, 1).await;
    // The other letter has moved to the end, and keeps its retries.
    server.reply_by(refusing(&[]));
    let taken = eventually("the last letter", START, async || {
        Some(server.taken())
            .filter(|taken| taken.len() >= 3)
            .ok_or("two messages".to_owned())
    });
    assert_eq!(taken.await[2]["payload"], "foul");
    assert_eq!(ids.lock().expect("a lock").len(), 3);
}

#[tokio::test]
async fn a_letter_comes_before_the_next_message_of_its_topic_and_never_behind_it() {
    let cluster = Cluster::start(1).await;
    let server = connected(&cluster, json!({})).await;
    let device = cluster.connect(1, "device").open().await;
    let publish = async |messages: &[(&str, &str)]| {
        for (topic, payload) in messages {
            let sent = device.submit(topic, 1, false, payload.to_string()).await;
            assert_eq!(sent.expect("a connection").wait().await, Ok(0));
        }
    };
    server.reject(&["open"]);
    publish(&[("t/a", "open a1"), ("t/b", "open b")]).await;
    // Two bad messages do not show that the target refuses all.
    assert_eq!(
        error_with(&cluster, 1, "out", "the target refuses").await["state"],
        "held"
    );
    publish(&[("t/a", "open a2"), ("t/c", "open c"), ("t/a", "shut a")]).await;
    shows(&cluster, "lag", json!(0)).await;

    // The new run must find out which letters are overtaken.
    order(&cluster, "pause", json!({})).await;
    publish(&[("t/b", "shut b")]).await;
    server.reject(&[]);
    order(&cluster, "resume", json!({})).await;
    shows(&cluster, "sent", json!(4)).await;
    let payloads = || {
        Vec::from_iter(
            server
                .taken()
                .iter()
                .map(|message| message["payload"].clone()),
        )
    };
    assert_eq!(payloads(), ["shut a", "open b", "shut b", "open c"]);
    let waiting = dead_letters(&cluster, 1, "out", 2).await;
    assert_eq!(
        [&waiting[0]["payload"], &waiting[1]["payload"]],
        ["open a1", "open a2"]
    );
}
