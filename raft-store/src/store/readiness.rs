//! Whether this node may serve. If not, the reason names the problem and the operator's remedy.

use raftmq_mqtt::text::shell_word;
use std::time::Duration;

use super::Store;
use crate::clock::Moment;
use crate::health::{NodeHealth, NodeState};
use crate::membership::formation::Formation;
use crate::raft::abdication::QueueHealth;

/// A leader finds a node that has just started within a fraction of this time.
const FOUND_WITHIN: Duration = Duration::from_secs(2);

const NO_MAJORITY: &str = "there is no contact with a majority of the cluster";

impl Store {
    /// The state of this node, regardless of a drain.
    pub fn health(&self) -> NodeHealth {
        if self.inner.followers.lease.is_held() {
            let queues = &self.inner.queues;
            if let Some(copying) = queues.copy.why_not_ready() {
                return copying;
            }
            let is_stalled = queues.health.is_stalled();
            let state = match queues.is_behind() {
                true => NodeState::Behind,
                false if is_stalled => NodeState::Stalled,
                false => return NodeHealth::serving(),
            };
            let trouble = match is_stalled {
                true => "the queues commit nothing for this node",
                false => "this node's copy of the queues is behind",
            };
            return NodeHealth::new(
                state,
                format!("{trouble}, so it takes no persistent sessions"),
            )
            .advising(
                "If that lasts, check the disks, and whether large packets pass between the nodes",
            );
        }
        match self.inner.failure.reason() {
            Some(reason) => NodeHealth::new(NodeState::Failed, reason.to_string()),
            None => self.health_without_lease(),
        }
    }

    /// Whether the cluster has removed this data directory for good.
    pub fn is_removed(&self) -> bool {
        self.inner.local.is_removed()
    }

    pub(super) fn why_not_up(&self) -> String {
        self.health_without_lease().to_string()
    }

    fn health_without_lease(&self) -> NodeHealth {
        let local = &self.inner.local;
        if local.is_leaving() {
            return NodeHealth::new(NodeState::Stopping, "this node is shutting down");
        }
        if let Some(excluded) = local.exclusion() {
            return excluded.clone();
        }
        if local.is_removed() {
            let problem = "removed: this node is not part of the cluster any more";
            return NodeHealth::new(NodeState::Removed, problem).advising(format!(
                "Stop it; to use it again, start it with an empty data directory, then: raftmq ctl join {} {}",
                local.node_id,
                shell_word(&local.address)
            ));
        }
        if local.is_dismissed() {
            let problem = "removed: the cluster is about to go on without this node";
            return NodeHealth::new(NodeState::Stopping, problem);
        }
        match &*self.inner.formation.borrow() {
            Formation::Waiting(reason) if local.cluster_id().is_none() => {
                NodeHealth::new(NodeState::NotJoined, reason)
            }
            Formation::Waiting(reason) => NodeHealth::new(NodeState::Starting, reason),
            Formation::Refused(refusal) => refusal.clone(),
            Formation::Formed => self.why_no_contact(),
        }
    }

    /// The state of a node that is a member but gets no lease from a leader.
    fn why_no_contact(&self) -> NodeHealth {
        let local = &self.inner.local;
        let search = self.inner.search.get();
        let passed_over = search
            .passed_over_since
            .map(|since| Moment::now().since(since));
        if passed_over.is_some_and(|passed_over| passed_over > FOUND_WITHIN) {
            let address = shell_word(&local.address);
            let problem =
                format!("the cluster has a leader, which does not reach this node at {address}");
            return NodeHealth::new(NodeState::Isolated, problem).advising(format!(
                "If its name has a new IP address, wait for DNS. If the others know another address of this node: \
                 raftmq ctl join {id} {address}. If not, they cannot connect to {address}: see rpc.addr of this node, \
                 and the network",
                id = local.node_id,
            ));
        }
        let voters = self.voters();
        let is_silent = |id: &&u64| search.silent.contains_key(id);
        let silent: Vec<_> = voters.iter().filter(is_silent).collect();
        let (running, needed) = (voters.len() - silent.len(), voters.len() / 2 + 1);
        let named = silent.iter().map(|id| {
            let address = search.silent.get(id).map_or("", String::as_str);
            format!("node {id} ({address})")
        });
        let missing = Vec::from_iter(named).join(" or ");
        if running < needed {
            let versions = &local.peer_versions;
            if let Some(obstacle) = silent.iter().find_map(|id| versions.obstacle(**id)) {
                return NodeHealth::new(NodeState::Incompatible, obstacle);
            }
            let problem = format!(
                "{NO_MAJORITY}: {running} of {all} nodes {run}, {needed} are needed",
                all = voters.len(),
                run = if running == 1 { "runs" } else { "run" },
            );
            return NodeHealth::new(NodeState::NoQuorum, problem)
                .advising(format!("Start {missing}"));
        }
        if local.doubt.abstains() && !silent.is_empty() {
            let problem = "the data directory of this node is a copy, or has lost entries";
            return NodeHealth::new(NodeState::Restored, problem).advising(format!(
                "So this node takes no part while {missing} \
                 may have acknowledged data that it lacks. Start {missing}. If the copy is complete, or that data is lost for \
                 good: stop this node, delete {origin}, and start it again",
                origin = self.inner.origin.path().display(),
            ));
        }
        if let Some(copying) = self.inner.queues.copy.why_not_ready() {
            return copying;
        }
        match local.is_up() {
            true => NodeHealth::new(NodeState::NoQuorum, NO_MAJORITY),
            false => NodeHealth::new(
                NodeState::Starting,
                "this node is joining: it waits for a leader, or catches up",
            ),
        }
    }

    /// Node ids of the members that vote.
    fn voters(&self) -> Vec<u64> {
        let metrics = self.inner.leader.raft.server_metrics();
        let metrics = metrics.borrow();
        let membership = metrics.membership_config.membership();
        let voters = membership.voter_ids();
        let mut voters: Vec<_> = voters
            .filter_map(|id| membership.get_node(&id))
            .map(|member| member.node_id)
            .collect();
        voters.sort_unstable();
        voters.dedup();
        voters
    }
}
