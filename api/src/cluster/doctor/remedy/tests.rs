use super::super::testing::{healthy, healthy_with, in_state, silent, silent_because};
use super::super::{Evidence, diagnose};
use super::*;
use crate::cluster::evidence::SilenceCause;
use raftmq_store::health::NodeState;

const OF_MACHINES: [&str; 6] = [
    "systemctl",
    "journalctl",
    "LimitNOFILE",
    "--set http.addr",
    "/etc/hosts",
    "nc -z",
];

fn fixes(evidence: &Evidence, platform: Platform) -> String {
    let findings = diagnose(&Evidence {
        platform,
        ..evidence.clone()
    });
    Vec::from_iter(findings.into_iter().map(|finding| finding.fix)).join("\n")
}

/// One and two stopped nodes, with and without their names.
fn stopped() -> Vec<Evidence> {
    let mut cases = Vec::new();
    for unresolved in [None, Some("mq")] {
        let mut evidence = healthy();
        for (index, id) in [(2, 3), (1, 2)] {
            evidence.nodes[index] = silent_because(id, SilenceCause::NoAnswer, unresolved);
            cases.push(evidence.clone());
        }
    }
    cases
}

#[test]
fn a_stopped_node_is_to_be_started_first_even_if_its_name_has_gone() {
    for evidence in stopped() {
        for (platform, command) in [
            (Platform::Machine, "systemctl start"),
            (Platform::Container, "docker start"),
            (Platform::Compose, "./cluster.sh start"),
            (Platform::Kubernetes, "kubectl describe pod"),
            (Platform::Development, "raftmq dev --restart 3"),
        ] {
            let text = fixes(&evidence, platform);
            assert!(text.split(". ").next().unwrap().contains(command), "{text}");
        }
    }
}

fn faults() -> impl Iterator<Item = Evidence> {
    let of_running_nodes = [
        healthy_with(2, in_state(NodeState::Starting, "it catches up")),
        healthy_with(2, |node| node.version = "0".into()),
        healthy_with(2, |node| node.connections = node.connections_max),
        healthy_with(2, |node| node.links[0].up = false),
        healthy_with(2, |node| node.links[0].oldest_unacknowledged_ms = 9_000),
    ];
    stopped().into_iter().chain(of_running_nodes)
}

#[test]
fn compose_gets_only_commands_that_its_script_has() {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/cluster.sh");
    let script = std::fs::read_to_string(script).unwrap();
    let mut not_joined = healthy();
    not_joined.nodes[2] = silent_because(3, SilenceCause::NotJoined, None);
    for evidence in faults().chain([not_joined]) {
        let text = fixes(&evidence, Platform::Compose);
        for foreign in OF_MACHINES.iter().chain(&["docker ", "raftmq "]) {
            assert!(!text.contains(foreign), "{text}");
        }
        for rest in text.split("./cluster.sh ").skip(1) {
            let command = rest.split([' ', '.', ')']).next().unwrap();
            let usage = format!("#   cluster.sh {command} ");
            assert!(script.contains(&usage), "{text}");
        }
    }
}

#[test]
fn only_a_machine_gets_the_commands_of_a_machine() {
    for evidence in faults() {
        for platform in [Platform::Machine, Platform::Container, Platform::Kubernetes] {
            let text = fixes(&evidence, platform);
            let has_them = OF_MACHINES.iter().any(|word| text.contains(word));
            assert_eq!(has_them, platform == Platform::Machine, "{text}");
        }
    }
}

#[test]
fn the_remedy_names_the_pod() {
    let mut evidence = healthy();
    evidence.nodes[2] = silent(3);
    evidence.nodes[2].name = "3@mq-3.mq-nodes.iot.svc.cluster.local:5363".into();
    let text = fixes(&evidence, Platform::Kubernetes);
    assert!(text.starts_with("kubectl describe pod mq-3 "), "{text}");
}
