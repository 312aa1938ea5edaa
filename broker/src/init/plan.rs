//! The shape of a cluster. All files without secrets follow from it, so a newer release can write them again.

use super::Request;
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr, ToSocketAddrs},
    path::Path,
};

pub(super) const MQTT_PORT: u16 = 1883;
pub(super) const MQTTS_PORT: u16 = 8883;
pub(super) const WEBSOCKET_PORT: u16 = 8083;
pub(super) const HTTP_PORT: u16 = 6060;
pub(super) const RPC_PORT: u16 = 5363;
pub(super) const STATISTICS_PORT: u16 = 8404;
pub(super) const PROMETHEUS_PORT: u16 = 9090;
/// A node leaves the usual ports to an HAProxy on its machine. Its own stay below those that Linux hands out (32768).
pub(super) const NODE_PORT_SHIFT: u16 = 10_000;
/// Leaves room for Compose's suffixes in the name of a container, which is a DNS label of at most 63 bytes.
const NAME_BYTES_MAX: usize = 32;

/// The way in which the nodes run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Layout {
    /// A service on each machine.
    Systemd,
    /// Three nodes and one HAProxy in a network of Docker.
    ComposeOnOneMachine,
    /// A node and HAProxy on each machine, in the machine's own network.
    ComposeOnEachMachine,
}

/// A machine with HAProxy.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct LoadBalancer {
    pub name: String,
    /// The addresses from which the nodes see it.
    pub addresses: BTreeSet<IpAddr>,
}

impl LoadBalancer {
    /// A name is looked up now, because the nodes trust only addresses.
    pub fn look_up(name: &str) -> Result<LoadBalancer, String> {
        let found = (name, 0).to_socket_addrs().into_iter().flatten();
        let addresses =
            BTreeSet::from_iter(found.map(|socket| socket.ip()).filter(IpAddr::is_ipv4));
        match addresses.is_empty() {
            true => Err(format!(
                "{name} has no IPv4 address here: give the address from which the nodes see that machine"
            )),
            false => Ok(LoadBalancer {
                name: name.to_owned(),
                addresses,
            }),
        }
    }
}

/// The address that keepalived moves between the load balancers.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct SharedAddress {
    pub address: Ipv4Addr,
    pub interface: String,
}

/// It is stored in the cluster's folder, so a new field needs a default.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Plan {
    pub name: String,
    pub layout: Layout,
    /// The hosts of the nodes, from node 1 on.
    pub hosts: Vec<String>,
    pub load_balancers: Vec<LoadBalancer>,
    pub shared_address: Option<SharedAddress>,
    /// False only in the plan of an earlier release, whose operator decides on logins in the settings.
    pub require_login: bool,
    pub port_offset: u16,
    /// The folder does not publish port 1883, until `cluster.sh` finds a listener for it. Older folders keep that port.
    #[serde(default)]
    pub omits_plain_port: bool,
}

impl Plan {
    pub fn of(request: &Request) -> Result<Plan, String> {
        let mut hosts = request.machines.clone();
        let mut load_balancers = request.load_balancers.clone();
        let layout = if !request.compose {
            Layout::Systemd
        } else if hosts.is_empty() {
            hosts.extend((1..=3).map(|node| format!("raftmq{node}")));
            Layout::ComposeOnOneMachine
        } else {
            for host in &hosts {
                let machine = LoadBalancer::look_up(host)?;
                if hosts.len() > 1 && machine.addresses.iter().any(IpAddr::is_loopback) {
                    return Err(format!(
                        "{host} is a loopback address here: give the address under which the other machines reach it"
                    ));
                }
                load_balancers.push(machine);
            }
            Layout::ComposeOnEachMachine
        };
        let shared = request.shared_address.zip(request.interface.clone());
        let plan = Plan {
            name: name_of(&request.out),
            layout,
            hosts,
            load_balancers,
            shared_address: shared.map(|(address, interface)| SharedAddress { address, interface }),
            require_login: true,
            port_offset: request.port_offset,
            omits_plain_port: request.compose,
        };
        plan.check()?;
        Ok(plan)
    }

    fn check(&self) -> Result<(), &'static str> {
        if ![1, 3, 5].contains(&self.hosts.len()) {
            return Err("a cluster is formed by 1, 3 or 5 machines. More can join later");
        }
        if BTreeSet::from_iter(&self.hosts).len() < self.hosts.len() {
            return Err("a machine is named twice: each node needs its own");
        }
        match &self.shared_address {
            Some(_) if self.load_balancers.len() < 2 => {
                Err("a shared address needs load balancers on at least two machines")
            }
            Some(shared) if self.proxies().any(|proxy| proxy == shared.address) => Err(
                "the shared address belongs to a machine: give an unused one of the same subnet",
            ),
            _ => Ok(()),
        }
    }

    /// The addresses of all load balancers.
    pub fn proxies(&self) -> impl Iterator<Item = IpAddr> {
        self.load_balancers
            .iter()
            .flat_map(|balancer| &balancer.addresses)
            .copied()
    }

    pub fn has_haproxy_beside_a_node(&self) -> bool {
        self.load_balancers
            .iter()
            .any(|balancer| self.hosts.contains(&balancer.name))
    }

    /// The port of a machine that stands for this usual one.
    pub fn port(&self, usual: u16) -> u16 {
        usual + self.port_offset
    }

    /// The port on which a node takes the clients of this usual one.
    pub fn node_port(&self, usual: u16) -> u16 {
        match self.has_haproxy_beside_a_node() {
            true => self.port(usual) + NODE_PORT_SHIFT,
            false => usual,
        }
    }

    /// The folders with the nodes' settings and certificates.
    pub fn node_folders(&self) -> Vec<&str> {
        match self.layout {
            Layout::Systemd => self.hosts.iter().map(String::as_str).collect(),
            _ => vec!["site/config"],
        }
    }
}

/// The folder's name, in the letters that Compose allows.
fn name_of(folder: &Path) -> String {
    let folder = std::path::absolute(folder).unwrap_or_default();
    let name = folder
        .file_name()
        .unwrap_or_default()
        .to_string_lossy()
        .to_ascii_lowercase();
    let words = name.split(|letter: char| !letter.is_ascii_alphanumeric());
    let mut name = Vec::from_iter(words.filter(|word| !word.is_empty())).join("-");
    name.truncate(NAME_BYTES_MAX);
    if name.is_empty() {
        "raftmq".to_owned()
    } else {
        name
    }
}
