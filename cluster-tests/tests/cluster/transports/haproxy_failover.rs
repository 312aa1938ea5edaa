//! `deploy/haproxy.cfg` with real nodes. HAProxy disconnects the clients of an unreachable host, but not those of a
//! node that reports that it is not ready.

use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use raftmq_cluster_tests::{
    Cluster, Http, Loopback, RawClient, SOON, START, Setup, Unplugged, eventually, kind,
    needed_program, packet, program_file,
};

const MQTT: u16 = 26_500;
const HTTP: u16 = 26_501;
const STATISTICS: u16 = 26_502;
/// Shorter than a client needs to notice the failure itself, even with a keep alive of 10 s.
const NOTICED_WITHIN: Duration = Duration::from_secs(12);

/// HAProxy with the shipped configuration. It ends with the test.
struct Haproxy {
    /// The last process has taken over from the earlier ones.
    processes: Vec<Child>,
    file: PathBuf,
    at: Loopback,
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
    fn start(cluster: &Cluster) -> Self {
        Self::start_with(cluster, str::to_owned)
    }

    /// `edit` changes the file before it gets the addresses of the nodes.
    fn start_with(cluster: &Cluster, edit: impl Fn(&str) -> String) -> Self {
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
        std::fs::write(&file, text).expect("written");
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
    fn start_process(&mut self) {
        let mut command = Command::new(program_file("haproxy").expect("haproxy is installed"));
        command.arg("-f").arg(&self.file).arg("-db");
        if let Some(former) = self.processes.last() {
            command.arg("-sf").arg(former.id().to_string());
        }
        let process = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        self.processes.push(process.expect("it starts"));
    }

    /// Waits until each node has this state, in order.
    async fn shows(&self, expected: [&str; 3]) {
        let statistics = Http::new(self.at.port(STATISTICS));
        eventually("the nodes' states", START, async || {
            let answer = statistics.try_get("/;csv").await?;
            let rows = answer
                .body
                .lines()
                .map(|line| line.split(',').collect::<Vec<_>>());
            let servers = rows.filter(|row| row[0] == "mqtt" && row[1].starts_with("raftmq"));
            let states: Vec<_> = servers.map(|row| row[17].to_owned()).collect();
            match states == expected {
                true => Ok(()),
                false => Err(format!("{states:?}")),
            }
        })
        .await;
    }

    /// One client per node, in node order. HAProxy sends each new client to the node with the fewest connections.
    async fn clients(&self, cluster: &Cluster) -> Vec<RawClient> {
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

fn setup() -> Option<Setup> {
    needed_program("haproxy")?;
    Some(Setup::nodes(3).set("RAFTMQ_MQTT_PROXY_PROTOCOL", "v2"))
}

async fn is_there(client: &mut RawClient) {
    client.send(&packet::PINGREQ).await;
    let pong = client.next_frame(SOON).await.expect("a PINGRESP");
    assert_eq!(pong.kind(), kind::PINGRESP);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reload_disconnects_nobody() {
    const OLD_PROCESS_IS_ALONE: Duration = Duration::from_secs(11);
    let Some(setup) = setup() else { return };
    let cluster = setup.start().await;
    let mut haproxy = Haproxy::start(&cluster);
    haproxy.shows(["UP", "UP", "UP"]).await;
    let mut clients = haproxy.clients(&cluster).await;
    haproxy.start_process();
    tokio::time::sleep(OLD_PROCESS_IS_ALONE).await;
    haproxy.shows(["UP", "UP", "UP"]).await;
    for client in &mut clients {
        is_there(client).await;
    }
}

#[tokio::test]
async fn a_name_of_the_hosts_file_is_found() {
    let Some(setup) = setup() else { return };
    let server = tokio::net::TcpListener::bind("127.0.0.1:0")
        .await
        .expect("a port");
    let silent = std::net::UdpSocket::bind("127.0.0.1:0").expect("a port");
    let port = server.local_addr().expect("an address").port();
    let name_server = format!(
        "nameserver silent {}",
        silent.local_addr().expect("an address")
    );
    let cluster = setup.build();
    let _haproxy = Haproxy::start_with(&cluster, |text| {
        let last = "raftmq3:6060\n";
        text.replace(
            last,
            &format!("{last}    server named ipv4@localhost:{port}\n"),
        )
        .replace("    parse-resolv-conf", &name_server)
    });
    let check = tokio::time::timeout(SOON, server.accept()).await;
    check.expect("a health check").expect("a connection");
}

/// During a drain or a slow election, the node decides when to disconnect its clients.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_says_that_it_is_not_ready_keeps_its_clients() {
    let Some(setup) = setup() else { return };
    let cluster = setup
        .set("RAFTMQ_CLUSTER_PARTITION_GRACE", "60s")
        .start()
        .await;
    let haproxy = Haproxy::start(&cluster);
    haproxy.shows(["UP", "UP", "UP"]).await;
    let mut clients = haproxy.clients(&cluster).await;
    for id in [2, 3] {
        cluster.node(id).sigstop().await;
    }
    // The node does not read from its client until it serves again.
    haproxy.shows(["NOLB", "DOWN", "DOWN"]).await;
    for id in [2, 3] {
        cluster.node(id).sigcont();
    }
    haproxy.shows(["UP", "UP", "UP"]).await;
    is_there(&mut clients[0]).await;
}

mod timed {
    use raftmq_cluster_tests::bound;

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn clients_of_an_unreachable_host_fail_over_within_seconds() {
        let Some(setup) = setup() else { return };
        let cluster = setup.start().await;
        let haproxy = Haproxy::start(&cluster);
        haproxy.shows(["UP", "UP", "UP"]).await;
        let mut clients = haproxy.clients(&cluster).await;
        let gone = cluster.node(3);
        gone.sigstop().await;
        let ends = [(gone.mqtt(), None), (gone.http_address(), None)];
        let Some(_unplugged) = Unplugged::between(&ends) else {
            gone.sigcont();
            return;
        };
        let closed = clients[2].frames_until_closed(bound(NOTICED_WITHIN)).await;
        assert!(closed.is_empty(), "{closed:?}");
        eventually("the client is on another node", SOON, async || {
            let address = haproxy.at.port(MQTT);
            let again = RawClient::try_connect(address, 4, "behind-again", true).await;
            let connack = again.map(|(_, connack)| connack.connack_code());
            match connack {
                Some(0) => Ok(()),
                other => Err(format!("{other:?}")),
            }
        })
        .await;
        for client in &mut clients[..2] {
            is_there(client).await;
        }
        gone.sigcont();
    }
}
