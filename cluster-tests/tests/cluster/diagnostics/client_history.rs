//! The history of clients, and its readers: `ctl clients`, the doctor and `explain`.

use raftmq_cluster_tests::{Cluster, Filter, RawClient, SOON, START, Setup, eventually, packet};
use serde_json::Value;

use super::{printed, prints};
use crate::accounts::{add_role, add_user, refusal};

/// The doctor's finding with this code, or null.
async fn finding(cluster: &Cluster, code: &str) -> Value {
    let answer = cluster.node(1).http().json("/api/v1/cluster/doctor").await;
    let findings = answer
        .as_array()
        .or(answer["findings"].as_array())
        .expect("findings");
    findings
        .iter()
        .find(|finding| finding["code"] == code)
        .cloned()
        .unwrap_or_default()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_history_outlives_the_session_and_is_merged_from_the_nodes_that_answer() {
    let mut cluster = Setup::nodes(3).allow_anonymous().start().await;
    add_role(&cluster, "device", "a/+/t").await;
    let user = add_user(&cluster, "ann", &["device"]).await;
    for _ in 0..3 {
        refusal(user.connect(&cluster, 1, "meter").password("s3cret")).await;
    }
    let first = user.connect(&cluster, 2, "meter").open().await;
    assert_eq!(
        first.subscribe(&[Filter::new("a/#", 0)]).await,
        Ok(vec![0x87])
    );
    first.subscribed("a/+/t", 0).await;
    let second = user.connect(&cluster, 3, "meter").open().await;
    assert_eq!(second.publish("b", 1, "x").await, Ok(0x87));
    second.disconnect().await;
    let events = [
        "History, complete since 2",
        "node 1 refused 3 times since",
        "node 2 connected: new session",
        "node 2 subscription refused: the access rules do not allow all topics of the filter (a/#, ann, 127.",
        "node 2 taken over",
        "node 2 session ended: another connection took the identifier, with a clean start (a/+/t)",
        "node 3 publish denied",
        "node 3 disconnected: disconnected by the client",
    ];
    prints(&cluster, "clients meter --history", &events).await;
    let piped = printed(&cluster, "clients meter").await;
    assert!(!piped.contains("new session"), "{piped}");
    let json = printed(&cluster, "clients meter --history --json").await;
    assert!(
        json.contains("taken_over") && !json.contains("s3cret"),
        "{json}"
    );

    let _stranded = cluster.connect(3, "stranded").open().await;
    cluster.node_mut(3).kill9();
    prints(
        &cluster,
        "clients stranded --history",
        &["but without node 3", "disconnected: on node 3:"],
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refused_fleet_is_a_warning_until_it_connects_and_a_guesser_is_not() {
    let cluster = Cluster::start(3).await;
    add_role(&cluster, "device", "a/#").await;
    let admin = add_user(&cluster, "admin", &["device"]).await;
    let fleet = add_user(&cluster, "fleet", &["device"]).await;
    for number in 0..5 {
        admin
            .connect(&cluster, 1, &format!("guess-{number}"))
            .open()
            .await
            .disconnect()
            .await;
    }
    // The guesser knows a user and five identifiers, and goes through its list twice.
    for number in 0..40 {
        let guess = admin.connect(&cluster, 1, &format!("guess-{}", number % 37));
        refusal(guess.password(&format!("word-{}", number % 20))).await;
    }
    assert_eq!(
        finding(&cluster, "strangers_refused").await["severity"],
        "notice"
    );
    assert_eq!(finding(&cluster, "clients_refused").await, Value::Null);

    let device = |node, number: u32| fleet.connect(&cluster, node, &format!("meter-{number}"));
    for node in 1..=3 {
        for number in 0..8 {
            refusal(device(node, number).password("old")).await;
        }
    }
    let texts = [
        "Known clients cannot connect: \"meter-0\"",
        "and 3 more. 24 times",
        "as the user \"fleet\"",
    ];
    prints(&cluster, "doctor", &texts).await;
    eventually("the alert's series", 2 * START, async || {
        let metrics = cluster.node(2).http().get("/metrics").await.body;
        let series = "raftmq_doctor_client_findings{node=\"2\",code=\"clients_refused\"} 1";
        metrics.contains(series).then_some(()).ok_or(metrics)
    })
    .await;
    let mut connected = Vec::new();
    for number in 0..8 {
        connected.push(device(1, number).open().await);
    }
    eventually("the end of the finding", SOON, async || {
        let found = finding(&cluster, "clients_refused").await;
        found.is_null().then_some(()).ok_or(found.to_string())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forced_disconnects_are_a_finding_and_a_device_that_sleeps_is_not() {
    let cluster = Cluster::start(3).await;
    let mut forgotten = Vec::new();
    for number in 0..12 {
        let address = cluster.node(number % 3 + 1).mqtt();
        forgotten.push(RawClient::connect(address, 4, "sleeper", true).await);
        let (mut client, _) = RawClient::connect(address, 4, "phone", true).await;
        client
            .send(&packet::publish(4, "d/+4912/t", 0, 0, b"x"))
            .await;
        client.frames_until_closed(SOON).await;
    }
    prints(
        &cluster,
        "doctor",
        &["keeps disconnecting clients: \"phone\". 12 times"],
    )
    .await;
    prints(
        &cluster,
        "clients sleeper --history",
        &["node 2 taken over 4 times"],
    )
    .await;
    assert_eq!(finding(&cluster, "takeover_storm").await, Value::Null);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn explain_names_subscriptions_that_ended_or_were_refused() {
    let cluster = Setup::nodes(3).allow_anonymous().start().await;
    add_role(&cluster, "device", "a/+/t").await;
    let user = add_user(&cluster, "ann", &["device"]).await;
    let greedy = user.connect(&cluster, 2, "greedy").open().await;
    assert_eq!(
        greedy.subscribe(&[Filter::new("$share/g/a/#", 0)]).await,
        Ok(vec![0x87])
    );
    for (id, seconds, filter) in [
        ("clean", 0, "a/#"),
        ("late", 1, "a/+/t"),
        ("back", 0, "#"),
        ("other", 0, "b"),
    ] {
        let client = cluster.connect(3, id).expiry_seconds(seconds).open().await;
        client.subscribed(filter, 1).await;
        client.disconnect().await;
    }
    let back = cluster.connect(1, "back").open().await;
    back.subscribed("a/1/t", 0).await;
    let texts = [
        "greedy subscription refused",
        "clean session ended: the session ended with its connection (a/#)",
        "late session ended: the session expired (a/+/t)",
    ];
    prints(&cluster, "explain a/1/t", &texts).await;
    let all = printed(&cluster, "explain a/1/t").await;
    assert!(
        !all.contains("back session") && !all.contains("other session"),
        "{all}"
    );
    assert_eq!(back.unsubscribe("a/1/t").await, Ok(vec![0]));
    prints(&cluster, "explain a/1/t", &["back unsubscribed"]).await;
    prints(
        &cluster,
        "doctor",
        &[
            "Subscriptions are refused: \"greedy\"",
            "for \"$share/g/a/#\"",
        ],
    )
    .await;
    assert_eq!(
        finding(&cluster, "subscriptions_refused").await["severity"],
        "warning"
    );
}
