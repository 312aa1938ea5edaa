//! Whether the cluster serves clients now: in numbers for programs, and in one sentence for people.

use raftmq_api_types::Service;

use super::evidence::{NodeEvidence, leadership, members, outsider};
use super::reason::parts;

pub(crate) fn service(nodes: &[NodeEvidence]) -> Service {
    let voters = voters(nodes);
    let answer = |id: &u64| {
        let node = nodes.iter().find(|node| node.id == *id);
        node.and_then(|node| node.answer.as_ref().ok())
    };
    let answers = voters.iter().filter_map(answer);
    let serving = answers
        .clone()
        .filter(|answer| answer.not_ready.is_empty() || answer.drain.is_some())
        .count();
    let (members, running) = (voters.len(), answers.count());
    let needed = members / 2 + 1;
    let leader = leadership(nodes).leader;
    let mut service = Service {
        available: serving >= needed && leader.is_some(),
        running,
        serving,
        needed,
        members,
        text: String::new(),
    };
    service.text = match outsider(nodes) {
        Some((node, answer)) => format!(
            "Node {} is not part of a cluster, and takes no clients: {}.",
            node.id,
            parts(&answer.not_ready).0
        ),
        None => sentence(&service, leader),
    };
    service
}

fn sentence(service: &Service, leader: Option<u64>) -> String {
    let Service {
        running,
        serving,
        needed,
        members,
        ..
    } = service;
    let are_needed = match needed {
        1 => "1 is needed".to_owned(),
        needed => format!("{needed} are needed"),
    };
    match leader {
        _ if running < needed => {
            let run = if *running == 1 { "runs" } else { "run" };
            format!("Out of service: {running} of {members} nodes {run}, {are_needed}.")
        }
        _ if serving < needed => {
            let serve = if *serving == 1 { "serves" } else { "serve" };
            format!("Out of service: {serving} of {members} nodes {serve}, {are_needed}.")
        }
        None => format!("Out of service: {running} of {members} nodes run, but none leads."),
        Some(leader) if *members == 1 => {
            format!("In service: node {leader} serves. It is the only node.")
        }
        Some(leader) => {
            let warning = match service.spare() {
                0 => " The next failure stops the service.",
                _ => "",
            };
            format!("In service: {serving} of {members} nodes serve, node {leader} leads.{warning}")
        }
    }
}

/// The voting members, or all known nodes if no node reports a membership yet.
pub(crate) fn voters(nodes: &[NodeEvidence]) -> Vec<u64> {
    let members = members(nodes).iter().filter(|member| member.is_voter);
    let voters: Vec<u64> = members.map(|member| member.node_id).collect();
    match voters.is_empty() {
        true => nodes.iter().map(|node| node.id).collect(),
        false => voters,
    }
}

#[cfg(test)]
mod tests {
    use super::super::doctor::testing::{healthy, node, silent, silent_because};
    use super::super::evidence::SilenceCause;
    use super::*;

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
            node(1, |node| node.not_ready = lost.into()),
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
        };
        assert_eq!(service, expected);
    }

    #[test]
    fn nodes_that_run_and_elect_a_leader_do_not_serve() {
        let nodes = [1, 2, 3].map(|id| node(id, |node| node.leader = 0));
        let expected = "Out of service: 3 of 3 nodes run, but none leads.";
        assert_eq!(told(&nodes), (false, expected.into()));
        let nodes = [1, 2, 3].map(|id| node(id, |node| node.not_ready = "joining".into()));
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
            node.not_ready = "it waits to join. Run a command".into();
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
