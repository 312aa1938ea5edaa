//! `/cluster/nodes/{node}`: the calls to the store, and the responses.

use std::collections::BTreeMap;
use std::sync::Arc;

use raftmq_api::node::{DrainReply, VitalsReply};
use raftmq_proto::v1::HealthReport;
use raftmq_store::health::NodeState::{self, Behind, Drained, Serving};
use raftmq_store::{MembershipChange, MembershipError};
use serde_json::json;

use crate::world::{Reply, Setup, TestNode, View, World, dead_peer, serve_peer};

async fn world(membership: Result<MembershipChange, MembershipError>) -> (World, Arc<View>) {
    world_of(&[Serving; 3], membership).await
}

/// Nodes 1, 2, ... in these states.
async fn world_of(
    states: &[NodeState],
    membership: Result<MembershipChange, MembershipError>,
) -> (World, Arc<View>) {
    let node = |state: &NodeState| {
        let health = HealthReport {
            state: state.word().into(),
            ..Default::default()
        };
        Arc::new(TestNode {
            vitals: VitalsReply {
                health: Some(health),
                leader_id: Some(1),
                ..Default::default()
            },
            ..Default::default()
        })
    };
    let mut peers = Vec::new();
    for (id, state) in (2..).zip(&states[1..]) {
        peers.push((id, serve_peer(id, node(state)).await));
    }
    let view = Arc::new(View {
        membership,
        ..View::default()
    });
    let setup = Setup {
        view: view.clone(),
        local: node(&states[0]),
        peers,
        ..Setup::default()
    };
    (setup.start().await, view)
}

async fn put(world: &World, path: &str, body: &str) -> Reply {
    let request = world.http.put(format!("{}{path}", world.base));
    world.send(request.body(body.to_owned())).await
}

fn joins() -> MembershipChange {
    MembershipChange {
        change: "joins".into(),
        voters: vec![1, 2, 3],
        voters_after: vec![1, 2, 3, 4],
        up_after: vec![1, 2, 3, 4],
    }
}

#[tokio::test]
async fn a_join_reaches_the_store_and_is_reported_with_its_failure_margin() {
    let (world, view) = world(Ok(joins())).await;
    let body = r#"{"address": "n4:7000"}"#;
    let told = put(&world, "/api/v1/cluster/nodes/4?dry_run=true", body).await;
    let expected = json!({
        "node_id": 4, "change": "joins", "dry_run": true, "voters": [1, 2, 3],
        "voters_after": [1, 2, 3, 4], "up_after": [1, 2, 3, 4],
        "majority_after": 3, "spare_after": 1,
    });
    assert_eq!(told.json(), expected);
    let told = put(&world, "/api/v1/cluster/nodes/4", body).await;
    assert_eq!(told.json()["dry_run"], false);
    world.delete("/api/v1/cluster/nodes/4").await.json();
    world
        .delete("/api/v1/cluster/nodes/4?dry_run=true")
        .await
        .json();
    let asked = view.asked.lock().unwrap().clone();
    let expected = [
        "Forecast admit 4 at n4:7000",
        "Do admit 4 at n4:7000",
        "Do remove 4",
        "Forecast remove 4",
    ];
    assert_eq!(asked, expected);
}

#[tokio::test]
async fn the_forecast_of_a_removal_counts_drained_nodes_and_those_that_are_behind() {
    let leaves = MembershipChange {
        change: "leaves".into(),
        voters: vec![1, 2, 3, 4],
        voters_after: vec![2, 3, 4],
        up_after: vec![2, 3, 4],
    };
    for (states, spare, outage) in [
        ([Drained, Drained, Drained, Serving], 0, None),
        ([Drained, Drained, Serving, Serving], 1, None),
        ([Serving, Behind, Serving, Serving], 0, None),
        (
            [Serving, Drained, Drained, Drained],
            0,
            Some("no node takes clients"),
        ),
        (
            [Serving, Behind, Behind, Serving],
            0,
            Some("no majority is ready"),
        ),
    ] {
        let (world, _) = world_of(&states, Ok(leaves.clone())).await;
        let forecast = world.delete("/api/v1/cluster/nodes/1?dry_run=true").await;
        let forecast = forecast.json();
        assert_eq!(forecast["spare_after"], spare, "{states:?}");
        assert_eq!(forecast["outage_after"].as_str(), outage, "{states:?}");
    }
}

/// Node 2 has clients and sessions, or does not answer.
async fn removal(peer: String) -> serde_json::Value {
    let members = BTreeMap::from([(1, "n1:7000".into()), (2, peer.clone())]);
    let world = Setup {
        view: Arc::new(View {
            members,
            membership: Ok(joins()),
            ..View::default()
        }),
        peers: vec![(2, peer)],
        ..Setup::default()
    };
    let world = world.start().await;
    let path = "/api/v1/cluster/nodes/2?dry_run=true";
    world.delete(path).await.json()
}

#[tokio::test]
async fn a_removal_reports_the_data_lost_with_the_node() {
    let loaded = TestNode {
        drain: DrainReply {
            clients: 12,
            offline_sessions: 3,
            offline_with_messages: 2,
            offline_messages: 44,
            ..Default::default()
        },
        ..Default::default()
    };
    let told = removal(serve_peer(2, Arc::new(loaded)).await).await;
    assert_eq!(told["clients"], 12);
    let expected = json!({"sessions": 3, "with_messages": 2, "messages": 44});
    assert_eq!(told["stay_behind"], expected);
    let told = removal(dead_peer().await).await;
    assert_eq!(told["change"], "leaves");
    assert!(
        told["stay_behind"].is_null() && told.get("stay_behind").is_some(),
        "unknown, and not none: {told}"
    );
}

#[tokio::test]
async fn invalid_requests_do_not_reach_the_store() {
    let (world, view) = world(Ok(joins())).await;
    for (path, body, code) in [
        ("4", r#"{"address": "n4"}"#, "invalid_address"),
        ("4", r#"{"address": 7}"#, "invalid_json"),
        ("4", "{}", "invalid_json"),
        ("4", "", "invalid_json"),
        ("0", r#"{"address": "n4:1"}"#, "invalid_node"),
        ("65536", r#"{"address": "n4:1"}"#, "invalid_node"),
        ("x", r#"{"address": "n4:1"}"#, "invalid_node"),
        ("4?dry_run=1", r#"{"address": "n4:1"}"#, "invalid_parameter"),
    ] {
        let refused = put(&world, &format!("/api/v1/cluster/nodes/{path}"), body).await;
        assert_eq!(
            (refused.status, &*refused.code()),
            (400, code),
            "{path} {body}"
        );
    }
    assert_eq!(view.asked.lock().unwrap().len(), 0);
}

#[tokio::test]
async fn each_refusal_has_its_status_and_code() {
    for (code, status) in [
        ("unknown_node", 404),
        ("last_node", 409),
        ("no_quorum", 409),
        ("was_removed", 409),
        ("node_is_up", 409),
    ] {
        let refusal = MembershipError::Refused {
            code: code.into(),
            reason: "why".into(),
        };
        let (world, _) = world(Err(refusal)).await;
        let refused = world.delete("/api/v1/cluster/nodes/2").await;
        assert_eq!((refused.status, &*refused.code()), (status, code));
    }
    let (world, _) = world(Err(MembershipError::Unavailable("no leader".into()))).await;
    let refused = world.delete("/api/v1/cluster/nodes/2").await;
    assert_eq!((refused.status, &*refused.code()), (503, "no_leader"));
}

#[tokio::test]
async fn only_members_are_queried_at_their_current_addresses() {
    let (moved, gone) = (serve_peer(2, Arc::default()).await, "127.0.0.1:1");
    let members = BTreeMap::from([(1, "n1:7000".into()), (2, moved.clone())]);
    let view = View {
        members,
        ..View::default()
    };
    let world = Setup {
        view: Arc::new(view),
        local: Arc::new(TestNode::default()),
        peers: vec![(2, gone.into()), (3, gone.into())],
        ..Setup::default()
    }
    .start()
    .await;
    let rows = world.get("/api/v1/brokers").await;
    let names = rows.column("node_name");
    assert_eq!(names, ["1@n1:7000".to_owned(), format!("2@{moved}")]);
    assert_eq!(world.get("/api/v1/brokers/3").await.status, 404);
}
