//! Feeds the policy for limping nodes, and executes its decisions while this node leads.

use std::sync::Arc;
use std::time::Duration;

use raftmq_platform::clock::{calendar_offset_ms, steady_ms, until_tick};
use raftmq_proto::v1::{self as proto, Op, op::Kind};

use super::policy::{Action, Observation, Policy};
use super::reports::{Pace, Reports};
use crate::liveness::leader_duties::LeaderDuties;
use crate::raft::leader::Leader;
use crate::raft::leadership_transfer::LeadershipTransfer;
use crate::table::NodeId;

const STEP: Duration = Duration::from_secs(1);
/// The rate of an automatic drain. All clients of the cluster are slow until it has ended.
const CLIENTS_PER_SECOND: u32 = 10_000;

pub(crate) struct Relief {
    pub(crate) duties: Arc<LeaderDuties>,
    pub(crate) transfer: Arc<LeadershipTransfer>,
    pub(crate) auto_drain: bool,
    pub(crate) drain_delay: Duration,
}

impl Relief {
    /// Runs as long as the store.
    pub(crate) async fn run(self) {
        let mut policy = Policy::new(self.drain_delay);
        loop {
            tokio::select! {
                () = tokio::time::sleep(until_tick(STEP)) => self.step(&mut policy).await,
                () = self.duties.is_to_blame.notified() => {
                    self.hand_over("it hardly reaches nodes that reach each other well").await;
                }
            }
        }
    }

    async fn step(&self, policy: &mut Policy) {
        let reports = self.duties.pings.reports();
        let nodes = self.observe(&reports);
        let mut actions = policy.step(&nodes);
        let mut drained = nodes.iter().filter(|node| node.is_drained_automatically());
        if !self.auto_drain {
            actions
                .retain(|(_, action)| matches!(action, Action::HandOver | Action::ForgetUndrain));
            actions.extend(drained.clone().map(|node| (node.node_id, Action::Return)));
        }
        let evicted = actions
            .iter()
            .filter(|(_, action)| *action == Action::Evict);
        *self.duties.evicted.lock() = evicted.map(|(node, _)| *node).collect();
        if !self.transfer.leads() {
            return;
        }
        // Without entries to flush, a slow disk would look well.
        if drained.any(|node| node.incarnation.is_some()) && self.duties.time.is_trusted() {
            self.propose(Kind::Tick(self.duties.tick(steady_ms())));
        }
        for (node, action) in actions {
            match action {
                Action::HandOver => self.hand_over("it keeps the other nodes waiting").await,
                Action::Drain => self.drain(node, reports.delay(node)),
                // While a node is down, too few may observe this one to find it slow.
                Action::ForgetUndrain if nodes.iter().all(|node| node.incarnation.is_some()) => {
                    self.set_drain(node, None)
                }
                Action::Evict | Action::ForgetUndrain => {}
                Action::Return => {
                    tracing::info!(node, "the automatic drain of a node ends");
                    self.set_drain(node, None);
                }
            }
        }
    }

    fn observe(&self, reports: &Reports) -> Vec<Observation> {
        let leader = self.duties.leader.current().map(|leader| match leader {
            Leader::ThisNode => self.duties.local.node_id,
            Leader::Other(_, member) => member.node_id,
        });
        let table = self.duties.table.read();
        table
            .nodes()
            .map(|(NodeId(node_id), node)| Observation {
                node_id,
                raft_id: node.raft_id,
                pace: reports.pace(node_id),
                delay: reports.delay(node_id),
                leads: leader == Some(node_id),
                is_kept_in_service: node.is_kept_in_service,
                incarnation: node.is_up.then_some(node.incarnation),
                drain: node.drain,
            })
            .collect()
    }

    async fn hand_over(&self, reason: &str) {
        tracing::warn!(
            reason,
            "this node leads, but limps, and gives way to another one; check its disk, CPU and network"
        );
        let reports = self.duties.pings.reports();
        let members = self.duties.leader.membership();
        let is_well = |raft_id| {
            let member = members.membership().get_node(&raft_id);
            member.is_some_and(|member| reports.pace(member.node_id) == Pace::Normal)
        };
        self.transfer.abdicate(is_well).await;
    }

    /// Whether the other nodes can serve the clients of this one.
    fn has_way_out(&self, node: u64) -> bool {
        let view = self.duties.table.read().view();
        view.can_spare(node)
            && self
                .duties
                .pings
                .capacities
                .fit(node, &view.takers_beside(node))
    }

    fn drain(&self, node: u64, delay: Duration) {
        if !self.has_way_out(node) {
            return;
        }
        tracing::warn!(
            node,
            ?delay,
            "a node keeps the others waiting, and is drained until it is well (cluster.auto_drain); check its disk, CPU and network"
        );
        let drain = proto::Drain {
            clients_per_second: CLIENTS_PER_SECOND,
            since_ms: steady_ms().saturating_add_signed(calendar_offset_ms()),
        };
        self.set_drain(node, Some(drain));
    }

    fn set_drain(&self, node_id: u64, drain: Option<proto::Drain>) {
        self.propose(Kind::SetAutomaticDrain(proto::SetDrain { node_id, drain }));
    }

    fn propose(&self, kind: Kind) {
        if let Some(leadership) = self.duties.leader.leadership() {
            self.duties
                .command(Op { kind: Some(kind) }, leadership.term);
        }
    }
}
