//! Whether the cluster serves clients now: in numbers for programs, and in one sentence for people.

use raftmq_api_types::Service;
use raftmq_store::health::{ClusterView, NodeState, Outage};
use raftmq_telemetry::platform::Platform;

use super::doctor::{Remedy, as_typed_on, naming};
use super::evidence::{NodeEvidence, outsider};
use super::view;

pub(crate) fn service(nodes: &[NodeEvidence]) -> Service {
    let view = view::of(nodes);
    let (text, remedy) = match outsider(nodes) {
        Some((node, _)) => {
            let health = node.health();
            let text = format!(
                "Node {} is not part of a cluster, and takes no clients: {}.",
                node.id, health.problem
            );
            let typed = |advice| as_typed_on(Platform::of_this_process(), format!("{advice}."));
            (text, health.advice.map(typed))
        }
        None => (sentence(&view), first_step(&view, nodes)),
    };
    Service {
        available: view.serves(),
        running: view.running(),
        serving: view.current(),
        taking_clients: view.in_state(NodeState::Serving).len(),
        has_quorum: view.has_quorum(),
        survives_failure: view.survives_a_failure(),
        needed: view.needed(),
        members: view.voters.len(),
        remedy,
        text,
    }
}

fn first_step(view: &ClusterView, nodes: &[NodeEvidence]) -> Option<String> {
    let missing = view.in_state(NodeState::Unreachable);
    let drained = view.in_state(NodeState::Drained);
    let remedy = match view.outage() {
        Some(Outage::AllDrained) if drained.is_empty() => {
            let locked = nodes
                .iter()
                .find(|node| node.state() == NodeState::Locked)?;
            return Some(format!("{}.", locked.health().advice?));
        }
        Some(Outage::AllDrained) => Remedy::Undrain(&drained),
        _ if missing.is_empty() => return None,
        _ => Remedy::Start(&missing),
    };
    Some(remedy.words(Platform::of_this_process(), nodes))
}

fn sentence(view: &ClusterView) -> String {
    let members = view.voters.len();
    let counted = |count, verb| match count {
        1 => format!("1 of {members} nodes {verb}s"),
        _ => format!("{count} of {members} nodes {verb}"),
    };
    let needed = match view.needed() {
        1 => "1 is needed".to_owned(),
        needed => format!("{needed} are needed"),
    };
    let running = counted(view.running(), "run");
    let leader = view.leader.unwrap_or_default();
    let mut text = match view.outage() {
        Some(Outage::TooFewRunning) => format!("Out of service: {running}, {needed}."),
        Some(Outage::TooFewCurrent) => format!(
            "Out of service: {}, {needed}.",
            counted(view.current(), "serve")
        ),
        Some(Outage::NoLeader) => format!("Out of service: {running}, but none leads."),
        Some(Outage::AllDrained) => format!("Out of service: {running}, but none takes clients."),
        None if members == 1 => {
            return format!("In service: node {leader} serves. It is the only node.");
        }
        None => {
            let takers = view
                .voters
                .iter()
                .filter(|id| view.state(**id).takes_clients());
            format!(
                "In service: {}, node {leader} leads.",
                counted(takers.count(), "serve")
            )
        }
    };
    for state in [NodeState::Drained, NodeState::Locked, NodeState::Behind] {
        let ids = view.in_state(state);
        let verb = match ids.len() {
            0 => continue,
            1 => "is",
            _ => "are",
        };
        text += &format!(
            " {} {verb} {}.",
            naming::capital(&naming::nodes(&ids)),
            state.word()
        );
    }
    text + margin_warning(view)
}

/// The sentence that ends a message if the cluster serves without a reserve.
pub(crate) fn margin_warning(view: &ClusterView) -> &'static str {
    match view.serves() && !view.survives_a_failure() {
        true => " The next failure stops the service.",
        false => "",
    }
}

#[cfg(test)]
mod tests {
    use super::super::doctor::testing::{
        healthy, in_state, node, set_health, silent, silent_because,
    };
    use super::super::evidence::SilenceCause;
    use super::*;
    use raftmq_store::health::NodeHealth;

    fn told(nodes: &[NodeEvidence]) -> (bool, String) {
        let service = service(nodes);
        (service.available, service.text)
    }

    #[test]
    fn three_nodes_serve_and_so_do_two() {
        let mut nodes = healthy().nodes;
        let expected = "In service: 3 of 3 nodes serve, node 1 leads.";
        assert_eq!(told(&nodes), (true, expected.into()));
        nodes[2] = silent(3);
        let expected =
            "In service: 2 of 3 nodes serve, node 1 leads. The next failure stops the service.";
        assert_eq!(told(&nodes), (true, expected.into()));
    }

    #[test]
    fn one_of_three_nodes_is_out_of_service() {
        let lost = "there is no contact with a majority";
        let nodes = [
            node(1, in_state(NodeState::NoQuorum, lost)),
            silent(2),
            silent(3),
        ];
        let service = service(&nodes);
        let expected = Service {
            available: false,
            running: 1,
            serving: 0,
            needed: 2,
            members: 3,
            text: "Out of service: 1 of 3 nodes runs, 2 are needed.".into(),
            remedy: Some("Start nodes 2 and 3: systemctl start raftmq on their machines.".into()),
            ..Service::default()
        };
        assert_eq!(service, expected);
    }

    #[test]
    fn nodes_that_run_and_elect_a_leader_do_not_serve() {
        let nodes = [1, 2, 3].map(|id| node(id, |node| node.leader = 0));
        let expected = "Out of service: 3 of 3 nodes run, but none leads.";
        assert_eq!(told(&nodes), (false, expected.into()));
        let nodes = [1, 2, 3].map(|id| node(id, in_state(NodeState::Starting, "joining")));
        let expected = "Out of service: 0 of 3 nodes serve, 2 are needed.";
        assert_eq!(told(&nodes), (false, expected.into()));
    }

    #[test]
    fn a_single_node_serves_alone() {
        let nodes = [node(1, |node| node.members.truncate(1))];
        let expected = "In service: node 1 serves. It is the only node.";
        assert_eq!(told(&nodes), (true, expected.into()));
    }

    #[test]
    fn a_node_outside_of_a_cluster_says_so_and_judges_no_other_node() {
        let outside = node(4, |node| {
            let health = NodeHealth::new(NodeState::NotJoined, "it waits to join");
            set_health(node, health.advising("Run a command"));
            (node.leader, node.members) = (0, Vec::new());
        });
        let nodes = [
            silent_because(1, SilenceCause::AskerNotJoined, None),
            outside,
        ];
        let expected = "Node 4 is not part of a cluster, and takes no clients: it waits to join.";
        assert_eq!(told(&nodes), (false, expected.into()));
    }
}
