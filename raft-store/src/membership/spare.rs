//! Decides whether the cluster can spare a node that is asked to stop.
//!
//! Two nodes that get their signals together would each see a majority without itself. So the leader decides, and lets one
//! node stop at a time. If all voters ask together, the whole cluster is meant to stop, and none waits.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Members, MembershipChange, MembershipError, refused};
use crate::clock::Moment;
use crate::health::{ClusterView, NodeState, NodeView};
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
    pub(super) fn spare(
        &self,
        node_id: u64,
        reported: &BTreeMap<u64, NodeState>,
    ) -> Result<MembershipChange, MembershipError> {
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
            None if now.since(first) >= SIGNAL_SPREAD => self.spare_one(
                node_id,
                &self.view(&membership, reported),
                &mut stops.allowed,
            ),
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

    /// The reports, completed by the table. A node that has gone down since its report counts as down.
    fn view(&self, membership: &Membership, reported: &BTreeMap<u64, NodeState>) -> ClusterView {
        let mut view = self.table.read().view();
        for (id, node) in view.nodes.iter_mut().filter(|(_, node)| node.answers) {
            node.state = reported.get(id).copied().unwrap_or(node.state);
        }
        for set in membership.get_joint_config() {
            let members = set
                .iter()
                .filter_map(|id| Some((*id, membership.get_node(id)?.node_id)));
            // A node can be up with another directory than the one that votes.
            for (_, node_id) in members
                .clone()
                .filter(|(id, node_id)| !self.is_up_with(*id, *node_id))
            {
                view.nodes.insert(
                    node_id,
                    NodeView {
                        state: NodeState::Unreachable,
                        answers: false,
                    },
                );
            }
            view.voters = members.map(|(_, node_id)| node_id).collect();
            view.joint_voters.push(view.voters.clone());
        }
        view
    }

    fn spare_one(
        &self,
        node_id: u64,
        view: &ClusterView,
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
        let is_affected = |set: &Vec<u64>| set.len() >= VOTERS_MIN && set.contains(&node_id);
        if view.joint_voters.iter().any(is_affected)
            && let Some(reason) = view.why_needed(node_id)
        {
            return Err(refused("no_quorum", reason));
        }
        *allowed = lives.get(&node_id).map(|life| Stopping {
            node_id,
            incarnation: life.incarnation,
        });
        Ok(())
    }
}
