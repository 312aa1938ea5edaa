//! Each loss of messages is in the log, the counters, `/tail` and the doctor's findings, once in the cluster. Gauges
//! and findings warn before it.

use std::assert_matches;

use futures::future::join_all;
use raftmq_cluster_tests::{Cluster, RawClient, START, Setup, Tail, eventually, kind, packet};
use serde_json::Value;

/// The only line in the logs of all nodes that holds all these texts.
async fn only_line(cluster: &Cluster, texts: &[&str]) -> String {
    let found = eventually("the line", START, async || {
        let logs = cluster
            .ids()
            .into_iter()
            .map(|node| cluster.node(node).log_text());
        let logs = logs.collect::<Vec<_>>().join("\n");
        let found = logs
            .lines()
            .filter(|line| texts.iter().all(|text| line.contains(text)));
        let found: Vec<_> = found.map(str::to_owned).collect();
        if found.is_empty() {
            Err(logs)
        } else {
            Ok(found)
        }
    });
    let mut found = found.await;
    assert_eq!(found.len(), 1, "{found:#?}");
    found.remove(0)
}

/// The finding with this code, about this client.
async fn finding(cluster: &Cluster, code: &str, client_id: Option<&str>) -> Value {
    eventually(code, START, async || {
        let answer = cluster
            .node(1)
            .http()
            .try_json("/api/v1/cluster/doctor")
            .await?;
        let mut findings = answer["findings"].as_array().into_iter().flatten();
        let found = findings
            .find(|it| it["code"] == code && it["evidence"]["client_id"].as_str() == client_id);
        found.cloned().ok_or(answer.to_string())
    })
    .await
}

async fn exports(cluster: &Cluster, line: &str) {
    eventually(line, START, async || {
        let text = cluster
            .node(1)
            .http()
            .try_get("/api/v1/metrics/prometheus/1")
            .await?
            .body;
        text.lines().any(|it| it == line).then_some(()).ok_or(text)
    })
    .await;
}

async fn leave_subscribed(cluster: &Cluster, node: u64, client_id: &str) {
    let client = cluster.connect(node, client_id).persistent().open().await;
    client.subscribed("jobs", 1).await;
    client.disconnect().await;
}

/// An ordinary session that acknowledges nothing.
async fn subscriber(cluster: &Cluster, client_id: &str, filter: &str) -> RawClient {
    let client = RawClient::open(cluster.node(1).mqtt()).await;
    let mut client = client.connected(5, client_id).await;
    client.send(&packet::subscribe(5, 1, filter, 1)).await;
    assert_eq!(
        client.next_frame(START).await.expect("a SUBACK").kind(),
        kind::SUBACK
    );
    client
}

/// Resumes a session, takes one message without acknowledging it, and leaves the session a second to live.
async fn let_expire(cluster: &Cluster, node: u64, client_id: &str) {
    let mut body = packet::string("MQTT");
    // A Session Expiry Interval and a Receive Maximum of 1.
    body.extend([5, 0, 0, 30, 8, 0x11, 0, 0, 0, 1, 0x21, 0, 1]);
    body.extend(packet::string(client_id));
    let mut client = RawClient::open(cluster.node(node).mqtt()).await;
    client.send(&packet::framed(0x10, &body)).await;
    for expected in [kind::CONNACK, kind::PUBLISH] {
        assert_eq!(
            client.next_frame(START).await.expect("a packet").kind(),
            expected
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_expiry_with_messages_is_one_warning_and_a_chosen_end_is_none() {
    let cluster = Cluster::start(3).await;
    let mut tail = Tail::listening(cluster.node(1).http_address(), "?clientid=worker", 3).await;
    for (node, client_id) in [(1, "kicked"), (2, "worker"), (3, "restarted")] {
        leave_subscribed(&cluster, node, client_id).await;
    }
    let publisher = cluster.connect(1, "publisher").open().await;
    for _ in 0..6 {
        assert_eq!(publisher.publish("jobs", 1, "x").await, Ok(0));
    }
    let_expire(&cluster, 2, "worker").await;
    let _restarted = cluster.connect(1, "restarted").open().await;
    let answer = cluster
        .node(2)
        .http()
        .delete("/api/v1/clients/kicked")
        .await;
    assert_eq!(answer.status, 200, "{}", answer.body);

    let event = tail
        .until("the loss", START, |event| event["event"] == "dropped")
        .await;
    assert_eq!(event["reason"], "session_expired", "{event}");
    assert_eq!(event["count"], 5, "{event}");
    let found = finding(&cluster, "messages_lost", Some("worker")).await;
    assert_eq!(found["severity"], "warning", "{found}");
    assert_eq!(found["evidence"]["reason"], "session_expired", "{found}");
    let found = finding(&cluster, "messages_discarded", None).await;
    assert_eq!(found["severity"], "notice", "{found}");
    for (client_id, reason, messages, level) in [
        ("worker", "session_expired", 5, " WARN "),
        ("kicked", "session_ended", 6, " INFO "),
        ("restarted", "session_ended", 6, " INFO "),
    ] {
        let named = format!("client_id={client_id:?} messages={messages} ");
        let line = only_line(&cluster, &[&named, reason]).await;
        assert!(line.contains(level), "{line}");
    }
    let sum = cluster.node(3).http().json("/api/v1/metrics/sum").await;
    assert_eq!(sum["messages.dropped.session_expired"], 5, "{sum}");
    assert_eq!(sum["messages.dropped.session_ended"], 12, "{sum}");
    assert_eq!(sum["messages.dropped"], 17, "{sum}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_backlog_is_named_before_its_loss_and_the_unread_messages_of_an_expired_reader_count()
 {
    let setup = Setup::nodes(1).set("RAFTMQ_MQTT_MAX_QUEUED_BYTES", "4MiB");
    let cluster = setup.queues_in_memory().start().await;
    let http = cluster.node(1).http();
    let stream = serde_json::json!({"name": "t", "topics": ["images"]});
    let answer = http.post("/api/v1/streams", &stream).await;
    assert!(answer.status < 300, "{}", answer.body);
    leave_subscribed(&cluster, 1, "worker").await;
    let reader = cluster.connect(1, "reader").persistent().open().await;
    reader.subscribed("$stream/t", 1).await;
    reader.disconnect().await;
    let publisher = cluster.connect(1, "publisher").open().await;
    // The reader's queue takes only a few of the images.
    for (topic, count, bytes) in [("jobs", 100, 3_000), ("images", 6, 600_000)] {
        for _ in 0..count {
            assert_eq!(publisher.publish(topic, 1, vec![0; bytes]).await, Ok(0));
        }
    }
    let_expire(&cluster, 1, "reader").await;

    let found = finding(&cluster, "backlog_at_risk", Some("worker")).await;
    assert_eq!(found["evidence"]["queued_messages"], 100, "{found}");
    assert!(
        found["evidence"]["first_loss_in_seconds"].is_u64(),
        "{found}"
    );
    // The image that was sent counts, too, if the queue has given it back to the stream.
    let lost = finding(&cluster, "messages_lost", Some("reader")).await;
    let messages = lost["evidence"]["messages"].as_u64();
    assert_matches!(messages, Some(5 | 6), "{lost}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn gauges_and_findings_warn_before_a_limit_is_reached() {
    let setup = Setup::nodes(1).set("RAFTMQ_MQTT_MAX_QUEUED_MESSAGES", "10");
    let cluster = setup
        .set("RAFTMQ_MQTT_MAX_DELAYED_MESSAGES", "10")
        .start()
        .await;
    leave_subscribed(&cluster, 1, "worker").await;
    let publisher = cluster.connect(1, "publisher").open().await;
    for topic in ["jobs", "$delayed/3600/later"] {
        for _ in 0..8 {
            assert_eq!(publisher.publish(topic, 1, "x").await, Ok(0));
        }
    }
    exports(&cluster, r#"raftmq_queues_longest_messages{node="1"} 8"#).await;
    exports(&cluster, r#"raftmq_queues_fullest_ratio{node="1"} 0.8"#).await;
    finding(&cluster, "session_queue_nearly_full", Some("worker")).await;
    finding(&cluster, "delayed_nearly_full", None).await;
    for topic in ["$delayed/3600/later"; 3] {
        publisher.publish(topic, 0, "x").await.expect("sent");
    }
    only_line(&cluster, &[r#"client_id="publisher""#, "not_stored"]).await;
    let sum = cluster.node(1).http().json("/api/v1/metrics/sum").await;
    assert_eq!(sum["messages.dropped.not_stored"], 1, "{sum}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_part_of_the_budget_that_is_nearly_full_is_in_the_log_and_the_metrics() {
    let setup = Setup::nodes(1).set("RAFTMQ_MQTT_MAX_QUEUED_BYTES", "1MiB");
    let cluster = setup.queues_in_memory().start().await;
    leave_subscribed(&cluster, 1, "worker").await;
    let publisher = cluster.connect(1, "publisher").open().await;
    assert_eq!(publisher.publish("jobs", 1, vec![0; 850_000]).await, Ok(0));
    only_line(
        &cluster,
        &["memory budget has reached 80 %", r#"part="queues""#],
    )
    .await;
    exports(
        &cluster,
        r#"raftmq_memory_limit_bytes{node="1",part="queues"} 1048576"#,
    )
    .await;
    finding(&cluster, "queues_nearly_full", None).await;
    let overview = cluster.node(1).http().json("/api/v1/cluster").await;
    let part = &overview["nodes"][0]["memory"]["parts"][1];
    assert_eq!(part["part"], "queues", "{overview}");
    assert!(part["used_bytes"].as_u64() > Some(850_000), "{part}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_message_beyond_the_room_of_the_queues_is_reported() {
    const MESSAGES: u64 = 30;
    let setup = Setup::nodes(1).set("RAFTMQ_MQTT_MAX_QUEUED_BYTES", "1MiB");
    let cluster = setup.queues_in_memory().start().await;
    leave_subscribed(&cluster, 1, "worker").await;
    let publisher = cluster.connect(1, "publisher").v4().open().await;
    for _ in 0..MESSAGES {
        assert_eq!(publisher.publish("jobs", 1, vec![0; 50_000]).await, Ok(0));
    }
    let rows = cluster
        .node(1)
        .http()
        .json("/api/v1/clients?clientid=worker")
        .await;
    let queued = rows[0]["mqueue_len"].as_u64().expect("a length");
    assert!(queued > MESSAGES / 2, "{rows}");
    eventually("each message is queued or lost", START, async || {
        let lost = cluster
            .reported_loss("messages.dropped.no_room", "worker")
            .await;
        (queued + lost == MESSAGES)
            .then_some(())
            .ok_or(format!("{queued} and {lost}"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_unacknowledged_job_of_the_last_member_of_a_share_group_is_reported() {
    let cluster = Cluster::start(1).await;
    let mut member = subscriber(&cluster, "member", "$share/g/jobs").await;
    let publisher = cluster.connect(1, "publisher").open().await;
    assert_eq!(publisher.publish("jobs", 1, "x").await, Ok(0));
    let job = member.next_frame(START).await.expect("a job");
    assert_eq!(job.topic(), "jobs");
    member.send(&packet::DISCONNECT).await;
    let lost = cluster.reported_loss("messages.dropped.no_session", "member");
    assert_eq!(lost.await, 1);
}

/// Each shard gets the messages of all publishers, into a mailbox of 60 kB. The flood lasts until one overflows.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn qos_0_messages_that_an_overloaded_node_drops_are_reported() {
    let setup = Setup::nodes(1).set("RAFTMQ_NODE_MAX_MEMORY", "64MiB");
    let cluster = setup.set("RAFTMQ_MQTT_SHARDS", "16").start().await;
    let mut subscribers = Vec::new();
    for number in 0..32 {
        subscribers.push(subscriber(&cluster, &format!("reader-{number}"), "t").await);
    }
    let messages = packet::publish(5, "t", 0, 0, &[0; 1_000]).repeat(200);
    let flood = async |number: u8| {
        let publisher = RawClient::open(cluster.node(1).mqtt()).await;
        let mut publisher = publisher.connected(5, &format!("flood-{number}")).await;
        while publisher.try_send(&messages, START).await {
            tokio::task::yield_now().await;
        }
    };
    tokio::select! {
        _ = cluster.reported_loss("messages.dropped.shard_full", "flood-0") => {}
        _ = join_all((0..8).map(flood)) => panic!("the node reads no more"),
    }
}

/// Vert.x states no Receive Maximum, and refuses each message with QoS 2 beyond ten open ones.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refused_deliveries_are_losses_and_a_quota_narrows_the_window() {
    const OPEN_MAX: usize = 10;
    const MESSAGES: usize = 200;
    const PINGREQ: u8 = 0xC0;
    const PINGRESP: u8 = 0xD0;
    let cluster = Cluster::start(1).await;
    let client = RawClient::open(cluster.node(1).mqtt()).await;
    let mut client = client.connected(5, "vertx").await;
    client.send(&packet::subscribe(5, 1, "t", 2)).await;
    client.next_frame(START).await.expect("a SUBACK");
    let publisher = cluster.connect(1, "publisher").open().await;
    for _ in 0..MESSAGES {
        assert_eq!(publisher.publish("t", 2, "x").await, Ok(0));
    }
    let (mut open, mut taken, mut refused) = (0, 0, 0);
    // PINGRESP shows that the node has read the first refusal.
    let mut knows_quota = false;
    while taken + refused < MESSAGES {
        let frame = client.next_frame(START).await.expect("a packet");
        if frame.first == PINGRESP {
            knows_quota = true;
            continue;
        }
        let is_first_refusal = frame.kind() == kind::PUBLISH && open == OPEN_MAX && refused == 0;
        let answer = if frame.kind() == kind::PUBREL {
            (open, taken) = (open - 1, taken + 1);
            packet::framed(0x70, &frame.body[..2])
        } else if open < OPEN_MAX {
            open += 1;
            packet::framed(0x50, &frame.body[3..5])
        } else {
            assert!(!knows_quota, "a message beyond the quota");
            refused += 1;
            packet::framed(0x50, &[frame.body[3], frame.body[4], 0x97])
        };
        client.send(&answer).await;
        if is_first_refusal {
            client.send(&[PINGREQ, 0]).await;
        }
    }
    let found = finding(&cluster, "messages_lost", Some("vertx")).await;
    assert_eq!(found["severity"], "warning");
    let counted = cluster.node(1).http().json("/api/v1/metrics/sum").await;
    assert_eq!(counted["messages.dropped.rejected"], refused);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_messages_that_a_frozen_node_discards_are_a_warning() {
    let cluster = Cluster::start(3).await;
    let _clean = subscriber(&cluster, "clean", "t").await;
    let publisher = cluster.connect(1, "publisher").open().await;
    for _ in 0..50 {
        assert_eq!(publisher.publish("t", 1, "x").await, Ok(0));
    }
    cluster.node(1).sigstop().await;
    eventually("the end of the session", START, async || {
        let routes = cluster.node(2).http().try_json("/api/v1/routes").await?;
        (routes == serde_json::json!([]))
            .then_some(())
            .ok_or(routes.to_string())
    })
    .await;
    cluster.node(1).sigcont();
    let found = finding(&cluster, "messages_lost", Some("clean")).await;
    assert_eq!(found["severity"], "warning");
    assert_eq!(found["evidence"]["reason"], "node_down");
    assert_eq!(found["evidence"]["messages"], 50);
}
