//! Starts brokers, each on an address of its own.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use tempfile::TempDir;
use tokio::net::TcpStream;

use super::address::Loopback;
use super::client::Client;
use super::process::Process;
use super::programs::{OtherBroker, Programs};
use super::{Failure, http, rabbitmq};

/// The name of the baseline in reports.
pub(super) const WIRE_LIMIT: &str = "wirelimit";
pub(super) const NATS: &str = "nats-server";

const MQTT_PORT: u16 = 21_000;
const HTTP_PORT: u16 = 22_000;
const RPC_PORT: u16 = 23_000;
/// For the own protocol of a nats-server that speaks MQTT.
const NATS_PORT: u16 = 27_000;
/// Enough for three nodes that load millions of sessions on two cores.
const START_MAX: Duration = Duration::from_secs(180);
/// The longest wait for one answer.
const PROBE_MAX: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(20);

/// A broker that can be started.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Broker {
    /// `wirelimit` with the given number of processes. The others follow the first.
    WireLimit(PathBuf, u16),
    /// RaftMQ with the given number of nodes.
    RaftMq(PathBuf, u16),
    /// A mosquitto.
    Mosquitto(OtherBroker),
    /// A cluster of nats-server with JetStream. Its clients use the addresses that are otherwise those of MQTT.
    Nats(OtherBroker, u16),
    /// The same with its listeners for MQTT at these addresses.
    NatsMqtt(OtherBroker, u16),
    /// A cluster of RabbitMQ with quorum queues.
    RabbitMq(OtherBroker, u16),
}

impl Broker {
    /// All single-node brokers.
    pub(super) fn single(programs: &Programs) -> Vec<Self> {
        let mut brokers = vec![
            Self::WireLimit(programs.wirelimit.clone(), 1),
            Self::RaftMq(programs.raftmq.clone(), 1),
        ];
        brokers.extend(programs.mosquitto.iter().cloned().map(Self::Mosquitto));
        brokers
    }

    pub(super) fn name(&self) -> String {
        match self {
            Self::WireLimit(_, 1) => WIRE_LIMIT.into(),
            Self::WireLimit(_, nodes) => format!("{WIRE_LIMIT}, {nodes} processes"),
            Self::RaftMq(_, 1) => "RaftMQ".into(),
            Self::RaftMq(_, nodes) => format!("RaftMQ, {nodes} nodes"),
            Self::Mosquitto(mosquitto) => format!("mosquitto {}", mosquitto.version),
            Self::Nats(nats, _) => format!("{NATS} {}, JetStream", nats.version),
            Self::NatsMqtt(nats, _) => format!("{NATS} {}, MQTT", nats.version),
            Self::RabbitMq(rabbit, nodes) => format!("RabbitMQ {}, {nodes} nodes", rabbit.version),
        }
    }

    /// Starts all processes and waits until they serve.
    pub(super) async fn start(&self) -> Result<Running, Failure> {
        let mut running = Running::new()?;
        let mqtt = running.first_mqtt();
        match self {
            Self::WireLimit(program, nodes) => {
                for node in 0..*nodes {
                    let mut command = Command::new(program);
                    command.arg(running.address.port(MQTT_PORT + node).to_string());
                    command.args((node > 0).then(|| mqtt.to_string()));
                    running.start(command)?;
                    running.accepts().await?;
                }
            }
            Self::Mosquitto(mosquitto) => {
                let file = running.folder.path().join("mosquitto.conf");
                std::fs::write(&file, mosquitto_configuration(mqtt))?;
                let mut command = Command::new(&mosquitto.program);
                command.arg("-c").arg(file);
                running.start(command)?;
                running.accepts().await?;
            }
            Self::Nats(nats, nodes) => {
                for node in 0..*nodes {
                    running.start(running.nats_server(&nats.program, node, *nodes, MQTT_PORT))?;
                    running.accepts().await?;
                }
            }
            Self::NatsMqtt(nats, nodes) => running.start_nats_mqtt(&nats.program, *nodes).await?,
            Self::RabbitMq(rabbit, nodes) => {
                Box::pin(rabbitmq::start(&mut running, &rabbit.program, *nodes)).await?
            }
            Self::RaftMq(program, nodes) => {
                for node in 0..*nodes {
                    running.start(running.node(program, node, *nodes))?;
                }
                running.serves().await?;
            }
        }
        Ok(running)
    }
}

/// Raises mosquitto's default limits, which would otherwise determine the results.
pub(super) fn mosquitto_configuration(address: SocketAddr) -> String {
    format!(
        "listener {} {}\nallow_anonymous true\nuser root\npersistence false\n\
         max_inflight_messages 1000\nmax_queued_messages 100000\n",
        address.port(),
        address.ip()
    )
}

/// The processes of a broker. Dropping it ends them.
pub(super) struct Running {
    // Declared before `folder`, so that the processes end before their files are removed.
    nodes: Vec<Process>,
    companion: Option<Process>,
    folder: TempDir,
    address: Loopback,
}

impl Running {
    /// A folder and an address, without a process.
    pub(super) fn new() -> Result<Self, Failure> {
        Ok(Self {
            nodes: Vec::new(),
            companion: None,
            folder: tempfile::tempdir()?,
            address: Loopback::reserve()?,
        })
    }

    pub(super) fn folder(&self) -> &Path {
        self.folder.path()
    }

    pub(super) fn data_dir(&self, node: u16) -> PathBuf {
        self.folder().join(format!("node-{node}"))
    }

    pub(super) fn port(&self, port: u16) -> SocketAddr {
        self.address.port(port)
    }

    pub(super) fn first_mqtt(&self) -> SocketAddr {
        self.port(MQTT_PORT)
    }

    pub(super) fn rpc(&self, node: u16) -> SocketAddr {
        self.port(RPC_PORT + node)
    }

    /// Ends all nodes but the first `count` with SIGKILL. Their data stays.
    pub(super) fn truncate(&mut self, count: usize) {
        self.nodes.truncate(count);
    }

    /// An error with the end of its log if a process has ended.
    pub(super) fn check(&mut self) -> Result<(), Failure> {
        self.nodes
            .iter_mut()
            .chain(&mut self.companion)
            .try_for_each(Process::check)
    }

    /// The MQTT address of each node.
    pub(super) fn mqtt(&self) -> Vec<SocketAddr> {
        self.addresses(MQTT_PORT)
    }

    /// The address of each node's HTTP API.
    pub(super) fn http(&self) -> Vec<SocketAddr> {
        self.addresses(HTTP_PORT)
    }

    /// The nodes for subscribers: all but the first, which has the publishers, or the only one.
    pub(super) fn subscriber_nodes(&self) -> Vec<SocketAddr> {
        let mut nodes = self.mqtt();
        if nodes.len() > 1 {
            nodes.remove(0);
        }
        nodes
    }

    /// The process ids.
    pub(super) fn processes(&self) -> Vec<u32> {
        self.nodes.iter().map(Process::id).collect()
    }

    /// Ends a node of a cluster with SIGKILL.
    pub(super) fn kill(&mut self, node: usize) -> Result<(), Failure> {
        self.nodes[node].kill()
    }

    /// Restarts a killed node with its data, and waits until all nodes serve.
    pub(super) async fn restart(&mut self, node: usize) -> Result<(), Failure> {
        self.restart_without_waiting(node)?;
        self.serves().await
    }

    /// Restarts a killed node of any broker with its data.
    pub(super) fn restart_without_waiting(&mut self, node: usize) -> Result<(), Failure> {
        self.nodes[node].restart()
    }

    /// The zero-based index of the leader on which all nodes agree.
    pub(super) async fn leader(&mut self) -> Result<usize, Failure> {
        let nodes = self.addresses(HTTP_PORT);
        let agreed = async || {
            let mut leaders = Vec::new();
            for &node in &nodes {
                leaders.push(http::cluster(node).await?["leader_id"].as_u64());
            }
            leaders.dedup();
            match leaders[..] {
                [Some(leader)] => Ok(usize::try_from(leader)? - 1),
                _ => Err(format!("the nodes name these leaders: {leaders:?}").into()),
            }
        };
        self.until(agreed).await
    }

    fn addresses(&self, base: u16) -> Vec<SocketAddr> {
        let ports = (base..).take(self.nodes.len());
        ports.map(|port| self.address.port(port)).collect()
    }

    pub(super) fn start(&mut self, command: Command) -> Result<(), Failure> {
        let log = self.folder.path().join(format!("{}.log", self.nodes.len()));
        self.nodes.push(Process::start(command, &log)?);
        Ok(())
    }

    /// Starts a process that the nodes need, and that is not measured.
    pub(super) fn start_companion(&mut self, command: Command) -> Result<(), Failure> {
        let log = self.folder().join("companion.log");
        self.companion = Some(Process::start(command, &log)?);
        Ok(())
    }

    /// The command that starts a node of RaftMQ.
    pub(super) fn node(&self, program: &Path, node: u16, nodes: u16) -> Command {
        let peers: Vec<_> = (0..nodes).map(|node| self.rpc(node)).collect();
        self.node_with_peers(program, node, &peers)
    }

    /// Like [`Running::node`], with the address at which this node reaches each node.
    pub(super) fn node_with_peers(
        &self,
        program: &Path,
        node: u16,
        peers: &[SocketAddr],
    ) -> Command {
        let peers: Vec<_> = (1..)
            .zip(peers)
            .map(|(id, peer)| format!("{id}@{peer}"))
            .collect();
        let mut command = Command::new(program);
        // Settings in the user's environment would change what is measured.
        for (name, _) in std::env::vars_os() {
            let text = name.to_string_lossy();
            if text.starts_with("RAFTMQ_") || text.starts_with("RMQTT_") {
                command.env_remove(&name);
            }
        }
        command
            .current_dir(self.folder.path())
            .args(["run", "--id", &(node + 1).to_string()])
            .arg("--data-dir")
            .arg(self.data_dir(node))
            .args(["--peers", &peers.join(",")]);
        let listeners = [
            ("--mqtt-addr", MQTT_PORT),
            ("--http-addr", HTTP_PORT),
            ("--rpc-addr", RPC_PORT),
        ];
        for (option, port) in listeners {
            let address = self.address.port(port + node);
            command.args([option, &address.to_string()]);
        }
        command
    }

    /// The command that starts a nats-server. Its name is its index.
    fn nats_server(&self, program: &Path, node: u16, nodes: u16, first_port: u16) -> Command {
        let route = |node| format!("nats://{}", self.address.port(RPC_PORT + node));
        let routes: Vec<_> = (0..nodes).map(route).collect();
        let clients = self.address.port(first_port + node);
        let mut command = Command::new(program);
        command
            .args(["--name", &node.to_string(), "--jetstream", "--store_dir"])
            .arg(self.data_dir(node))
            .args(["--addr", &clients.ip().to_string()])
            .args(["--port", &clients.port().to_string()]);
        if nodes > 1 {
            command
                .args(["--cluster_name", "bench", "--cluster", &route(node)])
                .args(["--routes", &routes.join(",")]);
        }
        command
    }

    async fn start_nats_mqtt(&mut self, program: &Path, nodes: u16) -> Result<(), Failure> {
        for node in 0..nodes {
            let file = self.folder().join(format!("nats-{node}.conf"));
            let address = self.port(MQTT_PORT + node);
            let settings = format!("mqtt {{ listen: \"{address}\", stream_replicas: {nodes} }}\n");
            std::fs::write(&file, settings)?;
            let mut command = self.nats_server(program, node, nodes, NATS_PORT);
            command.arg("--config").arg(file);
            self.start(command)?;
        }
        // A server refuses clients until JetStream has a leader, and the streams for MQTT.
        for node in self.mqtt() {
            let id = format!("first-{}", node.port());
            self.until(async || Client::open(node).await?.connect(&id).await)
                .await?;
        }
        Ok(())
    }

    /// Waits until the latest node accepts connections.
    pub(super) async fn accepts(&mut self) -> Result<(), Failure> {
        let address = self.mqtt().pop().ok_or("no node was started")?;
        self.until(async || {
            TcpStream::connect(address).await?;
            Ok(())
        })
        .await
    }

    /// Waits until all nodes of RaftMQ serve, and are connected with each other.
    pub(super) async fn serves(&mut self) -> Result<(), Failure> {
        let nodes = self.addresses(HTTP_PORT);
        let serve = async || {
            for &node in &nodes {
                http::get(node, "/ready").await?;
            }
            let cluster = http::cluster(nodes[0]).await?;
            let members = cluster["nodes"].as_array().into_iter().flatten();
            let mut links = members.flat_map(|node| node["links"].as_array().into_iter().flatten());
            match links.all(|link| link["up"] == true) {
                true => Ok(()),
                false => Err(cluster.to_string().into()),
            }
        };
        self.until(serve).await
    }

    /// Retries `probe` until it succeeds.
    pub(super) async fn until<T>(
        &mut self,
        probe: impl AsyncFn() -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let begun = Instant::now();
        loop {
            let answer = tokio::time::timeout(PROBE_MAX, probe()).await;
            let reason = match answer {
                Ok(Ok(answer)) => return Ok(answer),
                Ok(Err(reason)) => reason,
                Err(late) => late.into(),
            };
            self.check()?;
            if begun.elapsed() > START_MAX {
                return Err(format!("a broker does not serve: {reason}").into());
            }
            tokio::time::sleep(POLL).await;
        }
    }
}
