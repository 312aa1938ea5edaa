//! Elects the node that runs an entry: the node on which the entry's local client is connected.
//!
//! The replicated table records that client's node and connection state, and decides between concurrent claims. A node
//! claims the client only while it is not connected on a node that is up. A node that has lost the client checks the
//! table again before it acts. Each node waits in proportion to its rank among the nodes that are up, so usually only
//! one claims.

use super::settings::Entry;
use raftmq_plugin_api::{Agreement, Host, NodeStatus};
use std::time::{Duration, Instant};

/// Polling interval for the owner of the local client.
pub(super) const LOOK_INTERVAL: Duration = Duration::from_millis(250);
/// How much longer each node waits than the one before it.
const HEAD_START: Duration = Duration::from_millis(500);

/// Whether this node may claim an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Claim {
    /// This node cannot run any entry now, or its version of this one is outvoted.
    NotServing,
    /// Another node runs the entry.
    Taken { by: u64 },
    /// No node runs the entry. `rank` is this node's position among the candidates.
    Free { rank: u32 },
}

/// Looks up the entry's local client in the table.
pub(super) fn look(host: &dyn Host, entry: &Entry) -> Claim {
    if host.status() != NodeStatus::Serving {
        return Claim::NotServing;
    }
    let own_id = host.node_id();
    if let Some(client) = host.session(&entry.local_client_id())
        && client.is_online
        && client.node_id != own_id
    {
        return Claim::Taken { by: client.node_id };
    }
    if matches!(
        entry.agreement(host),
        Agreement::Minority | Agreement::Pending
    ) {
        return Claim::NotServing;
    }
    let nodes = host.nodes().into_iter();
    let before = nodes.filter(|node| node.is_up && node.id < own_id);
    let rank = u32::try_from(before.count()).unwrap_or(u32::MAX);
    Claim::Free { rank }
}

/// Delays this node's claim according to its rank.
#[derive(Default)]
pub(super) struct ClaimDelay {
    free_since: Option<Instant>,
}

impl ClaimDelay {
    /// Whether to claim the client now.
    pub fn is_over(&mut self, claim: Claim, now: Instant) -> bool {
        let Claim::Free { rank } = claim else {
            self.free_since = None;
            return false;
        };
        let since = *self.free_since.get_or_insert(now);
        now.saturating_duration_since(since) >= HEAD_START.saturating_mul(rank)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_waits_by_rank_and_restarts_the_wait_after_another_claim() {
        let (mut delay, start) = (ClaimDelay::default(), Instant::now());
        assert!(delay.is_over(Claim::Free { rank: 0 }, start));
        assert!(!delay.is_over(Claim::Taken { by: 1 }, start));
        let free = Claim::Free { rank: 2 };
        assert!(!delay.is_over(free, start));
        assert!(!delay.is_over(free, start + HEAD_START));
        assert!(delay.is_over(free, start + 2 * HEAD_START));
        assert!(!delay.is_over(Claim::NotServing, start + 3 * HEAD_START));
        assert!(!delay.is_over(free, start + 4 * HEAD_START));
    }
}
