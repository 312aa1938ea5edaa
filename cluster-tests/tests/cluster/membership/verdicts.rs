//! Every reader of the cluster's health gives the verdict that a real client confirms.

use std::fmt::Debug;
use std::time::Duration;

use futures::future::join_all;
use raftmq_cluster_tests::{Cluster, LinkState, START, Setup, eventually, run_program};
use serde_json::json;

use self::Condition::{Behind, Dead, Drained, Up};
use super::drain::{becomes, drain};

/// A message of this size does not pass a choked link.
const LARGE_BYTES: usize = 64 << 10;
/// A client that gets no PUBACK in this time counts as not served. A served one may try again.
const PROBE_TIME: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Condition {
    Up,
    Drained,
    Behind,
    Dead,
}

/// The conditions of nodes 1 to 3.
#[derive(Clone, Copy, Debug)]
struct Case([Condition; 3]);

impl Case {
    fn nodes(self, wanted: &[Condition]) -> Vec<u64> {
        let nodes = (1..)
            .zip(self.0)
            .filter(|(_, condition)| wanted.contains(condition));
        nodes.map(|(id, _)| id).collect()
    }

    fn has_quorum(self) -> bool {
        self.nodes(&[Up, Drained]).len() >= 2
    }

    fn serves(self) -> bool {
        self.has_quorum() && self.0.contains(&Up)
    }

    fn without(mut self, id: u64) -> Self {
        self.0[id as usize - 1] = Dead;
        self
    }
}

/// Three nodes, and an offline session that makes each message to `kept` durable.
pub(super) async fn start(setup: Setup) -> Cluster {
    let cluster = setup.linked().start().await;
    let keeper = cluster.connect(1, "keeper").persistent().open().await;
    keeper.subscribed("kept", 1).await;
    keeper.disconnect().await;
    cluster
}

/// Lets a node miss a message that it cannot fetch until the links heal.
pub(super) async fn leave_behind(cluster: &Cluster, id: u64) {
    cluster.set_links_of(id, LinkState::Cut);
    let other = cluster.node(cluster.others(id)[0]).http();
    let message = json!({"topic": "kept", "qos": 1, "payload": "m".repeat(LARGE_BYTES)});
    eventually("the others go on", START, async || {
        let answer = other.post("/api/v1/mqtt/publish", &message).await;
        (answer.status == 200).then_some(()).ok_or(answer.body)
    })
    .await;
    cluster.set_links_of(id, LinkState::Choked);
}

async fn arrange(case: Case) -> Cluster {
    let mut cluster = start(Setup::nodes(3)).await;
    for id in case.nodes(&[Drained]) {
        drain(&cluster, 1, id, "clients_per_second=100").await;
        becomes(&cluster, 1, id, "drained").await;
    }
    // No majority can miss a committed message. Further nodes fall behind the next one, which the probe sends.
    if let [first, further @ ..] = &case.nodes(&[Behind])[..] {
        leave_behind(&cluster, *first).await;
        for id in further {
            cluster.set_links_of(*id, LinkState::Choked);
        }
    }
    for id in case.nodes(&[Dead]) {
        cluster.node_mut(id).kill9();
    }
    cluster
}

/// Whether a persistent client gets its CONNACK, and the PUBACK of a durable message.
async fn is_served(cluster: &Cluster, id: u64) -> bool {
    let probe = async {
        let connect = cluster.connect(id, &format!("probe-{id}")).persistent();
        let client = connect.try_open().await.ok()?;
        client
            .publish("kept", 1, vec![0_u8; LARGE_BYTES])
            .await
            .ok()
    };
    matches!(tokio::time::timeout(PROBE_TIME, probe).await, Ok(Some(0)))
}

fn agrees<T: PartialEq + Debug>(
    reader: &str,
    found: T,
    expected: T,
    answer: &dyn Debug,
) -> Result<(), String> {
    (found == expected)
        .then_some(())
        .ok_or_else(|| format!("{reader}: {found:?}, not {expected:?}, in {answer:?}"))
}

/// Asks each reader on one node whether the cluster serves.
async fn ask_for_service(cluster: &Cluster, asked: u64, serves: bool) -> Result<(), String> {
    let http = cluster.node(asked).http();
    let check = http.try_get("/api/v1/health/check").await?;
    agrees("/health/check", check.status == 200, serves, &check.body)?;
    let service = &http.try_json("/api/v1/cluster").await?["service"];
    agrees("/cluster", service["available"] == true, serves, service)?;
    let doctor = http.try_get("/api/v1/cluster/doctor").await?.body;
    agrees(
        "the doctor",
        !doctor.contains("Out of service"),
        serves,
        &doctor,
    )?;
    let metrics = http.try_get("/api/v1/metrics/prometheus/sum").await?.body;
    let series = format!("\nraftmq_cluster_available {}\n", u8::from(serves));
    agrees("the metrics", metrics.contains(&series), true, &series)?;
    let url = format!("http://{}", cluster.node(asked).http_address());
    let ran = run_program(&["ctl", "cluster"], &[("RAFTMQ_URL", &url)]).await;
    agrees("ctl", ran.stdout.starts_with("In service"), serves, &ran)
}

/// Asks one node for the state of each, and whether it may stop.
async fn ask_for_nodes(cluster: &Cluster, asked: u64, case: Case) -> Result<(), String> {
    let http = cluster.node(asked).http();
    let rows = http.try_json("/api/v1/nodes").await?;
    let overview = http.try_json("/api/v1/cluster").await?;
    for (index, condition) in case.0.into_iter().enumerate() {
        let id = index as u64 + 1;
        let member = &overview["nodes"][index];
        let state = match condition {
            Up => "serving",
            Drained => "drained",
            // A node that the cluster has declared down meanwhile catches up before it joins again.
            Behind if member["state"] == "starting" => "starting",
            Behind => "behind",
            Dead => "unreachable",
        };
        // Without a quorum, the nodes pass through several states while they try to elect a leader.
        for row in [&rows[index], member]
            .into_iter()
            .filter(|_| case.has_quorum())
        {
            agrees("the state", row["state"].as_str(), Some(state), row)?;
            agrees(
                "its start",
                row["state_since_ms"].as_u64() > Some(0),
                true,
                row,
            )?;
        }
        if condition != Dead {
            let is_spare = case.without(id).serves();
            agrees(
                "can_be_spared",
                member["can_be_spared"] == true,
                is_spare,
                member,
            )?;
            let path = format!("/api/v1/nodes/{id}/drain?dry_run=true");
            let quorum = &http.put(&path).await.try_json()?["quorum"];
            agrees(
                "the forecast",
                quorum["safe_to_stop"].as_bool(),
                Some(is_spare),
                quorum,
            )?;
        }
    }
    Ok(())
}

async fn check(case: Case) {
    let cluster = arrange(case).await;
    let running = case.nodes(&[Up, Drained, Behind]);
    eventually(&format!("one verdict on {case:?}"), START, async || {
        let served = join_all(running.iter().map(|id| is_served(&cluster, *id))).await;
        agrees(
            "the clients",
            served.contains(&true),
            case.serves(),
            &served,
        )?;
        for (id, is_served) in running.iter().zip(served) {
            ask_for_service(&cluster, *id, case.serves()).await?;
            ask_for_nodes(&cluster, *id, case).await?;
            let ready = cluster.node(*id).http().try_get("/ready").await?;
            agrees("/ready", ready.status == 200, is_served, &ready.body)?;
        }
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_readers_agree_with_a_client() {
    for conditions in [
        [Up, Dead, Drained],
        [Dead, Drained, Drained],
        [Up, Drained, Behind],
    ] {
        check(Case(conditions)).await;
    }
}

mod long {
    use super::*;

    /// The nodes are equal, so their order does not matter. The cluster refuses to drain all three.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "long: scripts/test --long runs it"]
    async fn all_readers_agree_with_a_client_in_every_combination() {
        const ALL: [Condition; 4] = [Up, Drained, Behind, Dead];
        for first in 0..ALL.len() {
            for second in first..ALL.len() {
                for third in second..ALL.len() {
                    let conditions = [first, second, third].map(|index| ALL[index]);
                    if conditions != [Drained; 3] && conditions != [Dead; 3] {
                        println!("{conditions:?}");
                        check(Case(conditions)).await;
                    }
                }
            }
        }
    }
}
