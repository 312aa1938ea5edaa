//! The cost of a stream for other topics. Both counts are of the same node, so any compiler will do.

use raftmq_cluster_tests::{CountedNodes, eventually, needed_program, release_binary};
use serde_json::json;

use super::accounts::per_delivery;
use crate::cost::instructions::PAIRS;
use crate::cost::instructions::traffic::{SLOW, Traffic};

/// The noise of the count.
const WORSE_MAX_PERCENT: f64 = 3.0;

#[tokio::test]
#[ignore = "long: scripts/test --long runs it"]
async fn a_stream_costs_other_topics_nothing() {
    if needed_program("valgrind").is_none() {
        return;
    }
    let scenario = PAIRS;
    let mut nodes = CountedNodes::single(&release_binary()).await;
    let mut traffic = Traffic::connect(&nodes, scenario).await;
    nodes.instrument().await;
    let without = per_delivery(&mut nodes, &mut traffic, scenario.rounds).await;

    nodes.stop_instrumenting().await;
    // The filters share levels with the topics of the traffic, and match none.
    let topics = [format!("{}/+/kept", scenario.name), "+/kept/#".into()];
    let stream = json!({"name": "kept", "topics": topics});
    let http = nodes.first().http();
    eventually("a stream", SLOW, async || {
        let answer = http.post("/api/v1/streams", &stream).await;
        let exists = http.get("/api/v1/streams/kept").await.status == 200;
        exists.then_some(()).ok_or(answer.body)
    })
    .await;
    nodes.instrument().await;
    let with = per_delivery(&mut nodes, &mut traffic, scenario.rounds).await;
    println!("instructions of a PUBLISH: {without:.0} without streams, {with:.0} beside a stream");
    assert!(with <= without * (1.0 + WORSE_MAX_PERCENT / 100.0));
}
