//! Tests of the messages that the plugin publishes.

use super::*;
use crate::observers::event_json::tests::notice;
use raftmq_mqtt::codec::QoS;
use raftmq_plugin_api::{PublishedMessage, TestHost, What};

fn begin(host: &Arc<TestHost>) -> Box<dyn Prepared> {
    let plugin = SysTopic::new(host.clone(), Compatibility::Off);
    let text = "publish_qos = 2\nmessage_retain_available = true";
    let prepared = plugin.prepare(text).expect("good settings");
    prepared.begin();
    prepared
}

#[tokio::test]
async fn the_state_of_the_node_is_published_at_once_with_the_settings_of_the_file() {
    let host = TestHost::new();
    let _prepared = begin(&host);
    let brokers = PublishedMessage {
        topic: "$SYS/brokers".to_owned(),
        payload: br#"[{"node":1,"running":true}]"#.to_vec(),
        qos: QoS::ExactlyOnce,
        retain: true,
        expiry_seconds: Some(300),
    };
    assert_eq!(host.next_published().await, brokers);
    for topic in ["$SYS/brokers/1/stats", "$SYS/brokers/1/metrics"] {
        assert_eq!(host.next_published().await.topic, topic);
    }
}

#[tokio::test]
async fn an_event_of_a_client_is_published_but_never_retained() {
    let host = TestHost::new();
    let prepared = begin(&host);
    let mut extensions = Extensions::default();
    prepared.extend(&mut extensions);
    let created = notice(What::SessionCreated { created_at_ms: 7 });
    extensions.listeners.notify(&[Arc::new(created)]);
    let mut message = host.next_published().await;
    while message.topic != "$SYS/brokers/2/session/c/created" {
        message = host.next_published().await;
    }
    let body: Value = serde_json::from_slice(&message.payload).expect("JSON");
    assert_eq!(body["created_at"], 7);
    assert!(!message.retain);
}
