//! Remedies for a folder with `cluster.sh`. They name only that script, whose commands are the same on one machine and
//! on several.

use super::{Remedy, machine, naming};

pub(super) fn words(remedy: Remedy<'_>) -> Option<String> {
    Some(match remedy {
        Remedy::Start(ids) => format!("Start {}: ./cluster.sh start.", naming::nodes(ids)),
        Remedy::ReadLastLog(id) => format!("./cluster.sh logs {id} says why it ended."),
        Remedy::ReadLog(id) => format!("./cluster.sh logs {id}"),
        Remedy::AwaitReady(id) => format!(
            "Wait while it joins or catches up. If the reason stays: ./cluster.sh logs {id} has more, and \
             ./cluster.sh restart {id} starts it anew."
        ),
        Remedy::RestartIfHung(id) => {
            format!("See what node {id} does (./cluster.sh logs {id}); if it hangs: ./cluster.sh restart {id}.")
        }
        Remedy::ResolvePeer(host) => format!(
            "Start these nodes: ./cluster.sh start. If they run, check that {host} in cluster.peers is a name in their \
             network."
        ),
        Remedy::Readdress(id) => format!(
            "If its volume or machine is lost for good: ./cluster.sh replace {id}. Add the address of a new machine to that \
             command."
        ),
        Remedy::Recover => "If the data of these nodes is lost for good: ./cluster.sh recover.".to_owned(),
        Remedy::StopRemoved(id) => format!("To use the node again, with an empty volume: ./cluster.sh replace {id}."),
        Remedy::Grow => "For a lost node N: ./cluster.sh replace N. A folder that was made for one node cannot grow: make \
             one for three, and restore a backup there."
            .to_owned(),
        Remedy::RequireClusterTls => {
            "Once all nodes run with certificates, remove rpc.tls_required = false, then: ./cluster.sh rollout.".to_owned()
        }
        Remedy::RaiseConnectionLimit => machine::raise_connection_limit("ulimits in docker-compose.override.yml"),
        Remedy::RenewCertificates(_) => "Renew the certificates that init has made: ./cluster.sh renew. Put your own into \
             site/config, then: ./cluster.sh sync. They are in force within seconds, without a restart."
            .to_owned(),
        Remedy::FreeDisk(_) => {
            "Free space on the file system of its volume, or lower the limits of streams and queues.".to_owned()
        }
        Remedy::CheckNetwork(_)
        | Remedy::ResolveName(_)
        | Remedy::AwaitElection
        | Remedy::Undrain(_)
        | Remedy::Unlist
        | Remedy::FinishUpgrade
        | Remedy::FinishRollout => return None,
    })
}

/// The operator has no program `raftmq`, because it exists only in the containers.
pub(super) fn through_script(advice: &str) -> String {
    advice
        .replace("raftmq ctl", "./cluster.sh ctl")
        .replace("raftmq recover --help", "./cluster.sh recover")
        .replace("raftmq check -f FILE", "./cluster.sh check")
        .replace("raftmq check ", "./cluster.sh check ")
}
