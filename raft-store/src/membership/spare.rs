//! Decides whether the cluster can spare a node that is asked to stop.
//!
//! Two nodes that get their signals together would each see a majority without itself. So the leader decides, and lets one
//! node stop at a time.

use super::{Members, MembershipChange, MembershipError, refused, voters};
use crate::liveness::live_nodes::Life;

/// Fewer voters cannot spare any, so waiting would not help.
const VOTERS_MIN: usize = 3;

impl Members {
    pub(super) fn spare(&self, node_id: u64) -> Result<MembershipChange, MembershipError> {
        let (membership, lives) = (self.membership(), self.lives.get());
        let mut stopping = self.stopping.lock();
        let is_under_way = |(other, incarnation): &(u64, u64)| {
            let is_same = |life: &Life| life.is_up && life.incarnation == *incarnation;
            *other != node_id && lives.get(other).is_some_and(is_same)
        };
        if let Some((other, _)) = stopping.filter(is_under_way) {
            return Err(refused(
                "change_refused",
                format!("node {other} is stopping"),
            ));
        }
        for set in membership.get_joint_config() {
            let nodes = set
                .iter()
                .filter_map(|id| Some((*id, membership.get_node(id)?.node_id)));
            let down = nodes
                .clone()
                .filter(|(id, node)| *node != node_id && !self.is_up_with(*id, *node));
            let down: Vec<u64> = down.map(|(_, node)| node).collect();
            let votes = nodes.clone().any(|(_, node)| node == node_id);
            if votes && set.len() >= VOTERS_MIN && set.len() - down.len() - 1 <= set.len() / 2 {
                let reason = format!("the nodes {down:?} are down, so no majority would remain");
                return Err(refused("no_quorum", reason));
            }
        }
        *stopping = lives.get(&node_id).map(|life| (node_id, life.incarnation));
        Ok(self.change("stops", &membership, &voters(&membership), None))
    }
}
