//! Reads `/metrics/prometheus` with a strict parser, and checks that the files in `deploy/` use only exported names.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use raftmq_api::node::{LinkVitals, PluginRow, VitalsReply};
use raftmq_telemetry::counters::{Metric, Stat};
use raftmq_telemetry::latency::Timed;

use crate::exposition::{Family, parse};
use crate::streams::Streams;
use crate::world::{Reply, Setup, TestNode, View, World, dead_peer, serve_peer};

fn node(id: u64) -> Arc<TestNode> {
    let mut node = TestNode::with_rows(Vec::new());
    node.metrics[Metric::MessagesPublishCustom] = 10 * id;
    node.vitals = VitalsReply {
        latencies: Timed::ALL.map(crate::monitoring::latency).into(),
        leader_id: Some(1),
        applied_index: 40 + id,
        uptime_seconds: 61,
        sockets_max: 100,
        queues: Some(crate::queues::replica(id)),
        memory: Some(crate::queues::memory()),
        backlog: Some(raftmq_api::node::Backlog {
            forecasts: vec![raftmq_proto::v1::LossForecast {
                is_large: true,
                ..Default::default()
            }],
            ..Default::default()
        }),
        clock: Some(Default::default()),
        delays: vec![Default::default()],
        stalls: Some(raftmq_proto::v1::Stalls {
            count: 1,
            worst: vec![Default::default()],
        }),
        tls_usages: vec![raftmq_api::node::TlsUsage {
            owner: "listener tls".to_owned(),
            certificates: vec![raftmq_api::node::TlsCertificate {
                state: Some(Default::default()),
                ..Default::default()
            }],
            failure: String::new(),
        }],
        links: vec![LinkVitals {
            peer_id: 3 - id,
            held_bytes: 7,
            window_bytes: 8 << 20,
        }],
        ..Default::default()
    };
    let entry = serde_json::json!({
        "bridge": "b", "clientid": "e", "role": "running", "remote_connected": false, "backlog": 500,
        "stalled_seconds": 12, "forwarded": 3, "dropped": { "refused": 1 },
        "backlog_seconds": 60, "stream_full_in_seconds": 900,
    });
    node.more_plugins = vec![PluginRow {
        name: "rmqtt-bridge-egress-mqtt".into(),
        attributes_json: serde_json::json!({ "entries": [entry] }).to_string(),
        ..Default::default()
    }];
    Arc::new(node)
}

/// This node, a peer, and one that does not answer.
async fn setup() -> Setup {
    let setup = Setup {
        local: node(1),
        view: Arc::new(View {
            streams: Streams::telemetry(3, 5),
            ..View::default()
        }),
        peers: vec![(2, serve_peer(2, node(2)).await), (3, dead_peer().await)],
        ..Setup::default()
    };
    setup.view.connectors.add_readings();
    setup
}

async fn world() -> World {
    setup().await.start().await
}

fn read(reply: &Reply) -> BTreeMap<String, Family> {
    assert_eq!(reply.status, 200, "{}", reply.body);
    assert_eq!(
        reply.header("content-type"),
        Some("text/plain; version=0.0.4; charset=utf-8")
    );
    parse(&reply.body).unwrap()
}

fn value(families: &BTreeMap<String, Family>, name: &str, labels: &[(&str, &str)]) -> Option<f64> {
    let labels = labels.iter().map(|(l, v)| (l.to_string(), v.to_string()));
    families[name]
        .samples
        .get(&labels.collect::<Vec<_>>())
        .copied()
}

#[tokio::test]
async fn every_node_is_exported_and_an_unreachable_one_is_down() {
    let reply = world().await.get("/api/v1/metrics/prometheus").await;
    assert_eq!(reply.header("x-unreachable-nodes"), Some("3"));
    let families = read(&reply);
    for (id, up) in [("1", 1.0), ("2", 1.0), ("3", 0.0)] {
        assert_eq!(value(&families, "raftmq_up", &[("node", id)]), Some(up));
    }
    for (name, values) in [
        ("raftmq_ready", [1.0, 1.0]),
        ("raftmq_is_leader", [1.0, 0.0]),
        ("raftmq_has_leader", [1.0, 1.0]),
        ("raftmq_applied_index", [41.0, 42.0]),
        ("raftmq_connections", [2.0, 2.0]),
        ("raftmq_disk_free_bytes", [8_000.0, 8_000.0]),
        ("raftmq_machine_load1", [0.25, 0.25]),
    ] {
        assert_eq!(
            value(&families, name, &[("node", "1")]),
            Some(values[0]),
            "{name}"
        );
        assert_eq!(
            value(&families, name, &[("node", "2")]),
            Some(values[1]),
            "{name}"
        );
        assert_eq!(value(&families, name, &[("node", "3")]), None, "{name}");
    }
    let labels = [("node", "2"), ("peer", "1")];
    assert_eq!(
        value(&families, "raftmq_link_queue_bytes", &labels),
        Some(7.0)
    );
    let labels = [("node", "2"), ("origin", "custom")];
    assert_eq!(
        value(&families, "raftmq_messages_publish_total", &labels),
        Some(20.0)
    );
    // The same values under RMQTT's names.
    for (name, node, item, expected) in [
        ("rmqtt_stats", "1", "connections.count", Some(2.0)),
        ("rmqtt_stats", "all", "connections.count", Some(4.0)),
        ("rmqtt_stats", "3", "connections.count", None),
        ("rmqtt_metrics", "2", "messages.publish.custom", Some(20.0)),
        ("rmqtt_nodes", "all", "running", Some(2.0)),
        ("rmqtt_nodes", "3", "running", Some(0.0)),
    ] {
        let found = value(&families, name, &[("node", node), ("item", item)]);
        assert_eq!(found, expected, "{name} {item} of {node}");
    }
}

#[tokio::test]
async fn all_gauges_and_counters_are_there_with_labels_of_closed_sets() {
    let mut families = read(&world().await.get("/api/v1/metrics/prometheus/1").await);
    // `stream_reading` tests the bound on those of streams. Connectors and share groups have tests of their own.
    // So have the largest publishers and backlogs, and roles.
    let named = [
        "stream",
        "connector_",
        "share_group_",
        "publisher_",
        "backlog_",
        "role_",
    ];
    for prefix in named.map(|word| format!("raftmq_{word}")) {
        families.retain(|name, _| !name.starts_with(&prefix));
    }
    for stat in Stat::ALL {
        assert_eq!(families[&format!("raftmq_{}", stat.name())].kind, "gauge");
    }
    let counters = families.values().filter(|family| family.kind == "counter");
    let counters: usize = counters.map(|family| family.samples.len()).sum();
    assert_eq!(
        counters,
        Metric::COUNT - 4 + 3 + 2,
        "all but the sums over the origins, one each for the part of the memory budget, the clock and the peer, and two for the bridge"
    );
    let labels = families.values().flat_map(|family| family.samples.keys());
    let labels: BTreeSet<_> = labels.flatten().map(|(label, _)| label.as_str()).collect();
    // `kind`, `name` and `source` name a stalled consumer. A node reports at most 32 of them.
    assert_eq!(
        labels,
        BTreeSet::from([
            "bridge", "code", "entry", "file", "item", "kind", "le", "name", "node", "origin",
            "owner", "part", "peer", "reason", "setting", "severity", "source", "state"
        ])
    );
}

#[tokio::test]
async fn a_single_node_can_be_scraped_through_another_node() {
    let world = world().await;
    let families = read(&world.get("/api/v1/metrics/prometheus/2").await);
    assert_eq!(families["raftmq_up"].samples.len(), 1);
    assert_eq!(value(&families, "raftmq_up", &[("node", "2")]), Some(1.0));
    for (id, status, code) in [
        ("3", 503, "node_unreachable"),
        ("9", 404, "unknown_node"),
        ("x", 400, "invalid_node"),
    ] {
        let reply = world.get(&format!("/api/v1/metrics/prometheus/{id}")).await;
        assert_eq!((reply.status, reply.code().as_str()), (status, code));
    }
}

#[tokio::test]
async fn the_sum_has_no_node_label_and_counts_replicated_state_once() {
    let reply = world().await.get("/api/v1/metrics/prometheus/sum").await;
    assert_eq!(reply.header("x-unreachable-nodes"), Some("3"));
    let families = read(&reply);
    for (name, expected) in [
        ("raftmq_nodes", 3.0),
        ("raftmq_nodes_up", 2.0),
        ("raftmq_nodes_ready", 2.0),
        ("raftmq_connections", 4.0),
        ("raftmq_routes", 7.0),
    ] {
        assert_eq!(value(&families, name, &[]), Some(expected), "{name}");
    }
    let labels = [("origin", "custom")];
    assert_eq!(
        value(&families, "raftmq_messages_publish_total", &labels),
        Some(30.0)
    );
}

#[tokio::test]
async fn a_connector_has_its_lag_once_and_its_state_and_error_from_its_node() {
    let families = read(&world().await.get("/api/v1/metrics/prometheus").await);
    for (name, node, label, expected) in [
        ("lag_messages", "1", None, Some(3.0)),
        ("lag_messages", "2", None, None),
        ("lag_seconds", "1", None, Some(12.0)),
        ("server", "1", Some(("server_of", "readings")), Some(1.0)),
        ("state", "2", Some(("state", "retrying")), Some(1.0)),
        ("state", "2", Some(("state", "running")), Some(0.0)),
        (
            "error_info",
            "2",
            Some(("error", "db refuses the connection")),
            Some(1.0),
        ),
    ] {
        let labels: Vec<_> = [("node", node), ("connector", "readings")]
            .into_iter()
            .chain(label)
            .collect();
        assert_eq!(
            value(&families, &format!("raftmq_connector_{name}"), &labels),
            expected,
            "{name}"
        );
    }
}

#[tokio::test]
async fn each_entry_of_a_bridge_has_its_state_backlog_and_drops() {
    let families = read(&world().await.get("/api/v1/metrics/prometheus").await);
    let labels = [
        ("node", "2"),
        ("bridge", "b"),
        ("entry", "e"),
        ("reason", "refused"),
    ];
    for (name, count, expected) in [
        ("running", 3, 1.0),
        ("connected", 3, 0.0),
        ("backlog_messages", 3, 500.0),
        ("stalled_seconds", 3, 12.0),
        ("backlog_seconds", 3, 60.0),
        ("stream_full_in_seconds", 3, 900.0),
        ("forwarded_total", 3, 3.0),
        ("dropped_total", 4, 1.0),
    ] {
        let found = value(
            &families,
            &format!("raftmq_bridge_{name}"),
            &labels[..count],
        );
        assert_eq!(found, Some(expected), "{name}");
    }
}

/// The words of a text that begin with `raftmq_`.
fn names(text: &str) -> BTreeSet<&str> {
    let words = text.split(|c: char| !(c.is_ascii_alphanumeric() || c == '_'));
    words.filter(|word| word.starts_with("raftmq_")).collect()
}

#[tokio::test]
async fn the_files_for_prometheus_and_grafana_use_only_exported_names() {
    let setup = setup().await;
    setup.view.connectors.let_all_read("telemetry");
    let world = setup.start().await;
    let families = read(&world.get("/api/v1/metrics/prometheus").await);
    let deploy = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy");
    for file in [
        "prometheus.yml",
        "alerts.yml",
        "alerts_test.yml",
        "grafana-dashboard.json",
    ] {
        let text = std::fs::read_to_string(deploy.join(file)).unwrap();
        for name in names(&text) {
            // A regular expression selects families by their prefix.
            let is_prefix = name.ends_with('_') && families.keys().any(|it| it.starts_with(name));
            assert!(is_prefix || families.contains_key(name), "{file}: {name}");
        }
    }
    for file in ["alerts.yml", "grafana-dashboard.json"] {
        let text = std::fs::read_to_string(deploy.join(file)).unwrap();
        assert!(names(&text).len() > 5, "{file} uses our names");
    }
}

#[test]
fn the_dashboard_is_json_whose_panels_do_not_overlap() {
    let deploy = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy");
    let text = std::fs::read_to_string(deploy.join("grafana-dashboard.json")).unwrap();
    let dashboard: serde_json::Value = serde_json::from_str(&text).unwrap();
    let mut taken = BTreeSet::new();
    for panel in dashboard["panels"].as_array().unwrap() {
        let at = |side: &str| panel["gridPos"][side].as_u64().unwrap();
        assert!(at("x") + at("w") <= 24, "{panel}");
        for x in at("x")..at("x") + at("w") {
            for y in at("y")..at("y") + at("h") {
                assert!(taken.insert((x, y)), "{}", panel["title"]);
            }
        }
        if panel["type"] == "row" {
            continue;
        }
        let targets = panel["targets"].as_array().unwrap();
        assert!(targets.iter().all(|target| target["expr"].is_string()));
        // Over a range, a single figure would keep the last value from before an outage.
        let is_present = targets.iter().all(|target| target["instant"] == true);
        assert!(panel["type"] != "stat" || is_present, "{}", panel["title"]);
    }
}

#[test]
fn no_alert_and_no_panel_mixes_clusters() {
    let deploy = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy");
    let read = |file: &str| std::fs::read_to_string(deploy.join(file)).unwrap();
    for line in read("alerts.yml").lines() {
        let count =
            |texts: &[&str]| -> usize { texts.iter().map(|text| line.matches(text).count()).sum() };
        assert_eq!(
            count(&["sum(", "min(", "max(", "avg(", "count("]),
            0,
            "{line}"
        );
        assert_eq!(
            count(&[" by (", " on ("]),
            count(&["(job, namespace, cluster"]),
            "{line}"
        );
    }
    let selector = r#"job=\"$job\", namespace=\"$namespace\", cluster=\"$cluster\""#;
    for query in values(&read("grafana-dashboard.json"), "\"expr\":") {
        assert_eq!(
            query.matches("raftmq_").count(),
            query.matches(selector).count(),
            "{query}"
        );
    }
}

/// The rest of each line that begins with `word`.
fn values<'t>(text: &'t str, word: &str) -> Vec<&'t str> {
    let lines = text.lines().map(|line| line.trim_start_matches([' ', '-']));
    let values = lines.filter_map(|line| line.strip_prefix(word));
    values.map(str::trim).collect()
}

/// `promtool test rules` runs the tests (scripts/test). This test only checks that each alert has one.
#[test]
fn every_alert_has_a_test_in_which_it_fires() {
    let deploy = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy");
    let read = |file: &str| std::fs::read_to_string(deploy.join(file)).unwrap();
    let (alerts, tests) = (read("alerts.yml"), read("alerts_test.yml"));
    let fires = |name: &&str| {
        let cases = tests.split("alertname: ").skip(1);
        let mut cases = cases.filter(|case| case.lines().next() == Some(*name));
        let is_the_only_page =
            tests.contains(&format!(r#"labels: '{{alertname="{name}"}}', value: 1"#));
        is_the_only_page || cases.any(|case| case.contains("exp_labels"))
    };
    let names = values(&alerts, "alert:");
    assert!(names.len() > 8, "{names:?}");
    for name in names {
        assert!(fires(&name), "{name}");
    }
}
