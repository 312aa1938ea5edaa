//! The morning after an incident: the cause has a name, also after a restart.

use raftmq_cluster_tests::{Client, Cluster, RawClient, START, Setup, eventually, within};
use serde_json::{Value, json};

use super::{printed, prints};
use crate::accounts::{add_role, add_user, refusal};

async fn publish_many(publisher: &Client, topic: &str, count: usize) {
    let mut waiting = Vec::new();
    for _ in 0..count {
        waiting.push(
            publisher
                .submit(topic, 1, false, "reading")
                .await
                .expect("connected"),
        );
    }
    for sent in waiting {
        assert_eq!(within("PUBACK", START, sent.wait()).await, Ok(0));
    }
}

async fn roll_out(cluster: &mut Cluster) {
    for id in cluster.ids() {
        cluster.node_mut(id).sigterm_and_wait(START).await;
        cluster.node_mut(id).start();
        cluster.all_ready().await;
    }
}

async fn json_when(cluster: &Cluster, path: &str, holds: impl Fn(&Value) -> bool) -> Value {
    eventually(path, START, async || {
        let answer = cluster.node(1).http().try_json(path).await?;
        if holds(&answer) {
            Ok(answer)
        } else {
            Err(answer.to_string())
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flood_and_its_victim_have_names_across_reconnects_and_a_roll_out() {
    let mut cluster = Cluster::start(3).await;
    add_role(&cluster, "meter", "readings/#").await;
    add_role(&cluster, "back-end", "readings/#").await;
    let meters = add_user(&cluster, "meters", &["meter"]).await;
    let office = add_user(&cluster, "office", &["back-end"]).await;
    let billing = office
        .connect(&cluster, 1, "billing")
        .persistent()
        .open()
        .await;
    billing.subscribed("readings/#", 1).await;
    billing.disconnect().await;
    for (node, client_id, count) in [(2, "wild", 5_000), (1, "calm", 20), (3, "wild", 5_500)] {
        let meter = meters.connect(&cluster, node, client_id).open().await;
        publish_many(&meter, "readings/a", count).await;
        meter.disconnect().await;
    }
    let is_complete = |traffic: &Value| {
        traffic["days"]["messages"] == 10_520 && traffic["backlogs"][0]["messages"] == 10_520
    };
    json_when(&cluster, "/api/v1/traffic", is_complete).await;
    let http = cluster.node(3).http();
    let named = [
        r#"raftmq_publisher_messages_per_second{node="3",clientid="wild"}"#,
        r#"raftmq_role_messages_per_second{node="3",role="meter"}"#,
        r#"raftmq_backlog_messages{node="3",clientid="billing"} 10520"#,
        r#"raftmq_role_backlog_messages{node="3",role="back-end"} 10520"#,
    ];
    eventually("the series with names", START, async || {
        let text = http.get("/api/v1/metrics/prometheus").await.body;
        assert!(!text.contains("calm") && !text.contains("meters"));
        named
            .iter()
            .all(|series| text.contains(series))
            .then_some(())
            .ok_or(text)
    })
    .await;
    let open = http.as_other_machine().get("/metrics").await.body;
    assert!(open.contains("raftmq_up") && !open.contains("wild") && !open.contains("billing"));

    roll_out(&mut cluster).await;
    let traffic = json_when(&cluster, "/api/v1/traffic", is_complete).await;
    let first = &traffic["days"]["publishers"][0];
    assert_eq!(
        (&first["clientid"], &first["messages"]),
        (&json!("wild"), &json!(10_500))
    );
    prints(
        &cluster,
        "traffic",
        &["wild meters 10500 99 %", "meter 10520", "billing 10520"],
    )
    .await;
    let advice = [
        "The messages come from \"wild\"",
        "role set meter --messages-per-second",
    ];
    prints(&cluster, "doctor", &advice).await;
    let metrics = cluster.node(2).http().get("/metrics").await.body;
    assert!(metrics.contains(r#"raftmq_process_start_planned{node="2"} 1"#));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_stream_names_its_publisher_and_a_failure_is_no_planned_stop() {
    let mut cluster = Cluster::start(1).await;
    printed(
        &cluster,
        "stream add s --topic t/# --max-bytes 64KiB --when-full refuse",
    )
    .await;
    let reader = cluster.connect(1, "reader").persistent().open().await;
    reader.subscribed("$stream/s", 1).await;
    reader.disconnect().await;
    let wild = cluster.connect(1, "wild").open().await;
    while wild.publish("t/1", 1, vec![0; 3_000]).await == Ok(0) {}
    cluster.node_mut(1).kill9();
    cluster.node_mut(1).start();
    cluster.all_ready().await;
    prints(
        &cluster,
        "doctor",
        &["come from \"wild\" (100 %)", "ban clientid wild"],
    )
    .await;
    let metrics = cluster.node(1).http().get("/metrics").await.body;
    assert!(metrics.contains(r#"raftmq_process_start_planned{node="1"} 0"#));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_that_http_has_filled_brings_no_advice_to_ban() {
    let cluster = Cluster::start(1).await;
    printed(
        &cluster,
        "stream add s --topic t/# --max-bytes 64KiB --when-full refuse",
    )
    .await;
    let reader = cluster.connect(1, "reader").persistent().open().await;
    reader.subscribed("$stream/s", 1).await;
    reader.disconnect().await;
    let http = cluster.node(1).http();
    let message = json!({"topic": "t/1", "payload": "x".repeat(3_000), "qos": 1});
    while http.post("/api/v1/mqtt/publish", &message).await.status == 200 {}
    prints(&cluster, "doctor", &["callers of the HTTP API"]).await;
    let report = http.get("/api/v1/cluster/doctor").await.body;
    assert!(!report.contains("ban clientid"), "{report}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_way_to_miss_a_command_has_a_row_that_survives_a_restart() {
    let mut cluster = Cluster::start(1).await;
    let device = cluster.connect(1, "x").persistent().open().await;
    device.subscribed("cmd/#", 1).await;
    device.disconnect().await;
    prints(&cluster, "clients x", &["offline"]).await;
    let control = cluster.connect(1, "control").open().await;
    for topic in ["cmd/first", "cmd/hasty"] {
        control.publish(topic, 0, "x").await.expect("connected");
    }
    let brief = json!({"topic": "cmd/brief", "payload": "x", "qos": 1, "properties": {"message_expiry_interval": 1}});
    let answer = cluster
        .node(1)
        .http()
        .post("/api/v1/mqtt/publish", &brief)
        .await;
    assert_eq!(answer.status, 200, "{answer:?}");
    prints(&cluster, "clients x --history", &["1 expired"]).await;
    publish_many(&control, "cmd/forgotten", 3).await;
    cluster.connect(1, "x").open().await.disconnect().await;
    prints(&cluster, "clients x --history", &["3 session_ended"]).await;

    roll_out(&mut cluster).await;
    let history = cluster
        .node(1)
        .http()
        .json("/api/v1/clients/x/history")
        .await;
    let events = history["events"].as_array().expect("events");
    let losses = events
        .iter()
        .filter(|event| event["event"] == "messages_lost");
    let losses = losses.map(|event| json!([event["loss"], event["count"], event["topics"][0]]));
    let expected = json!([
        ["offline", 2, "cmd/hasty"],
        ["expired", 1, "cmd/brief"],
        ["session_ended", 3, "cmd/forgotten"]
    ]);
    assert_eq!(Value::from_iter(losses), expected);
    assert_eq!(events[0]["event"], "connected");
    assert!(history["complete_since_ms"].as_u64() <= events[0]["first_at_ms"].as_u64());
}

/// All bytes in the files of the client history.
fn stored_text(cluster: &Cluster) -> String {
    let files = std::fs::read_dir(cluster.node(1).data_dir().join("history-of-clients"));
    let files = files.into_iter().flatten().flatten();
    let bytes =
        Vec::from_iter(files.flat_map(|file| std::fs::read(file.path()).unwrap_or_default()));
    String::from_utf8_lossy(&bytes).into_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leaked_password_takes_three_commands_and_no_secret_reaches_the_disk() {
    const TOKEN: &str = "eyJhbGciOiJIUzI1NiIsInR5cCI6IkpXVCJ9.eyJzdWIiOiJhIn0.c2lnbmF0dXJl";
    let mut cluster = Cluster::start(1).await;
    add_role(&cluster, "reader", "#").await;
    let user = add_user(&cluster, "billing", &["reader"]).await;
    user.connect(&cluster, 1, "passer-by")
        .open()
        .await
        .disconnect()
        .await;
    user.connect(&cluster, 1, TOKEN)
        .open()
        .await
        .disconnect()
        .await;
    let stranger = user.connect(&cluster, 1, "x4").persistent().open().await;
    stranger.subscribed("#", 1).await;
    stranger.disconnect().await;
    let own = user.connect(&cluster, 1, "own").open().await;
    publish_many(&own, "t", 7).await;
    refusal(user.connect(&cluster, 1, "guess").password("wrong-secret")).await;
    refusal(
        cluster
            .connect(1, "swapped")
            .username("typed-secret")
            .password("billing"),
    )
    .await;
    prints(&cluster, "clients swapped --history", &["typed-secret"]).await;

    roll_out(&mut cluster).await;
    let stored = stored_text(&cluster);
    assert!(stored.contains("swapped") && stored.contains("billing"));
    for secret in ["typed-secret", "wrong-secret", "c2lnbmF0dXJl", "reading"] {
        assert!(!stored.contains(secret), "{secret}");
    }
    prints(
        &cluster,
        "user logins billing",
        &["127.", " 4 1 ", "x4", "passer-by"],
    )
    .await;
    let changed = printed(&cluster, "user passwd billing").await;
    assert!(
        changed.contains("x4 offline 127.") && changed.ends_with(" 7"),
        "{changed}"
    );
    prints(&cluster, "kick x4", &["ended"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_end_with_their_lifetime_and_the_history_works_without_its_files() {
    let setup = Setup::nodes(1).set("RAFTMQ_NODE_CLIENT_HISTORY", "3s");
    let mut cluster = setup.start().await;
    let _brief = cluster.connect(1, "brief").open().await;
    for is_stored in [true, false] {
        eventually("a change of the files", START, async || {
            let stored = stored_text(&cluster);
            (stored.contains("brief") == is_stored)
                .then_some(())
                .ok_or(stored)
        })
        .await;
    }
    let folder = cluster.node(1).data_dir().join("history-of-clients");
    cluster.node_mut(1).set("RAFTMQ_NODE_CLIENT_HISTORY", "0s");
    roll_out(&mut cluster).await;
    let _unwritten = cluster.connect(1, "unwritten").username("ann").open().await;
    prints(&cluster, "clients unwritten --history", &["connected"]).await;
    prints(&cluster, "user logins ann", &["unwritten"]).await;
    assert!(!folder.exists());

    cluster.node_mut(1).unset("RAFTMQ_NODE_CLIENT_HISTORY");
    std::fs::write(&folder, "no folder").expect("a file");
    roll_out(&mut cluster).await;
    let (_client, _) = RawClient::connect(cluster.node(1).mqtt(), 4, "failing", true).await;
    prints(&cluster, "clients failing --history", &["connected"]).await;
    assert!(
        cluster
            .node(1)
            .log_text()
            .contains("cannot write the history of clients")
    );
}
