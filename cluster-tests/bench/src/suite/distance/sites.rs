//! Three nodes with delayed lines between them.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use super::line::Line;
use crate::Failure;
use crate::suite::broker::Running;
use crate::suite::http;
use crate::suite::rounds::CLUSTER_NODES;

const LINE_PORT: u16 = 26_000;
// The roles of the nodes, counted from the leader. The measured clients are on the follower in between.
const LEADER: u16 = 0;
const OTHER_FOLLOWER: u16 = 2;

/// The places of the nodes. With two near nodes and a far one, an election decides between the last two.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Layout {
    Equal,
    FarFollower,
    FarLeader,
}

impl Layout {
    pub(super) const ALL: [Self; 3] = [Self::Equal, Self::FarFollower, Self::FarLeader];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Equal => "equal",
            Self::FarFollower => "far-follower",
            Self::FarLeader => "far-leader",
        }
    }

    fn are_apart(self, nodes: [u16; 2], leader: u16) -> bool {
        let has = |role| nodes.contains(&((leader + role) % CLUSTER_NODES));
        match self {
            Self::Equal => true,
            Self::FarFollower => has(OTHER_FOLLOWER),
            Self::FarLeader => has(LEADER),
        }
    }
}

/// A failure of the leader.
#[derive(Debug, Clone, Copy)]
pub(super) enum Outage {
    /// The process ends, and its machine refuses connections.
    Killed,
    /// Nothing answers, as after the loss of a site.
    Silent,
}

/// A running cluster.
pub(super) struct Sites {
    pub(super) running: Running,
    /// By the calling node and the called one.
    lines: BTreeMap<[u16; 2], Line>,
    leader: u16,
}

impl Sites {
    /// Starts the nodes without any distance.
    pub(super) async fn start(program: &Path) -> Result<Self, Failure> {
        let (mut running, mut lines) = (Running::new()?, BTreeMap::new());
        for from in 0..CLUSTER_NODES {
            let mut peers: Vec<_> = (0..CLUSTER_NODES).map(|to| running.rpc(to)).collect();
            for to in (0..CLUSTER_NODES).filter(|&to| to != from) {
                let address = running.port(LINE_PORT + from * CLUSTER_NODES + to);
                let mut line = Line::new(address, running.rpc(to));
                line.listen().await?;
                lines.insert([from, to], line);
                peers[usize::from(to)] = address;
            }
            running.start(running.node_with_peers(program, from, &peers))?;
        }
        running.serves().await?;
        Ok(Self {
            running,
            lines,
            leader: 0,
        })
    }

    /// Arranges the nodes around the present leader.
    pub(super) async fn arrange(
        &mut self,
        layout: Layout,
        round_trip: Duration,
    ) -> Result<(), Failure> {
        self.leader = self.running.leader().await?.try_into()?;
        for (&nodes, line) in &self.lines {
            line.set_round_trip(match layout.are_apart(nodes, self.leader) {
                true => round_trip,
                false => Duration::ZERO,
            });
        }
        Ok(())
    }

    /// The MQTT addresses of the clients' follower, which is never the one far node, and of the other follower.
    pub(super) fn followers(&self) -> [SocketAddr; 2] {
        let nodes = self.running.mqtt();
        [1, OTHER_FOLLOWER].map(|role| nodes[usize::from((self.leader + role) % CLUSTER_NODES)])
    }

    /// The Raft term, which each election raises.
    pub(super) async fn term(&self) -> Result<f64, Failure> {
        let cluster = http::cluster(self.running.http()[0]).await?;
        Ok(cluster["term"]
            .as_f64()
            .ok_or("the cluster names no term")?)
    }

    pub(super) async fn fail_leader(&mut self, outage: Outage) -> Result<(), Failure> {
        let leader = usize::from(self.leader);
        match outage {
            Outage::Killed => {
                for line in self.lines_to_leader() {
                    line.refuse().await;
                }
                self.running.kill(leader)
            }
            Outage::Silent => {
                let process = Pid::from_raw(self.running.processes()[leader].cast_signed());
                Ok(kill_process(process.ok_or("no process")?, Signal::STOP)?)
            }
        }
    }

    /// Starts the failed leader again, and waits until all nodes serve.
    pub(super) async fn repair(&mut self) -> Result<(), Failure> {
        self.running.kill(self.leader.into())?;
        for line in self.lines_to_leader() {
            line.listen().await?;
        }
        self.running.restart(self.leader.into()).await
    }

    fn lines_to_leader(&mut self) -> impl Iterator<Item = &mut Line> {
        let leader = self.leader;
        self.lines
            .iter_mut()
            .filter_map(move |(&[_, to], line)| (to == leader).then_some(line))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_node_after_the_leader_has_a_near_node_unless_all_are_apart() {
        let apart =
            |layout: Layout| [[0, 1], [0, 2], [1, 2]].map(|nodes| layout.are_apart(nodes, 2));
        assert_eq!(apart(Layout::Equal), [true, true, true]);
        assert_eq!(apart(Layout::FarFollower), [true, false, true]);
        assert_eq!(apart(Layout::FarLeader), [false, true, true]);
    }
}
