//! Remedies for the pods of the Helm chart.

use std::net::SocketAddr;

use raftmq_mqtt::text::shell_word;

use super::{NodeEvidence, Remedy, address, machine};

const LATE_NAMES: &str = "A pod has a name only while it runs, and DNS can be 30 seconds late.";

pub(super) fn words(remedy: Remedy<'_>, nodes: &[NodeEvidence]) -> Option<String> {
    let pod = |id| shell_word(pod_name(address(nodes, id)));
    Some(match remedy {
        Remedy::Start([id]) => format!("kubectl describe pod {} says why it does not run.", pod(*id)),
        Remedy::Start(_) => {
            "kubectl get pods shows the missing pods; kubectl describe pod and kubectl logs --previous say why.".to_owned()
        }
        Remedy::ReadLastLog(id) => format!("kubectl logs --previous {} says why it ended.", pod(id)),
        Remedy::ReadLog(id) => format!("kubectl logs {}", pod(id)),
        Remedy::AwaitReady(id) => format!(
            "Wait while it joins or catches up. If the reason stays: kubectl logs {0} has more, and kubectl delete pod \
             {0} starts it anew.",
            pod(id)
        ),
        Remedy::RestartIfHung(id) => {
            format!("See what the pod does (kubectl top pod {0}, kubectl logs {0}); if it hangs, delete it.", pod(id))
        }
        Remedy::CheckNetwork(id) => {
            format!("If {} runs, check that the network policies open port 5363 to the pods.", pod(id))
        }
        Remedy::ResolveName(_) => LATE_NAMES.to_owned(),
        Remedy::ResolvePeer(_) => format!(
            "kubectl get pods shows the missing pods, and kubectl describe pod says why one does not start. {LATE_NAMES}"
        ),
        Remedy::Readdress(_) => "A new IP address needs no command.".to_owned(),
        Remedy::AwaitElection => "Wait half a minute: the nodes elect a leader when DNS has their addresses. If it \
             lasts, check that the network policies open port 5363 to the pods."
            .to_owned(),
        Remedy::Recover => "Do not delete the pods or claims that remain. If most volumes are lost for good, follow \
             \"Loss of the majority\" in docs/tasks/kubernetes.md."
            .to_owned(),
        Remedy::StopRemoved(id) => format!(
            "Lower replicas. To use the node again, give it an empty volume: kubectl delete pvc/data-{0} pod/{0}.",
            pod(id)
        ),
        Remedy::Grow => "Raise replicas to 3.".to_owned(),
        Remedy::Unlist => {
            "A pod on the claim of a removed node cannot join: delete the claim and the pod, or lower replicas.".to_owned()
        }
        Remedy::FinishUpgrade | Remedy::FinishRollout => {
            "Wait for the rollout. If it has stopped, kubectl get pods shows the pod that is not ready.".to_owned()
        }
        Remedy::RequireClusterTls => {
            "When all pods have certificates, upgrade with the chart's value cluster.tlsRequired=true.".to_owned()
        }
        Remedy::RaiseConnectionLimit => machine::raise_connection_limit("set by the container runtime"),
        Remedy::RenewCertificates(_) => "Put the renewed certificate and its key into their Secret, which kubectl describe \
             statefulset names. The pods load them without a restart. With cert-manager: kubectl describe certificate."
            .to_owned(),
        Remedy::FreeDisk(id) => format!(
            "Enlarge the volume with kubectl edit pvc data-{}, if its storage class allows that. Or lower the limits of \
             streams and queues.",
            pod(id)
        ),
        Remedy::Undrain(_) => return None,
    })
}

/// In a StatefulSet, the name of a pod is the first label of its host name.
fn pod_name(address: &str) -> &str {
    match address.split_once(['.', ':']) {
        Some((name, _)) if address.parse::<SocketAddr>().is_err() => name,
        _ => "POD",
    }
}
