//! The log filter of running nodes, changed by `raftmq ctl log`, the HTTP API and SIGHUP.

use raftmq_cluster_tests::{Cluster, SOON, Setup, eventually};
use serde_json::{Value, json as object};

use super::{ctl, json, rows, shown};

const CONFIGURED: &str = "info,openraft=off";
/// Raft writes such lines all the time.
const VERBOSE: &str = "info,openraft=debug";

async fn filters(cluster: &Cluster) -> Vec<Value> {
    let nodes = json(cluster, 1, &["log"]).await;
    let nodes = nodes.as_array().expect("rows").iter();
    nodes.map(|node| node["filter"].clone()).collect()
}

/// Waits until the log has this text at least so many times.
async fn logged(cluster: &Cluster, node: u64, text: &str, times: usize) {
    eventually(text, SOON, async || {
        match cluster.node(node).log_text().matches(text).count() {
            found if found >= times => Ok(()),
            found => Err(format!("{found} times")),
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_node_changes_the_filter_of_one_node_or_of_all() {
    let mut cluster = Cluster::start(3).await;
    cluster.links_up().await;
    let table = shown(&cluster, 1, &["log", VERBOSE, "--node", "2"]).await;
    assert_eq!(rows(&table), [["2", VERBOSE, CONFIGURED, "restart"]]);
    assert_eq!(filters(&cluster).await, [CONFIGURED, VERBOSE, CONFIGURED]);
    logged(&cluster, 2, "DEBUG", 1).await;
    assert!(!cluster.node(1).log_text().contains("DEBUG"));
    shown(&cluster, 3, &["log", "--reset", "--node", "2"]).await;
    let second = json(&cluster, 1, &["log", "--node", "2"]).await;
    assert_eq!(second[0]["filter"], CONFIGURED);

    // The first change is logged before it silences the log. The second one shows that the log is silent.
    shown(&cluster, 1, &["log", "off"]).await;
    shown(&cluster, 1, &["log", "error"]).await;
    assert_eq!(filters(&cluster).await, ["error"; 3]);
    let log = cluster.node(3).log_text();
    assert_eq!(log.matches("has a new filter").count(), 1, "{log}");

    cluster.node_mut(3).kill9();
    let partial = ctl(&cluster, 1, &["log", "--reset"]).await;
    assert_eq!(partial.code, Some(1), "{partial:?}");
    assert!(partial.stderr.contains("failed on node 3"), "{partial:?}");
    let filters: Vec<_> = rows(&partial.stdout).iter().map(|row| row[1]).collect();
    assert_eq!(filters, [CONFIGURED; 2]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_filter_ends_with_its_time_and_an_invalid_one_changes_nothing() {
    let cluster = Cluster::start(1).await;
    let set = json(&cluster, 1, &["log", "warn", "--for", "1s"]).await;
    assert_eq!(set[0]["filter"], "warn");
    assert!(set[0]["until_ms"].is_u64(), "{set}");
    logged(&cluster, 1, "cause=\"time limit\"", 1).await;
    for body in [
        object!({"filter": "inof"}),
        object!({"filter": "debug", "duration_seconds": 0}),
        object!({"filter": "debug", "duration": 5}),
    ] {
        for path in ["/api/v1/log", "/api/v1/log/1"] {
            let answer = cluster.node(1).http().put_json(path, &body).await;
            assert_eq!(answer.status, 400, "{body}: {answer:?}");
        }
    }
    for wrong in [
        &["log", "inof"][..],
        &["log", "--for", "1s"],
        &["log", "warn", "--reset"],
    ] {
        assert_eq!(ctl(&cluster, 1, wrong).await.code, Some(2), "{wrong:?}");
    }
    assert_eq!(filters(&cluster).await, [CONFIGURED]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sighup_applies_only_a_new_and_valid_filter_of_the_file() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let setup = Setup::nodes(1).set("RAFTMQ_CONFIG", &file.path().display().to_string());
    let cluster = setup.start().await;
    let typed = "raftmq=info";
    shown(&cluster, 1, &["log", typed]).await;
    let steps = [(CONFIGURED, typed), ("inof", typed), (VERBOSE, VERBOSE)];
    for (step, (written, in_effect)) in steps.into_iter().enumerate() {
        std::fs::write(file.path(), format!("[log]\nfilter = '{written}'\n")).expect("written");
        cluster.node(1).sighup();
        logged(&cluster, 1, "SIGHUP: done", step + 1).await;
        assert_eq!(filters(&cluster).await, [in_effect], "{written}");
    }
    logged(&cluster, 1, "the log keeps its filter", 1).await;
    logged(&cluster, 1, "DEBUG", 1).await;
    let reset = json(&cluster, 1, &["log", "--reset"]).await;
    assert_eq!(reset[0]["filter"], VERBOSE);
}
