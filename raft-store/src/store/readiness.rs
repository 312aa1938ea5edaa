//! Whether this node may serve. If not, the reason names the problem and the operator's remedy.

use raftmq_mqtt::text::shell_word;
use std::time::Duration;

use super::Store;
use crate::clock::Moment;
use crate::membership::formation::Formation;
use crate::raft::abdication::QueueHealth;
use crate::status::{LOG_DOUBTED, Readiness};

/// A leader finds a node that has just started within a fraction of this time.
const FOUND_WITHIN: Duration = Duration::from_secs(2);

impl Store {
    /// Whether this node may serve, and why not.
    pub fn readiness(&self) -> Readiness {
        if self.inner.followers.lease.is_held() {
            let queues = &self.inner.queues;
            if let Some(reason) = queues.copy.why_not_ready() {
                return Readiness::NotReady(reason);
            }
            let trouble = match (queues.health.is_stalled(), queues.is_behind()) {
                (true, _) => "the queues commit nothing for this node",
                (false, true) => "this node's copy of the queues is behind",
                (false, false) => return Readiness::Ready,
            };
            return Readiness::NotReady(format!(
                "{trouble}, so it takes no persistent sessions. If that lasts, check the disks, and whether large packets \
                 pass between the nodes"
            ));
        }
        if let Some(reason) = self.inner.failure.reason() {
            return Readiness::NotReady(reason.to_string());
        }
        Readiness::NotReady(self.why_not_up())
    }

    /// Whether the cluster has removed this data directory for good.
    pub fn is_removed(&self) -> bool {
        self.inner.local.is_removed()
    }

    pub(super) fn why_not_up(&self) -> String {
        let local = &self.inner.local;
        if local.is_leaving() {
            return "this node is shutting down".into();
        }
        if let Some(reason) = local.exclusion() {
            return reason.to_owned();
        }
        if local.is_removed() {
            return format!(
                "removed: this node is not part of the cluster any more. Stop it; to use it again, start it with an \
                 empty data directory, then: raftmq ctl join {} {}",
                local.node_id,
                shell_word(&local.address)
            );
        }
        if local.is_dismissed() {
            return "removed: the cluster is about to go on without this node".into();
        }
        match &*self.inner.formation.borrow() {
            Formation::Waiting(reason) | Formation::Refused(reason) => reason.clone(),
            Formation::Formed => self.why_no_contact(),
        }
    }

    /// The reason for a node that is a member but gets no lease from a leader.
    fn why_no_contact(&self) -> String {
        let local = &self.inner.local;
        let search = self.inner.search.get();
        let passed_over = search
            .passed_over_since
            .map(|since| Moment::now().since(since));
        if passed_over.is_some_and(|passed_over| passed_over > FOUND_WITHIN) {
            return format!(
                "the cluster has a leader, which does not reach this node at {address}. If its name has a new IP \
                 address, wait for DNS. If the others know another address of this node: raftmq ctl join {id} \
                 {address}. If not, they cannot connect to {address}: see rpc.addr of this node, and the network",
                id = local.node_id,
                address = shell_word(&local.address),
            );
        }
        let voters = self.voters();
        let is_silent = |id: &&u64| search.silent.contains_key(id);
        let silent: Vec<_> = voters.iter().filter(is_silent).collect();
        let (running, needed) = (voters.len() - silent.len(), voters.len() / 2 + 1);
        let named = silent.iter().map(|id| {
            let address = search.silent.get(id).map_or("", String::as_str);
            format!("node {id} ({address})")
        });
        let named: Vec<_> = named.collect();
        if running < needed {
            let versions = &local.peer_versions;
            if let Some(obstacle) = silent.iter().find_map(|id| versions.obstacle(**id)) {
                return obstacle;
            }
            return format!(
                "there is no contact with a majority of the cluster: {running} of {all} nodes {run}, {needed} are needed. \
                 Start {missing}",
                all = voters.len(),
                run = if running == 1 { "runs" } else { "run" },
                missing = named.join(" or "),
            );
        }
        if local.doubt.abstains() && !named.is_empty() {
            return format!(
                "{LOG_DOUBTED}. So this node takes no part while {missing} \
                 may have acknowledged data that it lacks. Start {missing}. If the copy is complete, or that data is lost for \
                 good: stop this node, delete {origin}, and start it again",
                missing = named.join(" or "),
                origin = self.inner.origin.path().display(),
            );
        }
        if let Some(reason) = self.inner.queues.copy.why_not_ready() {
            return reason;
        }
        match local.is_up() {
            true => "there is no contact with a majority of the cluster".into(),
            false => "this node is joining: it waits for a leader, or catches up".into(),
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
