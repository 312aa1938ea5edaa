//! One watch names each kind of consumer that stands still: in the doctor, the log and the metrics.

use std::time::Duration;

use raftmq_cluster_tests::{Cluster, HookServer, Nats, START, Setup, eventually, packet};
use serde_json::json;

use super::{mute, prints};
use crate::connectors::{add_connector, http_target};
use crate::streams::{add_stream, add_stream_with};

const PLUGINS: &str = "rmqtt-web-hook,rmqtt-bridge-egress-mqtt";

/// Waits until `/cluster` names exactly these consumers, as `kind name`.
async fn stalled(cluster: &Cluster, expected: &[&str]) {
    eventually("the stalls", START, async || {
        let answer = cluster.node(2).http().try_json("/api/v1/cluster").await?;
        let stalls = answer["stalls"].as_array().into_iter().flatten();
        let mut found = Vec::from_iter(stalls.map(|it| {
            let [kind, name] = ["kind", "name"].map(|field| it[field].as_str().unwrap_or_default());
            format!("{kind} {name}")
        }));
        found.sort();
        (found == expected).then_some(()).ok_or(found.join(", "))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_kind_of_consumer_is_named_while_it_stands_still() {
    let folder = tempfile::tempdir().expect("a folder");
    let setup = Setup::nodes(3).set("RAFTMQ_NODE_STALL_AFTER", "2s");
    let mut cluster = setup.plugins(folder.path(), PLUGINS, &[]).build();
    let [hook, remote] = [25_000, 25_001].map(|port| cluster.address().port(port));
    let files = [
        format!(
            "urls = ['http://{hook}/a', 'http://{hook}/b']\nrule.message_publish = [{{action = 'message_publish'}}]"
        ),
        format!(
            "[[bridges]]\nname = 'centre'\nserver = '{remote}'\n\
             [[bridges.entries]]\nlocal.topic_filter = 'a'\nremote.topic = 'a'"
        ),
    ];
    for (plugin, text) in PLUGINS.split(',').zip(files) {
        std::fs::write(folder.path().join(format!("{plugin}.toml")), text).expect("a file");
    }
    let hooks = HookServer::start(hook).await;
    hooks.answer(503);
    cluster.start_all();
    cluster.all_ready().await;
    add_stream(&cluster, "s", "a").await;
    let (target, url) = http_target(&cluster).await;
    add_connector(
        &cluster,
        json!({"name": "out", "url": url, "topics": ["a"]}),
    )
    .await;
    // It reports that it runs, for the 30 s of its time limit.
    target.be_silent();
    let clients = (
        mute(&cluster, 1, "queue", "a").await,
        mute(&cluster, 2, "reader", "$stream/s").await,
        mute(&cluster, 3, "sharer", "$share/plain/a").await,
        mute(&cluster, 3, "worker", "$share/jobs/$stream/s").await,
    );
    let idle = cluster.connect(1, "idle").persistent().open().await;
    idle.subscribed("a", 1).await;
    let away = cluster.connect(1, "away").persistent().open().await;
    away.subscribed("a", 1).await;
    away.disconnect().await;
    let bridge = "/api/v1/subscriptions?topic=a";
    eventually("the bridge's subscription", START, async || {
        let rows = cluster.node(1).http().try_json(bridge).await?.to_string();
        rows.contains("centre").then_some(()).ok_or(rows)
    })
    .await;
    assert_eq!(idle.publish("a", 1, "1").await, Ok(0));

    let web_hook = format!("web_hook http://{hook}/(hidden)");
    let second_hook = format!("{web_hook} (2)");
    let all = [
        "bridge centre",
        "connector out",
        "session queue",
        "session reader",
        "session sharer",
        "session worker",
        "stream_group jobs",
        &web_hook,
        &second_hook,
    ];
    stalled(&cluster, &all).await;
    let causes = ["its target confirms nothing", "its requests fail"];
    prints(&cluster, "doctor", &causes).await;
    let metrics = cluster.node(1).http().get("/api/v1/metrics/prometheus");
    let metrics = metrics.await.body;
    let is_of_queue = |it: &str| {
        it.starts_with("raftmq_consumer_stalled_seconds") && it.contains(r#"name="queue""#)
    };
    assert!(metrics.lines().any(is_of_queue), "{metrics}");
    // Only the client's node logs it, and another node can notice it a round earlier.
    let is_of_queue = |it: &str| it.contains("a consumer does not advance") && it.contains("queue");
    eventually("the line in the log", START, async || {
        let log = cluster.node(1).log_text();
        log.lines().any(is_of_queue).then_some(()).ok_or(log)
    })
    .await;

    drop(clients);
    hooks.answer(200);
    cluster
        .node(1)
        .http()
        .delete("/api/v1/connectors/out")
        .await;
    stalled(&cluster, &["bridge centre"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bridge_and_a_connector_that_cannot_publish_are_named() {
    const PLUGIN: &str = "rmqtt-bridge-ingress-mqtt";
    let (folder, remote) = (
        tempfile::tempdir().expect("a folder"),
        Cluster::start(1).await,
    );
    let file = format!(
        "[[bridges]]\nname = 'plant'\nserver = '{}'\n\
         [[bridges.entries]]\nremote.topic = 'a'\nremote.qos = 1\nlocal.topic = 'nats/a'",
        remote.node(1).mqtt()
    );
    let setup = Setup::nodes(3).set("RAFTMQ_NODE_STALL_AFTER", "2s");
    let cluster = setup
        .plugins(folder.path(), PLUGIN, &[(PLUGIN, &file)])
        .start()
        .await;
    let Some(nats) = Nats::start(cluster.address().port(25_222)).await else {
        return;
    };
    nats.add_stream(json!({"name": "S", "subjects": ["n"]}))
        .await;
    let stream =
        json!({"name": "full", "topics": ["nats/#"], "max_bytes": 65_536, "when_full": "refuse"});
    add_stream_with(&cluster, stream).await;
    let filler = cluster.connect(1, "filler").open().await;
    while filler.publish("nats/f", 1, vec![b'x'; 500]).await == Ok(0) {}
    let settings = json!({"subject": "n", "start": "earliest"});
    let definition =
        json!({"name": "in", "direction": "in", "url": nats.url(), "settings": settings});
    add_connector(&cluster, definition).await;
    eventually("the bridge's subscription", START, async || {
        let rows = remote
            .node(1)
            .http()
            .try_json("/api/v1/subscriptions?topic=a")
            .await?;
        rows.get(0).map(drop).ok_or(rows.to_string())
    })
    .await;

    let (sender, payload) = (nats.client().await, vec![b'x'; 1_000]);
    sender
        .publish("n", payload.clone().into())
        .await
        .expect("sent");
    let sensor = remote.connect(1, "sensor").open().await;
    assert_eq!(sensor.publish("a", 1, payload).await, Ok(0));
    stalled(&cluster, &["bridge plant", "connector in"]).await;
    let causes = ["does not take its messages", "cannot store a message now"];
    prints(&cluster, "doctor", &causes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_ordinary_reader_that_falls_behind_is_named() {
    let setup = Setup::nodes(3).set("RAFTMQ_NODE_STALL_AFTER", "2s");
    let cluster = setup.set("RAFTMQ_MQTT_MAX_INFLIGHT", "2").start().await;
    add_stream(&cluster, "s", "a").await;
    let (mut reader, _) =
        raftmq_cluster_tests::RawClient::connect(cluster.node(3).mqtt(), 4, "slow", true).await;
    reader.send(&packet::subscribe(4, 1, "$stream/s", 1)).await;
    reader.next_frame(START).await.expect("a SUBACK");
    let sensor = cluster.connect(1, "sensor").open().await;
    let reading_a_fifth = async {
        let mut pace = tokio::time::interval(Duration::from_millis(100));
        loop {
            pace.tick().await;
            crate::streams::publish_numbers(&sensor, "a", 1..=5).await;
            let body = reader.next_frame(START).await.expect("a message").body;
            let id = u16::from_be_bytes([body[3], body[4]]);
            reader.send(&packet::acknowledgement(0x40, id)).await;
        }
    };
    let found = async {
        stalled(&cluster, &["stream_reader slow"]).await;
        prints(
            &cluster,
            "doctor",
            &["slow", "more slowly than they arrive"],
        )
        .await;
    };
    tokio::select! {
        () = reading_a_fifth => {}
        () = found => {}
    }
}
