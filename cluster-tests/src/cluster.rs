//! Several members, their addresses and the links between them.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use tempfile::TempDir;

use crate::address::Loopback;
use crate::http::Http;
use crate::members::Roles;
use crate::node::{Addresses, Node};
use crate::proxy::{Link, LinkState};
use crate::timing::{Timing, await_production_turn};
use crate::wait::eventually;
use crate::{Connect, START};

const MQTT_PORT: u16 = 21_000;
const HTTP_PORT: u16 = 22_000;
const RPC_PORT: u16 = 23_000;
const LINK_PORT: u16 = 24_000;

/// A builder for a cluster.
#[derive(Debug, Clone)]
pub struct Setup {
    nodes: u64,
    linked: bool,
    timing: Timing,
    settings: Vec<(String, String)>,
}

impl Setup {
    /// Members 1 to `nodes`, directly connected. The settings are the defaults, but the nodes wait longer for each other.
    #[must_use]
    pub fn nodes(nodes: u64) -> Self {
        Self {
            nodes,
            linked: false,
            timing: Timing::of_this_run(),
            settings: Vec::new(),
        }
    }

    /// Keeps the default times of elections and leases, for a test of faults or of the defaults. Few such tests run at
    /// once, so the first call of a test may block.
    #[must_use]
    pub fn production_timing(mut self) -> Self {
        await_production_turn();
        self.timing = Timing::Production;
        self
    }

    /// Admits clients without a login beside users and login plugins, and from the addresses that a proxy names.
    #[must_use]
    pub fn allow_anonymous(self) -> Self {
        self.set("RAFTMQ_MQTT_ALLOW_ANONYMOUS", "true")
    }

    /// Every node reaches every other through a [`Link`] of its own.
    #[must_use]
    pub fn linked(mut self) -> Self {
        self.linked = true;
        self
    }

    /// Sets an environment variable for all nodes.
    #[must_use]
    pub fn set(mut self, variable: &str, value: &str) -> Self {
        self.settings.push((variable.into(), value.into()));
        self
    }

    /// Keeps all queues in memory, for a test of the rules for memory. By default a large backlog goes to disk if the
    /// machine has free space.
    #[must_use]
    pub fn queues_in_memory(self) -> Self {
        self.set("RAFTMQ_MQTT_MAX_QUEUED_DISK", "0")
    }

    /// Loads the plugins in `startups` at startup on all nodes, and writes their configuration files to `folder`.
    ///
    /// # Panics
    /// When a file cannot be written.
    #[must_use]
    pub fn plugins(self, folder: &Path, startups: &str, files: &[(&str, &str)]) -> Self {
        for (plugin, text) in files {
            let file = folder.join(format!("{plugin}.toml"));
            std::fs::write(file, text).expect("a plugin's file");
        }
        self.set("RAFTMQ_PLUGINS_DIR", &folder.display().to_string())
            .set("RAFTMQ_PLUGINS_DEFAULT_STARTUPS", startups)
    }

    /// Builds the cluster without starting a node.
    #[must_use]
    pub fn build(self) -> Cluster {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let mut cluster = self.build_at(Loopback::reserve(), folder.path());
        cluster.folder = Some(folder);
        cluster
    }

    /// Builds a cluster that does not own its folder.
    pub(crate) fn build_at(self, address: Loopback, folder: &Path) -> Cluster {
        let ids: Vec<u64> = (1..=self.nodes).collect();
        let links = if self.linked {
            links(&address, &ids)
        } else {
            BTreeMap::new()
        };
        let make = |&id: &u64| {
            let at = Addresses {
                mqtt: address.port(port(MQTT_PORT, id)),
                http: address.port(port(HTTP_PORT, id)),
                rpc: address.port(port(RPC_PORT, id)),
            };
            let mut node = Node::new(id, at, peers(&address, &ids, id, self.linked), folder);
            for (name, value) in self.timing.settings() {
                node.set(name, value);
            }
            self.settings
                .iter()
                .for_each(|(name, value)| node.set(name, value));
            node
        };
        let nodes = ids.iter().map(make).collect();
        Cluster {
            nodes,
            links,
            folder: None,
            address,
        }
    }

    /// Builds the cluster, starts all nodes and waits until they serve.
    ///
    /// # Panics
    /// When the nodes are not ready within [`START`].
    pub async fn start(self) -> Cluster {
        let mut cluster = self.build();
        cluster.start_all();
        cluster.all_ready().await;
        cluster
    }
}

fn port(base: u16, offset: u64) -> u16 {
    base + u16::try_from(offset).expect("few nodes")
}

fn link_port(from: u64, to: u64) -> u16 {
    port(LINK_PORT, from * 10 + to)
}

/// The peer list of node `own`: its own real address, and the proxy addresses of the others if `linked`.
fn peers(address: &Loopback, ids: &[u64], own: u64, linked: bool) -> String {
    let entry = |&id: &u64| {
        let direct = id == own || !linked;
        let port = if direct {
            port(RPC_PORT, id)
        } else {
            link_port(own, id)
        };
        format!("{id}@{}", address.port(port))
    };
    ids.iter().map(entry).collect::<Vec<_>>().join(",")
}

fn links(address: &Loopback, ids: &[u64]) -> BTreeMap<(u64, u64), Link> {
    let pairs = ids
        .iter()
        .flat_map(|&from| ids.iter().map(move |&to| (from, to)));
    let pairs = pairs.filter(|(from, to)| from != to);
    let link = |(from, to)| {
        let (listen, target) = (
            address.port(link_port(from, to)),
            address.port(port(RPC_PORT, to)),
        );
        ((from, to), Link::start(listen, target))
    };
    pairs.map(link).collect()
}

/// The cluster. Dropping it kills all processes; when a test has failed, its folder stays.
pub struct Cluster {
    // Declared before `folder`, so that the processes end before their files are deleted.
    nodes: Vec<Node>,
    links: BTreeMap<(u64, u64), Link>,
    folder: Option<TempDir>,
    address: Loopback,
}

impl Cluster {
    /// Starts `nodes` directly connected members, as [`Setup::nodes`] describes them, and waits until they serve.
    ///
    /// # Panics
    /// When the nodes are not ready within [`START`].
    pub async fn start(nodes: u64) -> Self {
        Setup::nodes(nodes).start().await
    }

    /// Starts every node that does not run.
    pub fn start_all(&mut self) {
        for node in &mut self.nodes {
            if !node.is_running() {
                node.start();
            }
        }
    }

    /// Kills all nodes before any can notice the death of another.
    pub fn kill_all(&mut self) {
        self.nodes.iter_mut().for_each(Node::kill9_without_waiting);
        self.nodes.iter_mut().for_each(Node::kill9);
    }

    /// The ids of all nodes.
    #[must_use]
    pub fn ids(&self) -> Vec<u64> {
        self.nodes.iter().map(Node::id).collect()
    }

    /// The ids of all nodes except `id`.
    #[must_use]
    pub fn others(&self, id: u64) -> Vec<u64> {
        self.ids()
            .into_iter()
            .filter(|&other| other != id)
            .collect()
    }

    /// Node `id`.
    ///
    /// # Panics
    /// When there is none.
    #[must_use]
    pub fn node(&self, id: u64) -> &Node {
        self.nodes
            .iter()
            .find(|node| node.id() == id)
            .expect("a node of the cluster")
    }

    /// Mutable access to node `id`.
    ///
    /// # Panics
    /// When there is none.
    pub fn node_mut(&mut self, id: u64) -> &mut Node {
        self.nodes
            .iter_mut()
            .find(|node| node.id() == id)
            .expect("a node of the cluster")
    }

    /// All nodes.
    #[must_use]
    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// The cluster's own address, for more listeners.
    #[must_use]
    pub fn address(&self) -> &Loopback {
        &self.address
    }

    /// A CONNECT to node `node` for client `id`.
    #[must_use]
    pub fn connect(&self, node: u64, id: &str) -> Connect {
        Connect::new(self.node(node).mqtt(), id)
    }

    /// Waits until all nodes serve.
    ///
    /// # Panics
    /// When the nodes are not ready within [`START`].
    pub async fn all_ready(&self) {
        self.ready(&self.ids()).await;
    }

    /// Waits until these nodes serve, that is: `/ready` answers 200.
    ///
    /// # Panics
    /// When the nodes are not ready within [`START`].
    pub async fn ready(&self, ids: &[u64]) {
        for &id in ids {
            eventually(&format!("node {id} ready"), START, async || {
                self.is_ready(id).await
            })
            .await;
        }
    }

    /// Waits until node `id` reports that it is not ready, and returns the reason.
    ///
    /// # Panics
    /// On timeout.
    pub async fn not_ready(&self, id: u64, deadline: Duration) -> String {
        eventually(&format!("node {id} not ready"), deadline, async || {
            let answer = self.node(id).http().try_get("/ready").await?;
            if answer.status == 503 {
                Ok(answer.body)
            } else {
                Err(format!("{answer:?}"))
            }
        })
        .await
    }

    async fn is_ready(&self, id: u64) -> Result<(), String> {
        let answer = self.node(id).http().try_get("/ready").await?;
        if answer.status == 200 {
            Ok(())
        } else {
            Err(format!("{} {}", answer.status, answer.body))
        }
    }

    /// The current leader and followers.
    ///
    /// # Panics
    /// When no node leads within [`START`].
    pub async fn roles(&self) -> Roles {
        crate::members::roles(self).await
    }

    /// Waits until all links between nodes are up. A node can be ready earlier; it queues forwarded messages until
    /// then.
    ///
    /// # Panics
    /// When the links are not up within [`START`].
    pub async fn links_up(&self) {
        self.links_up_by(self.node(self.ids()[0]).http()).await;
    }

    /// Like `links_up`, with the given HTTP client, for example one with a token.
    ///
    /// # Panics
    /// As [`Cluster::links_up`].
    pub async fn links_up_by(&self, http: &Http) {
        eventually("all links up", START, async || {
            let overview = http.try_json("/api/v1/cluster").await?;
            let nodes = overview["nodes"].as_array().into_iter().flatten();
            let mut links = nodes.map(|node| node["links"].as_array());
            let up = |links: &Vec<serde_json::Value>| links.iter().all(|link| link["up"] == true);
            if links.all(|links| links.is_some_and(up)) {
                Ok(())
            } else {
                Err(overview.to_string())
            }
        })
        .await;
    }

    /// The link by which `from` reaches `to`.
    ///
    /// # Panics
    /// When the cluster was not built with [`Setup::linked`].
    #[must_use]
    pub fn link(&self, from: u64, to: u64) -> &Link {
        self.links
            .get(&(from, to))
            .expect("a cluster built with Setup::linked")
    }

    /// Sets the state of all links from and to a node.
    pub fn set_links_of(&self, id: u64, state: LinkState) {
        for other in self.others(id) {
            self.link(id, other).set(state);
            self.link(other, id).set(state);
        }
    }

    /// Opens all links.
    pub fn heal(&self) {
        self.links
            .values()
            .for_each(|link| link.set(LinkState::Open));
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking()
            && let Some(folder) = self.folder.take()
        {
            println!("the nodes' files stay in {}", folder.keep().display());
        }
    }
}
