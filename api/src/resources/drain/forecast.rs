//! The forecast of a drain: the affected clients, the duration, the nodes that take the clients, and whether the node
//! can be stopped afterwards.

use raftmq_api_types::{DrainForecast, Quorum, Taker};

use super::seconds;
use crate::api::Member;
use crate::cluster::evidence::{self, NodeEvidence};
use crate::cluster::view;
use crate::node::DrainReply;
use crate::replicated::KnownNode;

pub(super) fn drain_forecast(
    member: &Member,
    load: &DrainReply,
    clients_per_second: u32,
    nodes: &[NodeEvidence],
    known: &[KnownNode],
) -> DrainForecast {
    let taken_by = takers(member.id, nodes, known);
    let others = known.iter().filter(|node| node.id != member.id);
    let is_draining = known
        .iter()
        .any(|node| node.id == member.id && node.drain.is_some());
    let mut others = others.filter(|node| node.is_up && node.drain.is_none());
    let paced = clients_per_second > 0;
    DrainForecast {
        node_id: member.id,
        node_name: member.name.clone(),
        possible: is_draining || others.next().is_some(),
        clients: load.clients,
        persistent_clients: load.persistent_clients,
        clients_per_second,
        seconds: paced.then(|| seconds(load.clients, clients_per_second)),
        stay_behind: super::stay_behind(load),
        leads: load.leads,
        taken_by,
        quorum: quorum_without(member.id, nodes),
    }
}

fn takers(drained: u64, nodes: &[NodeEvidence], known: &[KnownNode]) -> Vec<Taker> {
    let takes = |id: u64| {
        let mut known = known.iter();
        known.any(|node| node.id == id && node.is_up && node.drain.is_none())
    };
    evidence::answered(nodes)
        .filter(|(node, _)| node.id != drained && node.state().takes_clients() && takes(node.id))
        .map(|(node, answer)| Taker {
            node_id: node.id,
            node_name: node.name.clone(),
            connections: answer.connections,
            free: answer.connections_max.saturating_sub(answer.connections),
        })
        .collect()
}

fn quorum_without(drained: u64, nodes: &[NodeEvidence]) -> Quorum {
    let view = view::of(nodes);
    let up = evidence::members(nodes)
        .iter()
        .filter(|member| member.is_voter && member.is_up);
    Quorum {
        voters: view.voters.len(),
        up: up.clone().count(),
        needed: view.needed(),
        up_without: up.filter(|member| member.node_id != drained).count(),
        safe_to_stop: view.can_spare(drained),
        obstacle: view.why_needed(drained),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::doctor::testing::{in_state, node, silent};
    use crate::replicated::KnownDrain;
    use raftmq_store::health::NodeState;

    fn known(id: u64, is_up: bool, drain: Option<KnownDrain>) -> KnownNode {
        KnownNode {
            id,
            rpc_address: format!("n{id}:7000"),
            is_up,
            drain,
        }
    }

    #[test]
    fn only_nodes_that_serve_and_do_not_drain_take_clients() {
        let nodes = [
            node(1, |_| {}),
            node(2, |_| {}),
            node(3, in_state(NodeState::Starting, "joining")),
            silent(4),
            node(5, |_| {}),
        ];
        let drain = KnownDrain {
            clients_per_second: 1,
            since_ms: 1,
        };
        let known: Vec<_> = (1..=5)
            .map(|id| known(id, true, (id == 5).then_some(drain)))
            .collect();
        let takers = takers(1, &nodes, &known);
        let ids: Vec<_> = takers.iter().map(|taker| taker.node_id).collect();
        assert_eq!(ids, [2]);
        assert_eq!((takers[0].connections, takers[0].free), (10, 990));
    }

    #[test]
    fn with_one_node_down_no_other_one_may_stop() {
        let down = |id: u64| node(id, |n| n.members[2].is_up = false);
        let whole = quorum_without(1, &[1, 2, 3].map(|id| node(id, |_| {})));
        assert!(whole.safe_to_stop, "{whole:?}");
        let narrow = quorum_without(1, &[down(1), down(2)]);
        assert_eq!((narrow.up, narrow.up_without, narrow.needed), (2, 1, 2));
        assert!(!narrow.safe_to_stop);
        let of_the_dead = quorum_without(3, &[down(1), down(2)]);
        assert!(of_the_dead.safe_to_stop, "it is down anyway");
    }

    #[test]
    fn the_queues_need_a_majority_of_their_own() {
        let is_safe = |voters: &[u64]| {
            let leader = node(1, |n| {
                n.queues.get_or_insert_default().voters = voters.to_vec()
            });
            quorum_without(1, &[leader, node(2, |_| {}), node(3, |_| {})]).safe_to_stop
        };
        assert!(is_safe(&[1, 2, 3]));
        assert!(!is_safe(&[1, 2]));
    }
}
