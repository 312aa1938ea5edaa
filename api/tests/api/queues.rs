//! The replicated queues in `/cluster`, `/clients`, the metrics and the forecast of a removal.

use std::sync::Arc;

use raftmq_api::node::{ClientRow, QueuesState};
use raftmq_api::node::{MemoryPart, MemoryState};
use serde_json::json;

use crate::cluster::inspection;
use crate::world::{Setup, TestNode, View, World, dead_peer, row, serve_peer, session};

/// The replica of node 1 or 2. Node 2 leads, and is ahead.
pub fn replica(id: u64) -> QueuesState {
    QueuesState {
        leader_id: Some(2),
        term: 5,
        last_log_index: 88 + id,
        applied_index: 80 + 5 * id,
        log_bytes: 4_096,
        voters: vec![1, 2],
        bytes: 100 * id,
        bytes_max: 1_000 + id,
        outbox_messages: 3,
        ..Default::default()
    }
}

/// A budget with one part.
pub fn memory() -> MemoryState {
    MemoryState {
        budget_bytes: 5_000,
        parts: vec![MemoryPart {
            name: "table".into(),
            used_bytes: 300,
            limit_bytes: 1_000,
            limited: 2,
            share_bytes: 0,
        }],
    }
}

/// Two nodes with equal tables and different queues.
async fn world() -> World {
    let node = |id: u64| {
        let mut node = TestNode {
            inspection: inspection(id),
            table_hash: Some(7),
            queues_hash: id,
            ..Default::default()
        };
        node.inspection.queues = Some(replica(id));
        node.vitals.queues = Some(replica(id));
        Arc::new(node)
    };
    let setup = Setup {
        local: node(1),
        peers: vec![(2, serve_peer(2, node(2)).await)],
        ..Setup::default()
    };
    setup.start().await
}

#[tokio::test]
async fn the_overview_shows_the_group_and_each_replica() {
    let cluster = world().await.get("/api/v1/cluster").await.json();
    let group = json!({
        "leader_id": 2, "term": 5, "voters": [1, 2], "bytes": 200, "max_bytes": 1001, "outbox": 3, "messages": 0,
    });
    assert_eq!(cluster["queues"], group);
    let first = json!({
        "applied_index": 85, "lag": 5, "behind": false, "bytes": 100, "max_bytes": 1001, "log_bytes": 4096,
    });
    assert_eq!(cluster["nodes"][0]["queues"], first);
}

#[tokio::test]
async fn different_queues_are_inconsistent_although_the_tables_are_equal() {
    let world = world().await;
    let answer = world.get("/api/v1/cluster/consistency").await.json();
    assert_eq!(answer["consistent"], false);
    let second = json!({"node_id": 2, "applied_index": 91, "hash": "0000000000000002"});
    assert_eq!(answer["queues"]["nodes"][1], second);
    let doctor = world.get("/api/v1/cluster/doctor").await.body;
    assert!(doctor.contains("\"queues_differ\""), "{doctor}");
}

#[tokio::test]
async fn prometheus_gets_size_limit_lag_and_outbox() {
    let text = world().await.get("/api/v1/metrics/prometheus").await.body;
    for (name, value) in [
        ("bytes", 100),
        ("limit_bytes", 1001),
        ("lag_entries", 4),
        ("outbox_messages", 3),
    ] {
        let line = format!("raftmq_queues_{name}{{node=\"1\"}} {value}\n");
        assert!(text.contains(&line), "{line}");
    }
}

#[tokio::test]
async fn a_replicated_queue_is_shown_and_filtered_without_its_node() {
    let setup = Setup {
        peers: vec![(2, dead_peer().await)],
        ..Setup::default()
    };
    let persistent = ClientRow {
        queue: 4,
        queue_is_replicated: true,
        ..row(2, "persistent")
    };
    let sessions =
        [row(2, "ordinary"), persistent].map(|row| (row.client_id.clone(), session(row)));
    *setup.view.sessions.lock().unwrap() = sessions.into();
    let world = setup.start().await;
    let all = world.get("/api/v1/clients").await;
    assert_eq!(all.column("mqueue_known"), ["false", "true"]);
    for query in ["_gte_mqueue_len=4", "_lte_mqueue_len=4"] {
        let found = world.get(&format!("/api/v1/clients?{query}")).await;
        assert_eq!(found.column("mqueue_len"), ["4"], "{query}");
    }
}

#[tokio::test]
async fn a_removal_names_the_sessions_that_are_not_imported() {
    let setup = Setup {
        view: Arc::new(View {
            unimported_sessions: 6,
            ..View::default()
        }),
        ..Setup::default()
    };
    let world = setup.start().await;
    let forecast = world.delete("/api/v1/cluster/nodes/2?dry_run=true").await;
    assert_eq!(forecast.json()["unimported_sessions"], 6);
}
