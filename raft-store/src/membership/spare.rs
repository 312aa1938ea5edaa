//! Decides whether the cluster can spare a node that is asked to stop.
//!
//! Two nodes that get their signals together would each see a majority without itself. So the leader decides, and lets one
//! node stop at a time. If all voters ask together, the whole cluster is meant to stop, and none waits.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Members, MembershipChange, MembershipError, refused};
use crate::clock::Moment;
use crate::types::{Membership, voters};

/// Fewer voters cannot spare any, so waiting would not help.
const VOTERS_MIN: usize = 3;
/// Signals for the whole cluster arrive within this time, so no node stops earlier.
const SIGNAL_SPREAD: Duration = Duration::from_secs(2);
/// A waiting node asks several times a second. One that has been silent for this long no longer waits.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// The leader's knowledge of stopping nodes.
#[derive(Default)]
pub(crate) struct Stops {
    /// The last node that was allowed to stop alone.
    allowed: Option<Stopping>,
    requests: BTreeMap<u64, Request>,
}

#[derive(Clone, Copy)]
struct Stopping {
    node_id: u64,
    /// The life in which it has asked.
    incarnation: u64,
}

struct Request {
    first: Moment,
    last: Moment,
    is_granted: bool,
}

impl Members {
    pub(super) fn spare(&self, node_id: u64) -> Result<MembershipChange, MembershipError> {
        let (membership, now) = (self.membership(), Moment::now());
        let voters = voters(&membership);
        let mut stops = self.stops.lock();
        stops
            .requests
            .retain(|_, request| now.since(request.last) < SILENCE_MAX);
        let first = stops
            .requests
            .get(&node_id)
            .map_or(now, |request| request.first);
        let others = voters.iter().filter_map(|id| membership.get_node(id));
        let others = others.filter(|member| member.node_id != node_id);
        let others: Option<Vec<&Request>> = others
            .map(|member| stops.requests.get(&member.node_id))
            .collect();
        let verdict = match others {
            // The leader goes last, because its successor would not know of these requests.
            Some(others)
                if node_id != self.local.node_id || others.iter().all(|it| it.is_granted) =>
            {
                Ok(())
            }
            None if now.since(first) >= SIGNAL_SPREAD => {
                self.spare_one(node_id, &membership, &mut stops.allowed)
            }
            _ => Err(refused(
                "gathering",
                "other nodes may be about to stop, too",
            )),
        };
        let request = Request {
            first,
            last: now,
            is_granted: verdict.is_ok(),
        };
        stops.requests.insert(node_id, request);
        verdict.map(|()| self.change("stops", &membership, &voters, None))
    }

    fn spare_one(
        &self,
        node_id: u64,
        membership: &Membership,
        allowed: &mut Option<Stopping>,
    ) -> Result<(), MembershipError> {
        let lives = self.lives.get();
        if let Some(Stopping {
            node_id: other,
            incarnation,
        }) = *allowed
            && other != node_id
            && lives
                .get(&other)
                .is_some_and(|life| life.is_up && life.incarnation == incarnation)
        {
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
        *allowed = lives.get(&node_id).map(|life| Stopping {
            node_id,
            incarnation: life.incarnation,
        });
        Ok(())
    }
}
