//! Queries of the HTTP API, gauges, and plugins that change while the node runs.

use super::rig::*;
use raftmq_plugin_api::{Extensions, RewriteRule, RewriteRules, Rewritten};
use raftmq_telemetry::counters::Stat;

/// Plugins that only rewrite `old` to `new`.
fn rewriting() -> Extensions {
    let rule = RewriteRule::new(Rewritten::All, "old", None, "new");
    Extensions {
        rewrite: Some(RewriteRules::new(vec![rule])),
        ..Extensions::default()
    }
}

#[test]
fn a_dry_run_follows_the_same_rewritten_topic_as_a_message() {
    let rig = Rig::start();
    let client = rig.client("a");
    client.subscribe("#");
    rig.engine().extensions.replace(rewriting());
    let name = client.turn(|shard, _| shard.inspector().published_name("a", "old"));
    assert_eq!(name.as_deref(), Some("new"));
    client.send(&publish("old"));
    assert!(client.receive(PUBLISH).starts_with(&string("new")));
}

#[test]
fn a_shard_does_not_call_the_queue_of_an_offline_session_empty() {
    let rig = Rig::start();
    let client = rig.persistent_client("a");
    client.turn(|shard, key| {
        assert!(shard.inspector().live_session("a").is_some());
        shard.disconnector().lost(key, "closed by the client");
        assert!(shard.sessions.find("a").is_some());
        assert!(shard.inspector().live_session("a").is_none());
    });
}

#[test]
fn a_gauge_has_a_delivery_in_flight_before_its_client_can_acknowledge() {
    let rig = Rig::start();
    let [publisher, subscriber] = ["a", "b"].map(|id| rig.client(id));
    subscriber.subscribe("t");
    for in_flight in [1, 2] {
        publisher.send(&publish_qos_1("t"));
        subscriber.receive(PUBLISH_QOS_1);
        assert_eq!(rig.engine().gauges.get(Stat::OutInflights), in_flight);
        publisher.receive(PUBACK);
    }
}

#[test]
fn a_task_that_comes_back_sees_the_plugins_that_were_loaded_meanwhile() {
    let rig = Rig::start();
    rig.client("a").task(|shard| async move {
        let me = shard.lock().me.clone();
        shard.lock().engine.extensions.replace(rewriting());
        me.enter(|shard| assert!(shard.extensions.get().rewrite.is_some()));
    });
}
