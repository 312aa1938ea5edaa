//! Three nodes under load, whose programs, leader and power a test controls.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use raftmq_cluster_tests::{
    Cluster, Node, START, SmallDisk, VolatileDisk, delayed_flushes, eventually, needed_program,
};
use serde_json::Value;
use tempfile::TempDir;

use super::marks::Marks;
use super::{Cast, LOG_INSTALLS};
use crate::upgrade::long::features::Features;
use crate::upgrade::long::load::Load;
use crate::upgrade::long::{TODAY, replicas_agree, stop, three_nodes};
use crate::upgrade::program::{HOLD, Program, RELEASED_VERSION};

/// A leader with such a disk sends entries during its own flush.
pub const FLUSH_DELAY: Duration = Duration::from_millis(5);
/// The logs of this test cause no snapshot on a disk of this size.
const DISK_BYTES: u64 = 256 << 20;
/// The protocol of the last release. Holding it keeps the way back.
const PROTOCOL: u64 = 18;
/// No log may have these. A node that has confirmed an unflushed entry causes the second one after a power cut.
const FORBIDDEN_LINES: [&str; 2] = ["panicked", "has lost entries"];

/// The leader of both groups, and its terms in the table and in the queues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leadership {
    leader: u64,
    terms: [u64; 2],
}

pub struct Site {
    load: Load,
    marks: Marks,
    features: Features,
    // The processes end before their disks are unmounted, and those before their folder is deleted.
    cluster: Cluster,
    disks: BTreeMap<u64, VolatileDisk>,
    _folder: TempDir,
    running: BTreeSet<u64>,
    /// The value of `LD_PRELOAD` that delays flushes.
    delaying_library: String,
    began: Instant,
}

impl Site {
    /// Starts the last release, and the load. `None` if this machine cannot make the disks.
    pub async fn start() -> Option<Self> {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let delaying_library = delayed_flushes(&needed_program("cc")?, folder.path(), FLUSH_DELAY);
        let mut disks = BTreeMap::new();
        let mut cluster = Program::Released.build(three_nodes());
        for id in cluster.ids() {
            let disk = VolatileDisk::mount(&folder.path().join(id.to_string()), DISK_BYTES)?;
            let data_dir = disk.mounted().path().join("node");
            cluster.node_mut(id).set_data_dir(&data_dir);
            disks.insert(id, disk);
        }
        cluster.start_all();
        cluster.all_ready().await;
        cluster.links_up().await;
        let features = Features::add(&cluster).await;
        let mut load = Load::start(&cluster).await;
        Features::add_readers(&cluster, &mut load).await;
        load.flows().await;
        Some(Self {
            load,
            marks: Marks::start(&cluster),
            features,
            running: BTreeSet::from_iter(cluster.ids()),
            cluster,
            disks,
            _folder: folder,
            delaying_library,
            began: Instant::now(),
        })
    }

    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    pub fn node(&self, id: u64) -> &Node {
        self.cluster.node(id)
    }

    pub fn disk(&self, id: u64) -> &SmallDisk {
        self.disks[&id].mounted()
    }

    pub fn announce(&self, step: &str, cast: Cast) {
        println!("{:.0?}: {step}, {cast:?}", self.began.elapsed());
    }

    /// Sets the program of the node's next start.
    pub fn install(&mut self, id: u64, program: Program) {
        let node = self.cluster.node_mut(id);
        program.install(node);
        node.set(HOLD, &PROTOCOL.to_string());
    }

    /// Each node gets a slow disk with its next start.
    pub fn delay_flushes(&mut self) {
        for id in self.cluster.ids() {
            let node = self.cluster.node_mut(id);
            node.set("LD_PRELOAD", &self.delaying_library);
        }
    }

    pub async fn stop(&mut self, id: u64) {
        stop(&mut self.cluster, id).await;
        self.running.remove(&id);
    }

    /// Starts a node, and waits until it is ready.
    pub async fn start_node(&mut self, id: u64, log_filter: &str) {
        let node = self.cluster.node_mut(id);
        node.set("RAFTMQ_LOG_FILTER", log_filter);
        node.start();
        node.unset("RAFTMQ_LOG_FILTER");
        self.running.insert(id);
        self.cluster.ready(&[id]).await;
    }

    /// Restarts a node with this program.
    pub async fn replace(&mut self, id: u64, program: Program) {
        println!("{:.0?}: node {id} gets {program:?}", self.began.elapsed());
        self.stop(id).await;
        self.flows().await;
        self.install(id, program);
        self.start_node(id, LOG_INSTALLS).await;
        self.serves().await;
    }

    /// Kills all nodes at once, drops their unflushed writes, and starts them.
    pub fn cut_power(&mut self) {
        self.cluster.kill_all();
        self.disks.values().for_each(VolatileDisk::cut_power);
        self.cluster.start_all();
    }

    /// New messages are acknowledged and delivered. That takes commits of both groups, because some are retained.
    pub async fn flows(&mut self) {
        self.load.flows().await;
    }

    /// Messages flow through each node, and the hashes of all nodes agree.
    pub async fn serves(&mut self) {
        self.cluster.all_ready().await;
        self.load.spread(&self.cluster).await;
        replicas_agree(&self.cluster).await;
    }

    pub async fn features_work(&mut self) {
        let acknowledged = self.load.flows().await;
        let all = self.cluster.ids();
        self.features.work(&self.cluster, &all, acknowledged).await;
    }

    /// Makes a node the leader of both groups. The other nodes are drained meanwhile, but keep their clients.
    pub async fn hand_over(&self, successor: u64) -> Leadership {
        let leader = self.leadership().await.leader;
        let mut others = Vec::from_iter(self.running.iter().filter(|&&id| id != successor));
        // The leader goes last, so that it has no choice.
        others.sort_by_key(|&&id| id == leader);
        let http = self.node(successor).http();
        for id in &others {
            let path = format!("/api/v1/nodes/{id}/drain?clients_per_second=0");
            let answer = http.put(&path).await;
            assert_eq!(answer.status, 200, "{}", answer.body);
        }
        let leadership = eventually(&format!("node {successor} leads"), START, async || {
            let now = self.leadership().await;
            let has_moved = now.leader == successor;
            has_moved.then_some(now).ok_or(format!("{now:?}"))
        })
        .await;
        for id in &others {
            let answer = http.delete(&format!("/api/v1/nodes/{id}/drain")).await;
            assert_eq!(answer.status, 200, "{}", answer.body);
        }
        self.cluster
            .ready(&Vec::from_iter(self.running.clone()))
            .await;
        leadership
    }

    /// Waits until the running nodes name one of them as the leader of both groups.
    async fn leadership(&self) -> Leadership {
        eventually("one leader of both groups", START, async || {
            let mut views = Vec::new();
            for &id in &self.running {
                let overview = self.node(id).http().try_json("/api/v1/cluster").await?;
                views.push(leadership_in(&overview).ok_or_else(|| overview.to_string())?);
            }
            views.dedup();
            match views[..] {
                [view] if self.running.contains(&view.leader) => Ok(view),
                _ => Err(format!("{views:?}")),
            }
        })
        .await
    }

    /// The leader has led both groups without a break `since` then, and the follower has the other program.
    pub async fn assert_mixed(&self, cast: Cast, since: Leadership) {
        assert_eq!(since.leader, cast.leader);
        assert_eq!(self.leadership().await, since, "no election in between");
        let leader = self.row(cast.leader).await;
        let follower = self.row(cast.follower).await;
        assert_ne!(leader["version"], follower["version"]);
        println!(
            "{} has led {}: {since:?}, flushes {}",
            leader["version"], follower["version"], leader["flush"]
        );
    }

    /// All nodes report the version of this program, and still use the protocol of the last release.
    pub async fn all_run(&self, program: Program) {
        let version = match program {
            Program::Present => TODAY,
            Program::Released | Program::Held { .. } => RELEASED_VERSION,
        };
        for id in self.cluster.ids() {
            let row = self.row(id).await;
            assert_eq!(row["version"], version, "{row}");
            assert_eq!(row["protocol_in_use"], PROTOCOL, "{row}");
        }
    }

    /// A running node's own row in the overview of the cluster.
    pub async fn row(&self, id: u64) -> Value {
        eventually(&format!("the row of node {id}"), START, async || {
            let overview = self.node(id).http().try_json("/api/v1/cluster").await?;
            let mut rows = overview["nodes"].as_array().into_iter().flatten();
            let row = rows.find(|row| row["node_id"] == id && row["error"].is_null());
            row.cloned().ok_or_else(|| overview.to_string())
        })
        .await
    }

    /// A node's applied index in the table, and in the queues.
    pub async fn applied(&self, id: u64) -> [u64; 2] {
        let row = self.row(id).await;
        [&row, &row["queues"]].map(|group| group["applied_index"].as_u64().expect("an index"))
    }

    /// Ends the load, and checks that all acknowledged messages and changes are there.
    pub async fn finish(self) {
        let cluster = &self.cluster;
        self.marks.finish(cluster).await;
        let published = self.load.finish(cluster, &cluster.ids()).await;
        self.features.finish(cluster, published).await;
        replicas_agree(cluster).await;
        for node in cluster.nodes() {
            for line in node.log_text().lines() {
                let is_forbidden = FORBIDDEN_LINES.iter().any(|text| line.contains(text));
                assert!(!is_forbidden, "node {}: {line}", node.id());
            }
        }
    }
}

/// `None` unless one node leads both groups.
fn leadership_in(overview: &Value) -> Option<Leadership> {
    let queues = &overview["queues"];
    if overview["leader_id"] != queues["leader_id"] {
        return None;
    }
    Some(Leadership {
        leader: overview["leader_id"].as_u64()?,
        terms: [overview["term"].as_u64()?, queues["term"].as_u64()?],
    })
}
