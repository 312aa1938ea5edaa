//! Three nodes of the last release are upgraded one by one, under load.

mod defaults;
mod features;
mod held;
mod load;
mod mixed;

use std::collections::BTreeSet;

use raftmq_cluster_tests::{Cluster, START, Setup, eventually};
use serde_json::{Value, json};

use self::features::Features;
use self::load::Load;
use super::program::{Program, RELEASED_VERSION};

const TODAY: &str = env!("CARGO_PKG_VERSION");

/// The nodes in the order of their restarts, each with its next program. Node 1 also goes back once, which is possible
/// until the last node is upgraded.
const STEPS: [(u64, Program); 5] = [
    (1, Program::Present),
    (1, Program::Released),
    (1, Program::Present),
    (2, Program::Present),
    (3, Program::Present),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: scripts/test --long runs it"]
async fn a_cluster_with_accounts_streams_and_connectors_loses_nothing() {
    upgrade_in_turn(three_nodes()).await;
}

/// Such a cluster has another format of the queues, and the hash that the nodes compare covers the format.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: scripts/test --long runs it"]
async fn a_cluster_without_backlogs_on_disk_loses_nothing() {
    upgrade_in_turn(three_nodes().queues_in_memory()).await;
}

fn three_nodes() -> Setup {
    // The queue of the offline subscriber must hold the whole run.
    Setup::nodes(3)
        .allow_anonymous()
        .set("RAFTMQ_MQTT_MAX_QUEUED_MESSAGES", "1000000")
}

/// Takes the [`STEPS`], and checks the running nodes before, during and after each restart.
async fn upgrade_in_turn(setup: Setup) {
    let mut cluster = Program::Released.start(setup).await;
    let all = cluster.ids();
    let mut features = Features::add(&cluster).await;
    let mut load = Load::start(&cluster).await;
    Features::add_readers(&cluster, &mut load).await;
    let mut check = async |cluster: &Cluster, running: &[u64]| {
        let acknowledged = load.flows().await;
        features.work(cluster, running, acknowledged).await;
    };
    check(&cluster, &all).await;
    for (id, program) in STEPS {
        println!("node {id} gets the program {program:?}");
        if id == 3 {
            doctor_names_the_last_old_node(&cluster).await;
        }
        stop(&mut cluster, id).await;
        check(&cluster, &cluster.others(id)).await;
        program.install(cluster.node_mut(id));
        cluster.start_all();
        cluster.all_ready().await;
        check(&cluster, &all).await;
        replicas_agree(&cluster).await;
    }
    let published = load.finish(&cluster, &all).await;
    features.finish(&cluster, published).await;
    is_complete(&cluster).await;
}

async fn stop(cluster: &mut Cluster, id: u64) {
    let exit = cluster.node_mut(id).sigterm_and_wait(START).await;
    assert_eq!(exit.code, Some(0), "node {id}");
}

/// All nodes use the newest protocol, and have the same state.
async fn is_complete(cluster: &Cluster) {
    eventually("the newest protocol", START, async || {
        let overview = cluster.node(1).http().try_json("/api/v1/cluster").await?;
        let nodes = overview["nodes"].as_array().expect("a list");
        let uses_newest = |node: &Value| {
            node["protocol_in_use"].is_u64() && node["protocol_in_use"] == node["protocol_version"]
        };
        let is_raised = nodes.iter().all(uses_newest);
        is_raised.then_some(()).ok_or(overview.to_string())
    })
    .await;
    for node in cluster.nodes() {
        assert!(!node.log_text().contains("panicked"), "node {}", node.id());
    }
    for code in ["version_differs", "protocol_differs"] {
        assert_eq!(finding(cluster, code).await, Ok(None));
    }
    replicas_agree(cluster).await;
}

/// Each node finds the tables and the queues of all nodes equal. Only a comparison that lacks a hash is repeated.
async fn replicas_agree(cluster: &Cluster) {
    for node in cluster.nodes() {
        eventually("the hashes of all nodes", START, async || {
            let answer = node.http().try_json("/api/v1/cluster/consistency").await?;
            for replicas in [&answer["nodes"], &answer["queues"]["nodes"]] {
                let rows = replicas.as_array().expect("a list").iter();
                let hashes = BTreeSet::from_iter(rows.filter_map(|row| row["hash"].as_str()));
                assert!(hashes.len() <= 1, "the replicas differ: {answer}");
            }
            let is_consistent = answer["consistent"] == true;
            is_consistent.then_some(()).ok_or(answer.to_string())
        })
        .await;
    }
}

async fn doctor_names_the_last_old_node(cluster: &Cluster) {
    let expected = json!([
        {"node_id": 1, "value": TODAY},
        {"node_id": 2, "value": TODAY},
        {"node_id": 3, "value": RELEASED_VERSION},
    ]);
    eventually(
        "the finding version_differs",
        START,
        async || match finding(cluster, "version_differs").await? {
            Some(found) if found["evidence"]["values"] == expected => Ok(()),
            other => Err(format!("{other:?}")),
        },
    )
    .await;
}

async fn finding(cluster: &Cluster, code: &str) -> Result<Option<Value>, String> {
    let http = cluster.node(1).http();
    let report = http.try_json("/api/v1/cluster/doctor").await?;
    let findings = report["findings"].as_array().expect("a list");
    Ok(findings.iter().find(|found| found["code"] == code).cloned())
}
