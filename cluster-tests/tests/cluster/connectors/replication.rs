//! Connectors beside the commands and readers of ordinary streams.

use std::assert_matches;

use raftmq_cluster_tests::{Cluster, Filter};
use serde_json::json;

use super::{CONNECTORS, add_connector, connector_when, http_target};
use crate::streams::{add_stream, publish_numbers};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_commands_for_streams_reach_no_stream_or_position_of_a_connector() {
    let cluster = Cluster::start(1).await;
    let ((_server, url), http) = (http_target(&cluster).await, cluster.node(1).http());
    add_stream(&cluster, "s", "a").await;
    add_connector(
        &cluster,
        json!({"name": "own", "url": url, "topics": ["a"]}),
    )
    .await;
    add_connector(
        &cluster,
        json!({"name": "named", "url": url, "stream": "s"}),
    )
    .await;
    for name in ["own", "named"] {
        assert_eq!(
            http.post(&format!("{CONNECTORS}/{name}/pause"), &json!({}))
                .await
                .status,
            200
        );
        connector_when(&cluster, 1, name, "paused", |row| row["state"] == "paused").await;
    }
    publish_numbers(&cluster.connect(1, "writer").open().await, "a", 1..=3).await;

    let listed = http.json("/api/v1/streams").await;
    assert_eq!(
        listed["items"].as_array().map(Vec::len),
        Some(1),
        "{listed}"
    );
    let own = "/api/v1/streams/connector%2Fown";
    for answer in [
        http.delete(own).await,
        http.get(&format!("{own}/messages")).await,
    ] {
        assert_matches!(answer.status, 400 | 404, "{answer:?}");
    }
    let reader = cluster.connect(1, "reader").open().await;
    let codes = reader
        .subscribe(&[Filter::new("$stream/connector/own", 1)])
        .await;
    assert!(codes.is_ok_and(|codes| codes[0] >= 0x80));
    for path in [
        "/api/v1/streams/s",
        "/api/v1/streams/s/readers?kind=group&name=connector%2Fnamed",
    ] {
        let answer = http.delete(path).await;
        assert!(
            answer.status == 400 && answer.body.contains("connector"),
            "{answer:?}"
        );
    }
    for name in ["own", "named"] {
        assert_eq!(http.json(&format!("{CONNECTORS}/{name}")).await["lag"], 3);
    }
    assert_eq!(
        http.delete(&format!("{CONNECTORS}/named")).await.status,
        200
    );
    assert_eq!(http.delete("/api/v1/streams/s").await.status, 200);
}
