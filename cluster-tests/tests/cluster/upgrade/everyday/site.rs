//! The cluster of a row, and the ways in which an operator reaches it.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use raftmq_cluster_tests::{Cluster, START, Setup, slow_flushes};
use tempfile::TempDir;
use tokio::process::Command;

use super::table::{Row, Step};
use crate::upgrade::program::Program;

pub(super) struct Site {
    pub cluster: Cluster,
    program: PathBuf,
    folder: TempDir,
}

impl Site {
    /// Starts the nodes, with the row's steps `set` and `slow-disk` applied.
    pub async fn start(program: Program, row: &Row) -> Self {
        let mut setup = patient_setup(row.nodes);
        // Only the clients that name a user log in.
        if row.steps.iter().any(|step| step.verb() == "user") {
            setup = setup.allow_anonymous();
        }
        for step in row.steps.iter().filter(|step| step.verb() == "set") {
            let name = step.word(1).replace('.', "_").to_uppercase();
            setup = setup.set(&format!("RAFTMQ_{name}"), step.word(2));
        }
        let mut site = Self {
            cluster: program.build(setup),
            program: program.file(),
            folder: tempfile::tempdir().expect("a temporary folder"),
        };
        for id in site.cluster.ids() {
            let folder = site.folder_of(id);
            fs::create_dir(&folder).expect("a folder");
            let node = site.cluster.node_mut(id);
            node.set("RAFTMQ_PLUGINS_DIR", &folder.to_string_lossy());
        }
        for step in row.steps.iter().filter(|step| step.verb() == "slow-disk") {
            let id = step.argument(1);
            let flush = Duration::from_secs_f64(step.argument(2));
            let library = slow_flushes(Path::new("cc"), &site.folder_of(id), flush);
            site.cluster.node_mut(id).set("LD_PRELOAD", &library);
        }
        site.start_nodes().await;
        site
    }

    async fn start_nodes(&mut self) {
        self.cluster.start_all();
        self.cluster.all_ready().await;
        self.cluster.links_up().await;
    }

    pub async fn restart(&mut self, id: u64) {
        self.cluster.node_mut(id).sigterm_and_wait(START).await;
        self.start_nodes().await;
    }

    pub async fn crash(&mut self, id: u64) {
        self.cluster.node_mut(id).kill9();
        self.start_nodes().await;
    }

    /// Takes the step `node`, which does not wait for the cluster.
    pub async fn signal(&mut self, step: &Step) {
        let node = self.cluster.node_mut(step.argument(1));
        for action in &step.words[2..] {
            match action.as_str() {
                "kill" => node.kill9(),
                "stop" => node.sigterm(),
                "start" => node.start(),
                "freeze" => node.sigstop().await,
                "thaw" => node.sigcont(),
                _ => panic!("{step}: {action} is no action"),
            }
        }
    }

    /// The folder with the plugin files of a node.
    pub fn folder_of(&self, id: u64) -> PathBuf {
        self.folder.path().join(id.to_string())
    }

    /// Writes a file for one node, or for all.
    pub fn write(&self, node: Option<u64>, name: &str, text: &str) {
        for id in node.map_or(self.cluster.ids(), |id| vec![id]) {
            fs::write(self.folder_of(id).join(name), text.replace("\\n", "\n")).expect("a file");
        }
    }

    /// Runs `raftmq ctl` in the folder of node 1. Returns its standard output, followed by its standard error.
    pub async fn ctl(&self, arguments: &[String]) -> Result<String, String> {
        let url = format!("http://{}", self.cluster.node(1).http_address());
        let mut command = Command::new(&self.program);
        command.arg("ctl").args(arguments);
        command.env_clear().env("RAFTMQ_URL", url);
        command.current_dir(self.folder_of(1));
        let output = command.output().await.expect("raftmq starts");
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        match output.status.success() {
            true => Ok(text),
            false => Err(text),
        }
    }

    /// Takes the step `user`: adds a user with a role of the same name. Returns the password.
    pub async fn add_user(&self, step: &Step) -> Result<String, String> {
        let add_role = ["role", "add"].map(String::from);
        self.ctl(&[&add_role[..], &step.words[1..]].concat())
            .await?;
        let add_user = [
            "user",
            "add",
            step.word(1),
            "--role",
            step.word(1),
            "--json",
        ];
        let output = self.ctl(&add_user.map(String::from)).await?;
        let mut values = serde_json::Deserializer::from_str(&output).into_iter();
        let user: serde_json::Value = values.next().expect("output").expect("JSON");
        Ok(user["password"].as_str().expect("a password").into())
    }

    /// Takes the step `GET` or `DELETE`, and returns the body.
    pub async fn request(&self, step: &Step) -> Result<String, String> {
        let http = self.cluster.node(1).http();
        let path = format!("/api/v1{}", step.word(1));
        let answer = match step.verb() {
            "DELETE" => http.delete(&path).await,
            _ => http.try_get(&path).await?,
        };
        match answer.status {
            200..300 => Ok(answer.body),
            status => Err(format!("{status} {}", answer.body)),
        }
    }

    /// The doctor's findings, each as a line with severity and code.
    pub async fn findings(&self) -> Result<String, String> {
        let http = self.cluster.node(1).http();
        let report = http.try_json("/api/v1/cluster/doctor").await?;
        let findings = report["findings"].as_array().expect("a list").iter();
        let lines = findings.map(|found| format!("{} {}", found["severity"], found["code"]));
        Ok(Vec::from_iter(lines).join("\n").replace('"', ""))
    }
}

/// No row is about failure detection, so a busy machine must end no lease, and cause no election or drain.
fn patient_setup(nodes: u64) -> Setup {
    let setup = Setup::nodes(nodes).set("RAFTMQ_CLUSTER_LEASE", "10s");
    // A single node has no rival, and would only start later.
    if nodes == 1 {
        return setup;
    }
    setup
        .set("RAFTMQ_CLUSTER_AUTO_DRAIN", "false")
        .set("RAFTMQ_CLUSTER_HEARTBEAT", "1s")
        .set("RAFTMQ_CLUSTER_ELECTION_MIN", "3s")
        .set("RAFTMQ_CLUSTER_ELECTION_MAX", "6s")
}
