//! `cluster.manage_members` on this node: passes the list of peers to the store, and drains the node if the list lacks it.

use super::drain;
use raftmq_api::DrainOrder;
use raftmq_config::{Config, read_peers_file};
use raftmq_engine::{DrainStep, Engine};
use raftmq_platform::clock::until_tick;
use raftmq_store::{Peer, WantedMembers};
use std::{path::PathBuf, sync::Arc, time::Duration};

const LOOK: Duration = Duration::from_secs(1);
/// The pace of `raftmq ctl drain`.
const CLIENTS_PER_SECOND_MIN: u64 = 100;
/// A larger node drains faster, so that it ends within the grace period of a pod.
const DRAIN_SECONDS_MAX: u64 = 30;

pub(super) struct ManagedMembers {
    engine: Arc<Engine>,
    file: Option<PathBuf>,
    /// Empty until the node has a usable list.
    peers: Vec<raftmq_config::Peer>,
    /// The last problem of the file.
    problem: Option<String>,
    /// Whether the drain of this node is for its removal. An operator's drain is left alone.
    has_ordered_drain: bool,
}

impl ManagedMembers {
    pub(super) fn new(config: &Config, engine: &Arc<Engine>) -> Option<Self> {
        config.cluster.manage_members.then(|| Self {
            engine: engine.clone(),
            file: config.cluster.peers_file.clone(),
            peers: first_list(config),
            problem: None,
            has_ordered_drain: false,
        })
    }

    pub(super) async fn run(mut self) {
        let mut ended = self.engine.ended.clone();
        let following = async {
            loop {
                self.tick().await;
                tokio::time::sleep(until_tick(LOOK)).await;
            }
        };
        tokio::select! {
            () = following => {}
            _ = ended.wait_for(|end| *end) => {}
        }
    }

    async fn tick(&mut self) {
        self.read_file();
        if self.peers.is_empty() {
            return;
        }
        let (engine, node_id) = (&self.engine, self.engine.node_id);
        let is_listed = self.peers.iter().any(|peer| peer.id == node_id);
        let peers = self.peers.iter().map(|peer| Peer {
            id: peer.id,
            address: peer.address.clone(),
        });
        engine.store.want_members(WantedMembers {
            peers: peers.collect(),
            is_drained: !is_listed && engine.draining.step() == DrainStep::Drained,
        });
        if !engine.lease.is_held() {
            return;
        }
        let order = engine.draining.order();
        if is_listed && self.has_ordered_drain {
            self.has_ordered_drain = drain::set(engine, node_id, None).await.is_err();
        } else if !is_listed && order.is_none_or(|order| order.clients_per_second == 0) {
            let pace = CLIENTS_PER_SECOND_MIN.max(drain::clients(engine).await / DRAIN_SECONDS_MAX);
            let order = DrainOrder {
                clients_per_second: pace.try_into().unwrap_or(u32::MAX),
            };
            self.has_ordered_drain = true;
            if drain::set(engine, node_id, Some(order)).await.is_ok() {
                tracing::warn!(
                    "the list of peers lacks this node, so it drains itself and leaves the cluster"
                );
            }
        }
    }

    fn read_file(&mut self) {
        let Some(path) = &self.file else { return };
        let read = read_peers_file(path).and_then(|peers| match peers.len() {
            1 | 3 | 5 => Ok(peers),
            count => Err(format!(
                "has a mistake: {}",
                raftmq_config::why_not_members(count)
            )),
        });
        match read {
            Ok(peers) => {
                if peers != self.peers {
                    let ids: Vec<u64> = peers.iter().map(|peer| peer.id).collect();
                    tracing::info!(?ids, "the list of peers has changed");
                }
                (self.peers, self.problem) = (peers, None);
            }
            Err(reason) if self.problem.as_ref() != Some(&reason) => {
                tracing::warn!(file = ?path, reason, "the node keeps its last list of peers");
                self.problem = Some(reason);
            }
            Err(_) => {}
        }
    }
}

/// A member starts with any list, but one with a forgotten line must not remove a node.
fn first_list(config: &Config) -> Vec<raftmq_config::Peer> {
    if config.obstacle_to_first_start().is_none() {
        return config.members();
    }
    tracing::warn!(
        peers = config.cluster.peers.len(),
        "the members do not follow a list of this length (cluster.manage_members)"
    );
    Vec::new()
}
