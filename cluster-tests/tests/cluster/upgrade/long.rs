//! Three nodes of a released program are upgraded one by one, under load.
//!
//! `cluster-tests/released-program.sh` builds the programs, which takes minutes the first time.

mod features;
mod load;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use raftmq_cluster_tests::{Cluster, START, Setup, eventually, raftmq_binary};
use serde_json::{Value, json};

use self::features::Features;
use self::load::Load;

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

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Program {
    Released,
    Present,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: scripts/test --long runs it"]
async fn a_cluster_of_34d1315_loses_nothing() {
    let mut upgrade = Upgrade::from("34d1315", "0.2.0").await;
    let mut load = Load::start(&upgrade.cluster).await;
    upgrade.roll(async |_, _| _ = load.flows().await).await;
    load.finish(&upgrade.cluster).await;
    upgrade.is_complete().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: scripts/test --long runs it"]
async fn a_cluster_of_127ce49f_with_accounts_streams_and_connectors_loses_nothing() {
    with_all_features(Upgrade::from("127ce49f", "0.2.0").await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: scripts/test --long runs it"]
async fn a_cluster_of_0dd0e25c_with_accounts_streams_and_connectors_loses_nothing() {
    with_all_features(Upgrade::from("0dd0e25c", "0.3.0").await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: scripts/test --long runs it"]
async fn a_cluster_of_af6ea831_with_accounts_streams_and_connectors_loses_nothing() {
    with_all_features(Upgrade::from("af6ea831", "0.4.0").await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: scripts/test --long runs it"]
async fn a_cluster_of_48640ff9_with_accounts_streams_and_connectors_loses_nothing() {
    with_all_features(Upgrade::from("48640ff9", "0.5.0").await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: scripts/test --long runs it"]
async fn a_cluster_of_1ad730dd_with_accounts_streams_and_connectors_loses_nothing() {
    with_all_features(Upgrade::from("1ad730dd", "0.6.0").await).await;
}

async fn with_all_features(mut upgrade: Upgrade) {
    let mut features = Features::add(&upgrade.cluster).await;
    let mut load = Load::start(&upgrade.cluster).await;
    Features::add_readers(&upgrade.cluster, &mut load).await;
    let check = async |cluster: &Cluster, running: &[u64]| {
        let acknowledged = load.flows().await;
        features.work(cluster, running, acknowledged).await;
    };
    upgrade.roll(check).await;
    let published = load.finish(&upgrade.cluster).await;
    features.finish(&upgrade.cluster, published).await;
    upgrade.is_complete().await;
}

struct Upgrade {
    cluster: Cluster,
    released: PathBuf,
    /// The version that the released program reports.
    version: &'static str,
    /// For each node, the length of its log at its latest start, bytes.
    log_starts: BTreeMap<u64, usize>,
}

impl Upgrade {
    /// Starts three nodes of this commit.
    async fn from(commit: &str, version: &'static str) -> Self {
        let released = released_program(commit);
        // The queue of the offline subscriber must hold the whole run.
        let setup = Setup::nodes(3).set("RAFTMQ_MQTT_MAX_QUEUED_MESSAGES", "1000000");
        let mut cluster = setup.build();
        for id in cluster.ids() {
            cluster.node_mut(id).set_program(&released);
        }
        cluster.start_all();
        cluster.all_ready().await;
        cluster.links_up().await;
        Self {
            cluster,
            released,
            version,
            log_starts: BTreeMap::new(),
        }
    }

    /// Takes the [`STEPS`]. Calls `check` with the running nodes before, during and after each restart.
    async fn roll(&mut self, mut check: impl AsyncFnMut(&Cluster, &[u64])) {
        let cluster = &mut self.cluster;
        check(cluster, &cluster.ids()).await;
        for (id, program) in STEPS {
            println!("node {id} gets the program {program:?}");
            if id == 3 {
                doctor_names_the_last_old_node(cluster, self.version).await;
            }
            let exit = cluster.node_mut(id).sigterm_and_wait(START).await;
            assert_eq!(exit.code, Some(0), "node {id}");
            self.log_starts.insert(id, exit.log.len());
            check(cluster, &cluster.others(id)).await;
            cluster.node_mut(id).set_program(match program {
                Program::Released => &self.released,
                Program::Present => raftmq_binary(),
            });
            cluster.start_all();
            cluster.all_ready().await;
            check(cluster, &cluster.ids()).await;
        }
    }

    /// All nodes use the present protocol, and have the same state.
    async fn is_complete(&self) {
        let http = self.cluster.node(1).http();
        let overview = http.json("/api/v1/cluster").await;
        let newest = &overview["nodes"][0]["protocol_version"];
        let settled = format!("is settled: older nodes cannot join version={newest}");
        for node in self.cluster.nodes() {
            eventually(&settled, START, async || {
                let log = node.log_text();
                assert!(!log.contains("panicked"), "node {}", node.id());
                // A released program can have logged the same line.
                let has_line = log[self.log_starts[&node.id()]..].contains(&settled);
                has_line.then_some(()).ok_or(format!("node {}", node.id()))
            })
            .await;
        }
        for code in ["version_differs", "protocol_differs"] {
            assert_eq!(finding(&self.cluster, code).await, Ok(None));
        }
        eventually("equal replicas", START, async || {
            let answer = http.try_json("/api/v1/cluster/consistency").await?;
            let is_equal = answer["consistent"] == true;
            is_equal.then_some(()).ok_or(answer.to_string())
        })
        .await;
    }
}

async fn doctor_names_the_last_old_node(cluster: &Cluster, version: &str) {
    let expected = json!([
        {"node_id": 1, "value": TODAY},
        {"node_id": 2, "value": TODAY},
        {"node_id": 3, "value": version},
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
    Ok(findings.iter().find(|it| it["code"] == code).cloned())
}

pub(crate) fn released_program(commit: &str) -> PathBuf {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("released-program.sh");
    let mut command = Command::new(script);
    let output = command.arg(commit).stderr(Stdio::inherit()).output();
    let output = output.expect("the script starts");
    assert!(output.status.success(), "no program of {commit}");
    String::from_utf8_lossy(&output.stdout).trim_end().into()
}
