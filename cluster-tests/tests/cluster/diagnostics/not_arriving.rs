//! The three commands of `docs/tasks/missing-message.md` name ten causes.

use raftmq_cluster_tests::{SOON, Setup};
use serde_json::json;

use super::{mute, printed, prints};
use crate::accounts::{add_role, add_user, create, refusal};
use crate::connectors::{add_connector, http_target};
use crate::streams::add_stream;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn explain_does_not_take_an_absent_device_for_an_anonymous_one_where_logins_are_required() {
    let setup = Setup::nodes(1).set("RAFTMQ_MQTT_REQUIRE_LOGIN", "true");
    let cluster = setup.start().await;
    add_role(&cluster, "device", "dev/%u/#").await;
    add_user(&cluster, "sensor-1", &["device"]).await;
    let line = "explain dev/sensor1/climate --client sensor-1";
    prints(&cluster, line, &["permissions are not checked"]).await;
    let line = format!("{line} --username sensor-1");
    prints(&cluster, &line, &["may not publish there"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn doctor_explain_and_trace_name_ten_causes() {
    let setup = Setup::nodes(3)
        .allow_anonymous()
        .set("RAFTMQ_NODE_STALL_AFTER", "2s");
    let cluster = setup.start().await;
    add_stream(&cluster, "telemetry", "dev/#").await;
    let (server, url) = http_target(&cluster).await;
    for name in ["failing", "resting"] {
        let definition = json!({"name": name, "url": url, "topics": ["dev/#"]});
        add_connector(&cluster, definition).await;
    }
    printed(&cluster, "connector pause resting").await;
    server.answer(503);
    add_role(&cluster, "device", "dev/sensor-17/#").await;
    // A worker without any topic would be suspended, and skip nothing.
    let rules = json!([
        {"action": "subscribe", "topic": "$stream/telemetry"},
        {"action": "subscribe", "topic": "dev/sensor-9/#"},
    ]);
    create(&cluster, "roles", json!({"name": "worker", "rules": rules})).await;
    let device = add_user(&cluster, "device", &["device"]).await;
    let worker = add_user(&cluster, "worker", &["worker"]).await;

    let blind = worker.connect(&cluster, 2, "worker-1").open().await;
    blind
        .subscribed("$share/billing/$stream/telemetry", 1)
        .await;
    let _archiver = mute(&cluster, 3, "archiver", "dev/#").await;
    let _member = mute(&cluster, 2, "worker-2", "$share/audit/$stream/telemetry").await;
    let away = cluster.connect(3, "away").persistent().open().await;
    away.subscribed("dev/+/climate", 1).await;
    away.disconnect().await;
    let sensor = device.connect(&cluster, 2, "sensor-17").v4().open().await;
    let healthy = cluster.connect(3, "sensor-1").open().await;
    for _ in 0..5 {
        for (client, topic) in [
            (&sensor, "dev/sensor17/climate"),
            (&healthy, "dev/sensor-1/climate"),
        ] {
            assert_eq!(client.publish(topic, 1, "21.5").await, Ok(0));
        }
    }
    let retained = healthy.publish_retained("state/a\n", 1, "on").await;
    retained.expect("a PUBACK");

    let causes = [
        r#"from the client "sensor-17" are denied: 5 so far, the last on "dev/sensor17/climate""#,
        r#"for the client "worker-1" are denied: 5 so far, the last on "dev/sensor-1/climate""#,
        r#"The client "archiver" has not advanced"#,
        "the client does not acknowledge its messages",
        r#"The group "audit" of the stream "telemetry" has not advanced"#,
        r#"the oldest is number 1, on "dev/sensor-1/climate""#,
        "connector failing",
        "503",
        r#"with a control character: 1. The first is on "state/a\n", from "sensor-1""#,
    ];
    prints(&cluster, "doctor", &causes).await;
    let causes = [
        "connector resting: the connector is paused",
        "worker worker-1 of group billing: its roles do not allow the topic",
        "away",
        "offline",
    ];
    prints(&cluster, "explain dev/sensor-1/climate", &causes).await;
    let traced = printed(&cluster, "trace --client sensor-2 --seconds 3");
    let played = async {
        loop {
            let wrong = device.connect(&cluster, 3, "sensor-2").password("s3cret");
            refusal(wrong).await;
            let client = cluster.connect(2, "sensor-2").open().await;
            assert!(client.publish("dve/sensor-2", 1, "1").await.is_ok());
            client.disconnect().await;
        }
    };
    let traced = tokio::select! {
        traced = tokio::time::timeout(2 * SOON, traced) => traced.expect("a trace that ends"),
        never = played => never,
    };
    for cause in [
        "dve/sensor-2 no subscriber, stream or connector has this topic",
        "refused",
        "password",
    ] {
        assert!(traced.contains(cause), "{cause}: {traced}");
    }
    assert!(!traced.contains("s3cret"), "{traced}");

    let page = [
        "denied publish 5, the last at",
        "on dev/sensor17/climate",
        "messages in 5 on this connection",
    ];
    prints(&cluster, "clients sensor-17", &page).await;
    let metrics = cluster.node(1).http().json("/api/v1/metrics/sum").await;
    assert_eq!(metrics["messages.withheld"], 5);
}
