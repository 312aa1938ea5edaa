//! Answers put together from several nodes, some of which do not answer.

use std::sync::Arc;
use std::time::{Duration, Instant};

use raftmq_api::{Identity, KnownNode};
use raftmq_telemetry::counters::Metric;
use serde_json::json;

use crate::world::{
    Setup, TestNode, View, dead_peer, row, serve_as, serve_peer, session, silent_peer,
};

/// This node, a peer that answers, a silent one and a dead one.
async fn setup() -> Setup {
    let peer = Arc::new(TestNode::with_rows(vec![row(2, "b"), row(2, "d")]));
    let peers = vec![
        (2, serve_peer(2, peer).await),
        (3, silent_peer().await),
        (4, dead_peer().await),
    ];
    let local = Arc::new(TestNode::with_rows(vec![row(1, "a")]));
    let setup = Setup {
        local,
        peers,
        ..Setup::default()
    };
    let mut offline = row(3, "c");
    offline.connected = false;
    for row in [row(1, "a"), row(2, "b"), offline, row(2, "d"), row(4, "e")] {
        setup
            .view
            .sessions
            .lock()
            .unwrap()
            .insert(row.client_id.clone(), session(row));
    }
    setup
}

#[tokio::test]
async fn an_array_names_each_node_that_does_not_answer() {
    let world = setup().await.start().await;
    for path in ["/api/v1/brokers", "/api/v1/nodes"] {
        let rows = world.get(path).await.json();
        assert_eq!(rows.as_array().unwrap().len(), 4, "{path}");
        for (i, id) in [(0, 1), (1, 2), (2, 3), (3, 4)] {
            assert_eq!(rows[i]["node_id"], id);
            assert_eq!(rows[i]["error"].is_string(), id > 2, "{path} {id}");
        }
        let dead = &rows[3];
        let address = dead["node_name"].as_str().unwrap().strip_prefix("4@");
        assert!(address.unwrap().starts_with("127.0.0.1:"), "{path}: {dead}");
        assert_eq!(dead["running"], false, "{path}");
        assert_eq!(dead.as_object().unwrap().len(), 5, "{path}");
    }
    for path in ["/api/v1/stats", "/api/v1/metrics"] {
        let rows = world.get(path).await.json();
        assert_eq!(rows[1]["node"]["id"], 2);
        assert_eq!(rows[2]["node"]["id"], 3);
        assert!(
            rows[1]["error"].is_null() && rows[2]["error"].is_string(),
            "{path}"
        );
    }
}

#[tokio::test]
async fn sums_cover_reachable_nodes_and_name_the_others() {
    let world = setup().await.start().await;
    let metrics = world.get("/api/v1/metrics/sum").await;
    assert_eq!(metrics.json()[Metric::MessagesPublish.name()], 20);
    assert_eq!(metrics.header("x-unreachable-nodes"), Some("3,4"));
    let stats = world.get("/api/v1/stats/sum").await;
    assert_eq!(stats.header("x-unreachable-nodes"), Some("3,4"));
    let stats = stats.json();
    assert_eq!(stats["stats"]["connections.count"], 4);
    assert_eq!(stats["stats"]["routes.count"], 7);
    assert_eq!(stats["stats"]["sessions.count"], 5, "also those of 3 and 4");
    assert_eq!(stats["nodes"]["2"]["status"], "Running");
    assert!(stats["nodes"]["3"]["error"].is_string());
}

#[tokio::test]
async fn one_node_that_does_not_answer_is_503() {
    let world = setup().await.start().await;
    for resource in ["brokers", "nodes", "stats", "metrics"] {
        assert_eq!(
            world.get(&format!("/api/v1/{resource}/2")).await.status,
            200
        );
        for id in [3, 4] {
            let reply = world.get(&format!("/api/v1/{resource}/{id}")).await;
            assert_eq!(
                (reply.status, reply.code().as_str()),
                (503, "node_unreachable")
            );
        }
    }
}

#[tokio::test]
async fn clients_of_nodes_that_do_not_answer_come_from_the_table() {
    let world = setup().await.start().await;
    let reply = world.get("/api/v1/clients").await;
    assert_eq!(reply.column("clientid"), ["a", "b", "c", "d", "e"]);
    assert_eq!(reply.column("node_id"), ["1", "2", "3", "2", "4"]);
    // The table lists "e" as connected, but its node is down.
    assert_eq!(
        reply.column("connected"),
        ["true", "true", "false", "true", "false"]
    );
    assert_eq!(
        reply.column("node_answers"),
        ["true", "true", "false", "true", "false"]
    );
    assert_eq!(reply.header("x-unreachable-nodes"), Some("3,4"));
    for (query, expected) in [
        ("connected=false", vec!["c", "e"]),
        ("connected=true", vec!["a", "b", "d"]),
        ("connected=true&_limit=2&_total=true", vec!["a", "b"]),
        // Queue lengths on unreachable nodes are unknown, so they match neither bound.
        ("_lte_mqueue_len=9", vec!["a", "b", "d"]),
        ("_gte_mqueue_len=1", vec![]),
        ("_sort=-mqueue_len", vec!["a", "b", "c", "d", "e"]),
    ] {
        let reply = world.get(&format!("/api/v1/clients?{query}")).await;
        assert_eq!(reply.column("clientid"), expected, "{query}");
        assert_eq!(reply.header("x-unreachable-nodes"), Some("3,4"), "{query}");
        let total = query.contains("_total").then_some("3");
        assert_eq!(reply.header("x-total-count"), total, "{query}");
    }
}

#[tokio::test]
async fn a_client_is_asked_from_its_node_or_shown_from_the_table() {
    let world = setup().await.start().await;
    let asked = world.get("/api/v1/clients/b").await.json();
    assert_eq!(
        (&asked["node_id"], &asked["node_answers"]),
        (&json!(2), &json!(true))
    );
    for (client_id, node_id) in [("c", "3"), ("e", "4")] {
        let silent = world.get(&format!("/api/v1/clients/{client_id}")).await;
        assert_eq!(silent.status, 200, "{client_id}");
        assert_eq!(silent.header("x-unreachable-nodes"), Some(node_id));
        let client = silent.json();
        assert_eq!(client["connected"], false, "{client_id}");
        assert_eq!(client["node_answers"], false, "{client_id}");
    }
}

/// Without a majority, the table cannot record that a node is down.
#[tokio::test]
async fn without_a_majority_clients_of_silent_nodes_are_not_online() {
    let mut setup = setup().await;
    let sessions = std::mem::take(&mut *setup.view.sessions.lock().unwrap());
    setup.view = Arc::new(View {
        sessions: sessions.into(),
        not_ready: Some("there is no contact with a majority of the cluster"),
        ..View::default()
    });
    let world = setup.start().await;
    for (client_id, online, unreachable) in [("b", "true", None), ("e", "false", Some("4"))] {
        let reply = world
            .get(&format!("/api/v1/clients/{client_id}/online"))
            .await;
        assert_eq!(reply.body, online, "{client_id}");
        assert_eq!(
            reply.header("x-unreachable-nodes"),
            unreachable,
            "{client_id}"
        );
    }
    let connected = world.get("/api/v1/clients?connected=true").await;
    assert_eq!(connected.column("clientid"), ["a", "b", "d"]);
}

#[tokio::test]
async fn a_node_that_only_the_table_knows_is_asked_at_its_address_there() {
    let address = serve_peer(7, Arc::new(TestNode::default())).await;
    let nodes = vec![
        KnownNode {
            id: 7,
            rpc_address: address.clone(),
            is_up: true,
            drain: None,
        },
        KnownNode {
            id: 8,
            rpc_address: "no address".into(),
            is_up: true,
            drain: None,
        },
    ];
    let view = Arc::new(View {
        nodes,
        ..View::default()
    });
    let world = Setup {
        view,
        ..Setup::default()
    }
    .start()
    .await;
    let rows = world.get("/api/v1/brokers").await.json();
    assert_eq!(rows[1]["node_name"], json!(format!("7@{address}")));
    assert_eq!(rows[2]["node_id"], 8);
    assert!(rows[2]["error"].is_string());
}

#[tokio::test]
async fn a_peer_of_another_cluster_or_with_another_id_is_refused() {
    let other = Identity::new(2);
    other.set_cluster_id("another");
    let node = || Arc::new(TestNode::default());
    let peers = vec![
        (2, serve_as(Arc::new(other), node()).await),
        (3, serve_peer(33, node()).await),
        (4, serve_as(Arc::new(Identity::new(4)), node()).await),
    ];
    let world = Setup {
        peers,
        ..Setup::default()
    }
    .start()
    .await;
    let rows = world.get("/api/v1/brokers").await.json();
    for (row, reason) in [
        (1, "another cluster"),
        (2, "this is node 33"),
        (3, "not joined"),
    ] {
        let error = rows[row]["error"].as_str().unwrap();
        assert!(error.contains(reason), "{error}");
    }
}

#[tokio::test]
async fn a_list_larger_than_one_message_arrives_whole() {
    let mut large = row(2, "");
    large.will = Some(raftmq_api::node::WillRow {
        message: vec![7; 40_000].into(),
        ..Default::default()
    });
    let rows = (0..300).map(|i| {
        let mut row = large.clone();
        row.client_id = format!("c{i:03}");
        row
    });
    let rows: Vec<_> = rows.collect();
    let peer = Arc::new(TestNode::with_rows(rows.clone()));
    let peers = vec![(2, serve_peer(2, peer).await)];
    let mut setup = Setup {
        peers,
        ..Setup::default()
    };
    let sessions = rows
        .into_iter()
        .map(|row| (row.client_id.clone(), session(row)));
    setup.view.sessions.lock().unwrap().extend(sessions);
    setup.config.peer_timeout = Duration::from_secs(20);
    let reply = setup.start().await.get("/api/v1/clients").await;
    assert_eq!(reply.json().as_array().unwrap().len(), 300);
    assert_eq!(reply.header("x-unreachable-nodes"), None);
}

/// The timeout for peers is longer than the test, so a request that waits for the silent node fails it.
#[tokio::test]
async fn a_node_that_is_declared_down_is_shown_if_it_runs_and_skipped_if_it_is_silent() {
    const DEADLINE: Duration = Duration::from_secs(30);
    let mut setup = setup().await;
    setup.config.peer_timeout = 100 * DEADLINE;
    let down = |(id, address): &(u64, String)| KnownNode {
        id: *id,
        rpc_address: address.clone(),
        is_up: false,
        drain: None,
    };
    Arc::get_mut(&mut setup.view).unwrap().nodes = setup.peers.iter().map(down).collect();
    let world = setup.start().await;
    let asking = async {
        while world.get("/api/v1/nodes").await.column("running")
            != ["true", "true", "false", "false"]
        {}
        for path in ["clients", "stats/sum", "metrics/prometheus", "routes"] {
            let reply = world.get(&format!("/api/v1/{path}")).await;
            let named = reply.header("x-unreachable-nodes").unwrap();
            assert!(named.ends_with("3,4"), "{path}: {named}");
        }
    };
    tokio::time::timeout(DEADLINE, asking).await.unwrap();
}

#[tokio::test]
async fn a_slow_search_gets_its_rows_or_an_error_and_blames_no_node() {
    for (search_seconds, request_seconds, status) in [(3, 60, 200), (600, 1, 503)] {
        let slow = |row| {
            Arc::new(TestNode {
                search_time: Duration::from_secs(search_seconds),
                ..TestNode::with_rows(vec![row])
            })
        };
        let mut setup = setup().await;
        setup.local = slow(row(1, "a"));
        setup.peers = vec![(2, serve_peer(2, slow(row(2, "b"))).await)];
        setup.config.request_timeout = Duration::from_secs(request_seconds);
        assert!(setup.local.search_time > setup.config.peer_timeout);
        let world = setup.start().await;
        let reply = world
            .get("/api/v1/clients?connected=true&_sort=mqueue_len")
            .await;
        assert_eq!(
            (reply.status, reply.header("x-unreachable-nodes")),
            (status, None)
        );
        match status {
            200 => assert_eq!(reply.column("clientid"), ["a", "b"]),
            _ => assert_eq!(reply.code(), "answer_timeout"),
        }
    }
}

mod long {
    use super::*;

    #[tokio::test]
    #[ignore = "long: scripts/test --long runs it"]
    async fn nodes_are_asked_at_the_same_time_each_with_a_deadline() {
        let mut setup = setup().await;
        setup.peers.push((5, silent_peer().await));
        setup.peers.push((6, silent_peer().await));
        let world = setup.start().await;
        let start = Instant::now();
        assert_eq!(
            world
                .get("/api/v1/brokers")
                .await
                .json()
                .as_array()
                .unwrap()
                .len(),
            6
        );
        assert!(
            start.elapsed() < Duration::from_secs(4),
            "{:?}",
            start.elapsed()
        );
    }
}

#[tokio::test]
async fn routes_without_a_lease_are_marked_although_each_peer_answers() {
    for (not_ready, mark) in [(None, None), (Some("no lease"), Some("2"))] {
        let setup = Setup {
            view: Arc::new(View {
                not_ready,
                ..View::default()
            }),
            peers: vec![(2, serve_peer(2, Arc::new(TestNode::default())).await)],
            ..Setup::default()
        };
        let reply = setup.start().await.get("/api/v1/routes").await;
        assert_eq!(reply.header("x-unreachable-nodes"), mark);
    }
}
