//! `raftmq verify` passes on a healthy cluster, leaves it as it was, and fails where a guarantee is broken.

mod accounts;
mod faults;
mod faulty_proxy;
mod logins;

mod long {
    mod kills;
}

use raftmq_cluster_tests::{Cluster, Ran, SOON, START, Setup, eventually, program, run_program};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

/// A run with `--json`.
#[derive(Debug)]
struct Verified(Ran);

impl Verified {
    /// The row of a check, which must have this result. A failure must also show in the exit status.
    fn check(&self, name: &str, result: &str) -> Value {
        let document: Value = serde_json::from_str(&self.0.stdout).unwrap_or_default();
        let mut rows = document["checks"].as_array().into_iter().flatten();
        let row = rows
            .find(|row| row["name"] == name)
            .cloned()
            .unwrap_or_default();
        assert_eq!(row["result"], result, "{name}: {self:?}");
        if result == "fail" {
            assert_eq!(self.0.code, Some(1), "{self:?}");
            assert_eq!(document["passed"], false, "{self:?}");
        }
        row
    }

    fn fails_by(&self, name: &str, figure: &str) {
        let row = self.check(name, "fail");
        assert!(row["figures"][figure].as_u64() > Some(0), "{figure}: {row}");
    }

    fn fails_with(&self, name: &str, text: &str) {
        let row = self.check(name, "fail");
        assert!(row.to_string().contains(text), "{text}: {row}");
    }
}

async fn verify(nodes: &str, options: &[&str]) -> Verified {
    let short = ["verify", nodes, "--json", "--rounds=3", "--messages=40"];
    Verified(run_program(&[&short[..], options].concat(), &[]).await)
}

fn addresses(cluster: &Cluster, ids: &[u64]) -> String {
    let all: Vec<_> = ids
        .iter()
        .map(|&id| cluster.node(id).mqtt().to_string())
        .collect();
    all.join(",")
}

async fn nothing_is_left(cluster: &Cluster, asked: u64) {
    for list in ["clients", "subscriptions", "routes", "retains", "banned"] {
        eventually(list, SOON, async || {
            let path = format!("/api/v1/{list}");
            let rows = cluster
                .node(asked)
                .http()
                .try_json(&path)
                .await?
                .to_string();
            (!rows.contains("raftmq-verify")).then_some(()).ok_or(rows)
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_runs_at_once_pass_and_leave_the_cluster_as_it_was() {
    let folder = tempfile::tempdir().expect("a folder");
    let setup = Setup::nodes(3).plugins(folder.path(), "rmqtt-flapping-detect", &[]);
    let cluster = setup.start().await;
    cluster.links_up().await;
    let bystander = cluster.connect(2, "bystander").open().await;
    let nodes = addresses(&cluster, &[1, 2, 3]);
    let defaults = ["verify", nodes.as_str()];
    let (text, json) = tokio::join!(run_program(&defaults, &[]), verify(&nodes, &[]));
    assert_eq!((text.code, &*text.stderr), (Some(0), ""), "{text:?}");
    for name in ["access", "fence", "owner", "order", "durability", "cleanup"] {
        assert!(text.stdout.contains(&format!("PASS  {name}")), "{text:?}");
        json.check(name, "pass");
    }
    json.check("accounts", "skip");
    json.check("failover", "skip");
    for (name, messages) in [("fence", 27), ("order", 240), ("durability", 240)] {
        assert_eq!(
            json.check(name, "pass")["figures"]["acknowledged"],
            messages
        );
    }
    nothing_is_left(&cluster, 1).await;
    bystander.subscribed("still/here", 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_run_removes_its_sessions() {
    // The run waits for the messages that the short queues drop.
    let setup = Setup::nodes(1)
        .set("RAFTMQ_MQTT_MAX_QUEUED_MESSAGES", "1")
        .set("RAFTMQ_MQTT_QUEUE_DROP", "oldest");
    let cluster = setup.start().await;
    let node = addresses(&cluster, &[1]);
    let line = ["verify", &node, "--only=durability", "--wait=60s"];
    let child = program(&line, &[]).spawn().expect("raftmq starts");
    let pid = Pid::from_child(&child);
    let ended = tokio::task::spawn_blocking(move || child.wait_with_output());
    eventually("the sessions", START, async || {
        let rows = cluster.clients_like(1, "raftmq-verify").await?;
        (rows.len() >= 4)
            .then_some(())
            .ok_or_else(|| format!("{rows:?}"))
    })
    .await;
    kill_process(pid, Signal::INT).expect("a signal");
    let output = ended.await.expect("no panic").expect("an exit");
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert!(
        String::from_utf8_lossy(&output.stdout).contains("interrupted"),
        "{output:?}"
    );
    nothing_is_left(&cluster, 1).await;
}
