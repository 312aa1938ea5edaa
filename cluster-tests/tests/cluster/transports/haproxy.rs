//! Runs `deploy/haproxy.cfg` in front of the nodes of a test.

use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use raftmq_cluster_tests::{Cluster, Http, Loopback, RawClient, START, eventually, program_file};

pub const MQTT: u16 = 26_500;
pub const HTTP: u16 = 26_501;
pub const STATISTICS: u16 = 26_502;

/// HAProxy with the shipped configuration. It ends with the test.
pub struct Haproxy {
    /// The last process has taken over from the earlier ones.
    processes: Vec<Child>,
    file: PathBuf,
    pub at: Loopback,
}

impl Drop for Haproxy {
    fn drop(&mut self) {
        for process in &mut self.processes {
            let _ended = process.kill();
            let _waited = process.wait();
        }
    }
}

impl Haproxy {
    pub fn start(cluster: &Cluster) -> Self {
        Self::start_with(cluster, str::to_owned)
    }

    /// `edit` changes the file before it gets the addresses of the nodes.
    pub fn start_with(cluster: &Cluster, edit: impl Fn(&str) -> String) -> Self {
        Self::launch(cluster, edit, &[])
    }

    /// Leaves out the sections that begin with these lines.
    pub fn start_without(cluster: &Cluster, sections: &[&str]) -> Self {
        Self::launch(cluster, str::to_owned, sections)
    }

    fn launch(cluster: &Cluster, edit: impl Fn(&str) -> String, deleted: &[&str]) -> Self {
        let at = Loopback::reserve();
        let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/haproxy.cfg");
        let mut text = edit(&std::fs::read_to_string(file).expect("deploy/haproxy.cfg"));
        let mut replace = |from: &str, to: &str| {
            assert!(text.contains(from), "{from} is not in deploy/haproxy.cfg");
            text = text.replace(from, to);
        };
        for (port, own) in [(1883, MQTT), (6060, HTTP), (8404, STATISTICS)] {
            replace(
                &format!("bind :{port}\n"),
                &format!("bind {}\n", at.port(own)),
            );
        }
        for node in cluster.nodes() {
            let (id, http) = (node.id(), node.http_address());
            let mqtt = format!("{} port {}", node.mqtt(), http.port());
            replace(&format!(" raftmq{id}:1883\n"), &format!(" {mqtt}\n"));
            replace(&format!(" raftmq{id}:6060\n"), &format!(" {http}\n"));
        }
        let file = cluster.node(1).data_dir().with_extension("haproxy");
        let sections = text.split_inclusive("\n\n");
        let kept = sections.filter(|section| !section.lines().any(|line| deleted.contains(&line)));
        std::fs::write(&file, String::from_iter(kept)).expect("written");
        let mut haproxy = Self {
            processes: Vec::new(),
            file,
            at,
        };
        haproxy.start_process();
        haproxy
    }

    /// Starts a process that asks its predecessor to finish. This is how HAProxy reloads (HAProxy Management Guide,
    /// chapter 4).
    pub fn start_process(&mut self) {
        let mut command = Command::new(program_file("haproxy").expect("haproxy is installed"));
        command.arg("-f").arg(&self.file).arg("-db");
        if let Some(former) = self.processes.last() {
            command.arg("-sf").arg(former.id().to_string());
        }
        let process = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        self.processes.push(process.expect("it starts"));
    }

    /// Waits until each node has this state, in order.
    pub async fn shows(&self, expected: [&str; 3]) {
        self.shows_in("mqtt", expected).await;
    }

    /// The HTTP API behind the load balancer.
    pub fn http(&self) -> Http {
        Http::new(self.at.port(HTTP))
    }

    /// Like [`Self::shows`], for any backend.
    pub async fn shows_in(&self, backend: &str, expected: [&str; 3]) {
        let statistics = Http::new(self.at.port(STATISTICS));
        eventually("the nodes' states", START, async || {
            let answer = statistics.try_get("/;csv").await?;
            let rows = answer
                .body
                .lines()
                .map(|line| line.split(',').collect::<Vec<_>>());
            let servers = rows.filter(|row| row[0] == backend && row[1].starts_with("raftmq"));
            let states: Vec<_> = servers.map(|row| row[17].to_owned()).collect();
            match states == expected {
                true => Ok(()),
                false => Err(format!("{states:?}")),
            }
        })
        .await;
    }

    /// One client per node, in node order. HAProxy sends each new client to the node with the fewest connections.
    pub async fn clients(&self, cluster: &Cluster) -> Vec<RawClient> {
        let mut clients = Vec::new();
        for number in 0..3 {
            let id = format!("behind-{number}");
            let client = RawClient::open(self.at.port(MQTT)).await;
            let client = client.connected(4, &id).await;
            let path = format!("/api/v1/clients/{id}");
            let row = cluster.node(1).http().json(&path).await;
            clients.push((row["node_id"].as_u64(), client));
        }
        clients.sort_by_key(|(node, _)| *node);
        let nodes: Vec<_> = clients.iter().map(|(node, _)| *node).collect();
        assert_eq!(nodes, [Some(1), Some(2), Some(3)]);
        clients.into_iter().map(|(_, client)| client).collect()
    }
}
