//! The defaults of RMQTT that stand in no file.

use std::time::Duration;

use raftmq_cluster_tests::{SOON, Will, eventually};

use super::{Converted, is_refused, next_topic, publish, subscribed};

const LISTENER: &str = "listener.tcp.a = { addr = '@IP@:25000', allow_anonymous = true }";

async fn started(more: &str, files: &[(&str, &str)]) -> Converted {
    let mut set = Converted::new(1);
    set.write(
        "plugins/rmqtt-acl.toml",
        "rules = [['allow', 'all', 'subscribe'], ['allow', 'all', 'publish', ['d/#']], ['deny', 'all']]",
    );
    for (name, text) in files {
        set.write(&format!("plugins/{name}.toml"), text);
    }
    set.run("rmqtt.toml", &format!("{LISTENER}\n{more}")).await;
    set
}

#[tokio::test]
async fn retain_needs_no_retainer_and_a_will_needs_no_rule() {
    let set = started("listener.tcp.b.addr = '@IP@:25010'", &[]).await;
    assert!(is_refused(set.connect(25_010, "anonymous")).await);
    assert!(is_refused(set.connect(25_000, "named").username("ann")).await);
    let mut reader = subscribed(set.connect(25_000, "reader"), "#").await;
    for connect in [set.connect(25_000, "old").v4(), set.connect(25_000, "new")] {
        let will = Will {
            retain: true,
            ..Will::new("status/device", "gone")
        };
        let device = connect.will(will).open().await;
        device
            .publish_retained("d/state", 1, "x")
            .await
            .expect("PUBACK");
        assert_eq!(next_topic(&mut reader).await, "d/state");
        device.abort();
        assert_eq!(next_topic(&mut reader).await, "status/device");
    }
    let mut late = subscribed(set.connect(25_000, "late"), "#").await;
    late.expect_no_more(&reader, "d/fence").await;
    assert!(is_refused(set.connect(25_000, "sys").will(Will::new("$SYS/x", "x"))).await);
    assert!(reader.publish("status/device", 1, "x").await.is_err());
}

#[tokio::test]
async fn a_queue_takes_qos_0_and_its_messages_expire_as_the_listener_says() {
    let more = "listener.tcp.b = { addr = '@IP@:25010', allow_anonymous = true, message_expiry_interval = '1s' }";
    let set = started(more, &[]).await;
    let session = |port, id| set.connect(port, id).v4().persistent();
    for id in ["patient", "hasty"] {
        subscribed(session(25_000, id), "d/#")
            .await
            .disconnect()
            .await;
        await_client(&set, id, "connected", false.into()).await;
    }
    let writer = set.connect(25_000, "writer").v4().open().await;
    writer.publish("d/0", 0, "x").await.expect("sent");
    await_client(&set, "hasty", "mqueue_len", 1.into()).await;
    await_client(&set, "patient", "mqueue_len", 1.into()).await;
    publish(&writer, &["d/1"]).await;
    tokio::time::sleep(Duration::from_millis(1_100)).await;

    let mut patient = session(25_000, "patient").open().await;
    assert_eq!(next_topic(&mut patient).await, "d/0");
    assert_eq!(next_topic(&mut patient).await, "d/1");
    let mut hasty = session(25_010, "hasty").open().await;
    await_client(&set, "hasty", "discarded_recently", 2.into()).await;
    await_client(&set, "hasty", "mqueue_len", 0.into()).await;
    assert!(hasty.arrived().is_empty());
}

async fn await_client(set: &Converted, id: &str, field: &str, value: serde_json::Value) {
    eventually(field, SOON, async || {
        let row = set
            .http()
            .try_json(&format!("/api/v1/clients/{id}"))
            .await?;
        (row[field] == value).then_some(()).ok_or(row.to_string())
    })
    .await;
}

#[tokio::test]
async fn an_automatic_subscription_calls_the_webhook() {
    let log = tempfile::NamedTempFile::new().expect("a file");
    let hook = format!(
        "urls = ['file://{}']\nrule.client_subscribe = [{{ action = 'client_subscribe' }}]",
        log.path().display()
    );
    let set = started(
        "plugins.default_startups = ['rmqtt-web-hook', 'rmqtt-auto-subscription']",
        &[
            ("rmqtt-web-hook", &hook),
            (
                "rmqtt-auto-subscription",
                "subscribes = [{ topic_filter = 'd/auto', qos = 1 }]",
            ),
        ],
    )
    .await;
    let _device = set.connect(25_000, "device").open().await;
    eventually("the event", SOON, async || {
        let events = std::fs::read_to_string(log.path()).expect("the log");
        events.contains("d/auto").then_some(()).ok_or(events)
    })
    .await;
}

#[tokio::test]
async fn the_settings_of_a_plugin_without_a_file_name_no_line() {
    let set = started("", &[]).await;
    let answer = set
        .http()
        .get("/api/v1/plugins/1/rmqtt-auth-jwt/config")
        .await
        .json()
        .to_string();
    assert!(
        answer.contains("does not exist") && !answer.contains("line 1"),
        "{answer}"
    );
}
