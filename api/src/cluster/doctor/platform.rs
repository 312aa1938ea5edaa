//! Remedies for nodes in containers and pods. The rules word theirs for a machine with systemd, and this file replaces
//! those that name its commands or files.

use std::net::SocketAddr;

use raftmq_mqtt::text::shell_word;
use raftmq_telemetry::platform::Platform;

use super::Evidence;
use super::Finding;

/// Only a remedy with one of these words differs for a container.
const OF_MACHINES: [&str; 4] = ["systemctl", "journalctl", "LimitNOFILE", "--set http.addr"];

/// The findings with the remedies for this platform.
pub(super) fn fitted(
    mut findings: Vec<Finding>,
    evidence: &Evidence,
    platform: Platform,
) -> Vec<Finding> {
    for finding in &mut findings {
        let fix = match platform {
            Platform::Machine => None,
            Platform::Container => for_containers(finding),
            Platform::Kubernetes => for_pods(finding, evidence),
            Platform::Development => for_development(finding),
        };
        if let Some(fix) = fix {
            finding.fix = fix;
        }
    }
    findings
}

fn names_machine(finding: &Finding) -> bool {
    OF_MACHINES.iter().any(|word| finding.fix.contains(word))
}

/// The node at the other end of a link.
fn peer(finding: &Finding) -> Option<u64> {
    finding.evidence.get("peer")?.as_u64()
}

fn for_development(finding: &Finding) -> Option<String> {
    let id = finding
        .node_id
        .map_or("NODE".to_owned(), |id| id.to_string());
    Some(match finding.code {
        _ if !names_machine(finding) => return None,
        "node_unreachable" | "no_quorum" => {
            format!("Run raftmq dev --restart {id}, with the other options of the first command.")
        }
        _ => "The output of raftmq dev has the reason. End it with Ctrl-C, and run it again."
            .to_owned(),
    })
}

fn for_containers(finding: &Finding) -> Option<String> {
    if !names_machine(finding) {
        return None;
    }
    let id = finding.node_id.unwrap_or_default();
    Some(match finding.code {
        "node_unreachable" => format!(
            "Start its container; docker logs says why it ended. If it runs with another address: raftmq ctl join \
             {id} HOST:PORT."
        ),
        "no_quorum" => "Start the containers of these nodes; docker logs says why they ended. If they run, check \
             the network between the containers. If their volumes are lost for good: stop the node with the latest \
             data, and make it a new cluster with raftmq recover --data-dir DIR."
            .to_owned(),
        "node_not_ready" => "Wait while it joins or catches up. If the reason stays: docker logs has more, and \
             docker restart starts it anew."
            .to_owned(),
        "node_removed" => format!(
            "Remove its container. To use the node again, start it with an empty volume, then: raftmq ctl join {id} \
             HOST:PORT."
        ),
        "link_down" => format!("Check the network between the containers. docker logs of node {id} has the reason."),
        "link_stalled" => format!(
            "See what the container of node {} does (docker stats, docker logs); if it hangs: docker restart.",
            peer(finding)?
        ),
        "version_differs" => "Finish the upgrade: start each container from the newest image, one after the other."
            .to_owned(),
        "http_without_token" => "Set RAFTMQ_HTTP_BEARER_TOKEN in the environment of every container, and start \
             them anew."
            .to_owned(),
        _ => finding
            .fix
            .replace("journalctl -u raftmq", "docker logs")
            .replace("LimitNOFILE in the unit, ulimit -n", "docker run --ulimit nofile"),
    })
}

/// The pod of a node. In a StatefulSet, its name is the first label of the node's host name.
fn pod(evidence: &Evidence, id: Option<u64>) -> &str {
    let node = evidence.nodes.iter().find(|node| Some(node.id) == id);
    let address = node.map(|node| node.address());
    let address = address.filter(|address| address.parse::<SocketAddr>().is_err());
    address
        .and_then(|address| address.split(['.', ':']).next())
        .unwrap_or("POD")
}

fn for_pods(finding: &Finding, evidence: &Evidence) -> Option<String> {
    let name = shell_word(pod(evidence, finding.node_id));
    Some(match finding.code {
        "node_unreachable" if names_machine(finding) => format!(
            "kubectl describe pod {name} says why it does not run, and kubectl logs --previous {name} why it ended."
        ),
        "name_unresolved" => "A pod has a name only while it runs, and DNS can be 30 seconds late. kubectl get pods \
             shows the missing pods, and kubectl describe pod says why one does not start."
            .to_owned(),
        "no_quorum" if finding.evidence.contains_key("missing") => "kubectl get pods shows the missing pods; \
             kubectl describe pod and kubectl logs --previous say why. If they run, check the network policies. Do \
             not delete the pods or claims that remain. If most volumes are lost for good, follow \"Loss of the \
             majority\" in docs/kubernetes.md."
            .to_owned(),
        "no_quorum" | "no_leader" if finding.fix.contains("nc -z") => "Wait half a minute: the nodes elect a leader \
             when DNS has their addresses. If it lasts, check that the network policies open port 5363 to the pods."
            .to_owned(),
        "node_not_ready" if names_machine(finding) => format!(
            "Wait while it joins or catches up. If the reason stays: kubectl logs {name} has more, and kubectl delete \
             pod {name} starts it anew."
        ),
        "node_removed" if names_machine(finding) => format!(
            "Lower replicas. To use the node again, give it an empty volume: kubectl delete pvc/data-{name} \
             pod/{name}."
        ),
        "peers_not_members" | "no_spare_node" => format!(
            "{} A pod on the claim of a removed node cannot join: delete the claim and the pod, or lower replicas.",
            finding.fix.split(" Otherwise take ").next()?
        ),
        "single_node" => "Raise replicas to 3.".to_owned(),
        "link_down" => format!(
            "Check that the network policies open port 5363 to the pods. kubectl logs {name} has the reason."
        ),
        "link_stalled" => {
            let name = shell_word(pod(evidence, peer(finding)));
            format!("See what the pod does (kubectl top pod {name}, kubectl logs {name}); if it hangs, delete it.")
        }
        "version_differs" => "Wait for the rollout. If it has stopped, kubectl get pods shows the pod that is not \
             ready."
            .to_owned(),
        "http_without_token" => "Set the chart's value http.generateToken=true, or name a secret in \
             http.tokenSecret."
            .to_owned(),
        "cluster_without_tls" => "Upgrade with the chart's values cluster.generateCertificates=true and \
             cluster.tlsRequired=false. After the rollout, upgrade with cluster.tlsRequired=true."
            .to_owned(),
        "cluster_tls_not_required" => "When all pods have certificates, upgrade with the chart's value \
             cluster.tlsRequired=true."
            .to_owned(),
        _ if names_machine(finding) => finding
            .fix
            .replace("journalctl -u raftmq", &format!("kubectl logs {name}"))
            .replace("LimitNOFILE in the unit, ulimit -n", "set by the container runtime"),
        _ if finding.fix.contains("move the data directory to a larger one") => format!(
            "Enlarge the volume with kubectl edit pvc data-{name}, if its storage class allows that. Or lower the \
             limits of streams and queues."
        ),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::super::diagnose;
    use super::super::testing::{healthy, healthy_with, silent, silent_because};
    use super::*;
    use crate::cluster::evidence::SilenceCause;

    fn fixes(evidence: &Evidence, platform: Platform) -> String {
        let findings = fitted(diagnose(evidence), evidence, platform);
        let fixes: Vec<_> = findings.into_iter().map(|finding| finding.fix).collect();
        fixes.join("\n")
    }

    fn faults() -> Vec<Evidence> {
        let (mut one_down, mut outage) = (healthy(), healthy());
        one_down.nodes[2] = silent(3);
        (outage.nodes[1], outage.nodes[2]) = (silent(2), silent(3));
        vec![
            one_down,
            outage,
            healthy_with(2, |node| node.not_ready = "it catches up".into()),
            healthy_with(2, |node| node.version = "0".into()),
            healthy_with(2, |node| {
                (node.http_address, node.http_has_token) = ("0.0.0.0:6060".into(), false);
            }),
        ]
    }

    #[test]
    fn only_a_machine_gets_the_commands_of_a_machine() {
        for evidence in faults() {
            for platform in [
                Platform::Machine,
                Platform::Container,
                Platform::Kubernetes,
                Platform::Development,
            ] {
                let text = fixes(&evidence, platform);
                let has_them = OF_MACHINES.iter().any(|word| text.contains(word));
                assert_eq!(has_them, platform == Platform::Machine, "{text}");
            }
        }
    }

    #[test]
    fn the_remedy_names_the_pod_and_no_file_of_hosts() {
        let mut evidence = healthy();
        evidence.nodes[2] = silent(3);
        evidence.nodes[2].name = "3@mq-3.mq-nodes.iot.svc.cluster.local:5363".into();
        let text = fixes(&evidence, Platform::Kubernetes);
        assert!(text.starts_with("kubectl describe pod mq-3 "), "{text}");
        evidence.nodes[2] = silent_because(3, SilenceCause::NoAnswer, Some("mq-3"));
        let text = fixes(&evidence, Platform::Kubernetes);
        assert!(!text.contains("/etc/hosts"), "{text}");
    }
}
