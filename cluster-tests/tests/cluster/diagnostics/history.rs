//! Findings, leaders and states have a start and an end, which survive restarts.

use raftmq_cluster_tests::{Cluster, START, eventually};
use serde_json::Value;

use super::{printed, prints};

const PATH: &str = "/api/v1/cluster/history";

/// Waits until a node's history has such an episode. Nobody asks the doctor meanwhile.
async fn episode(
    cluster: &Cluster,
    asked: u64,
    code: &str,
    fits: impl Fn(&Value) -> bool,
) -> Value {
    eventually(code, 2 * START, async || {
        let history = cluster.node(asked).http().try_json(PATH).await?;
        let mut episodes = history["episodes"].as_array().into_iter().flatten();
        let found = episodes.find(|row| row["code"] == code && fits(row));
        found.cloned().ok_or(history.to_string())
    })
    .await
}

fn is_ongoing_for(row: &Value, observers: usize) -> bool {
    row["end_ms"].is_null() && row["seen_by"].as_array().map(Vec::len) == Some(observers)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_death_of_the_leader_has_a_start_and_an_end_also_after_a_roll_out() {
    let mut cluster = Cluster::start(3).await;
    let led = episode(&cluster, 1, "leader", |row| is_ongoing_for(row, 3)).await;
    let from_ms = cluster.node(1).http().json(PATH).await["from_ms"].take();
    let dead = led["node_id"].as_u64().expect("a node");
    let survivor = cluster.others(dead)[0];
    cluster.node_mut(dead).kill9();
    episode(&cluster, survivor, "leader", |row| {
        row["node_id"] != dead && is_ongoing_for(row, 2)
    })
    .await;
    let is_open = |row: &Value| row["node_id"] == dead && is_ongoing_for(row, 2);
    episode(&cluster, survivor, "unreachable", is_open).await;
    let start_ms =
        episode(&cluster, survivor, "node_unreachable", is_open).await["start_ms"].take();
    let doctor = cluster
        .node(survivor)
        .http()
        .json("/api/v1/cluster/doctor")
        .await;
    assert_eq!(doctor["findings"][0]["since_ms"], start_ms, "{doctor}");

    cluster.node_mut(dead).start();
    cluster.all_ready().await;
    let has_ended =
        |row: &Value| row["start_ms"] == start_ms && row["end_ms"].as_u64() > start_ms.as_u64();
    let ended = episode(&cluster, dead, "node_unreachable", has_ended).await;
    for id in cluster.ids() {
        cluster.node_mut(id).sigterm_and_wait(START).await;
        cluster.node_mut(id).start();
        cluster.all_ready().await;
    }
    episode(&cluster, dead, "node_unreachable", |row| *row == ended).await;
    assert_eq!(
        cluster.node(dead).http().json(PATH).await["from_ms"],
        from_ms
    );
    let incidents = eventually("the planned stops", START, async || {
        let mut history = cluster.node(dead).http().try_json(PATH).await?;
        let mut rows = history["incidents"]
            .take()
            .as_array()
            .cloned()
            .unwrap_or_default();
        rows.retain(|row| row["kind"] == "absence");
        // On a busy machine, the stop of the dead node can begin before the others have seen its return.
        let is_planned = |id: &u64| {
            let latest = rows.iter().find(|row| row["node_id"] == *id);
            latest.is_some_and(|row| row["code"] == "planned_stop" && row["severity"] == "notice")
        };
        match cluster.others(dead).iter().all(is_planned) {
            true => Ok(rows),
            false => Err(format!("{rows:?}")),
        }
    })
    .await;
    let mut deaths = incidents.iter().filter(|row| {
        row["node_id"] == dead
            && row["start_ms"].as_u64() <= start_ms.as_u64()
            && row["end_ms"]
                .as_u64()
                .is_none_or(|end_ms| Some(end_ms) > start_ms.as_u64())
    });
    let death = deaths.next().expect("an incident");
    assert_eq!(
        (death["severity"].as_str(), deaths.next()),
        (Some("critical"), None)
    );
    let is_copied = |row: &Value| row["seen_by"].as_array().map(Vec::len) > Some(1);
    episode(&cluster, dead, "node_stop_requested", is_copied).await;
    let expected = ["History since", "critical: Node ", "was stopped on purpose"];
    prints(&cluster, "doctor --verbose", &expected).await;
    assert!(!printed(&cluster, "doctor").await.contains("History since"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_records_its_own_downtime_and_starts_with_a_damaged_timeline() {
    let mut cluster = Cluster::start(1).await;
    let file = cluster.node(1).data_dir().join("timeline");
    eventually("the file", START, async || {
        std::fs::metadata(&file).map_err(|error| error.to_string())
    })
    .await;
    cluster.node_mut(1).restart();
    episode(&cluster, 1, "unreachable", |row| row["end_ms"].is_u64()).await;

    cluster.node_mut(1).kill9();
    std::fs::write(&file, "raftmq timeline 1\ncut").expect("a file");
    cluster.node_mut(1).start();
    episode(&cluster, 1, "leader", |row| is_ongoing_for(row, 1)).await;
    assert!(file.with_extension("damaged").exists());
}
