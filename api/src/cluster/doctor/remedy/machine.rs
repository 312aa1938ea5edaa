//! Remedies for a machine with systemd.

use raftmq_mqtt::text::shell_word;

use super::{NodeEvidence, Remedy, address, naming};
use crate::cluster::doctor::managed;

pub(super) fn words(remedy: Remedy<'_>, nodes: &[NodeEvidence]) -> String {
    match remedy {
        Remedy::Start([id]) => format!("Start node {id}: systemctl start raftmq on its machine."),
        Remedy::Start(ids) => format!("Start {}: systemctl start raftmq on their machines.", naming::nodes(ids)),
        Remedy::ReadLastLog(_) => "journalctl -u raftmq says why it ended.".to_owned(),
        Remedy::ReadLog(_) => "journalctl -u raftmq".to_owned(),
        Remedy::AwaitReady(_) => "Wait while it joins or catches up. If the reason stays: journalctl -u raftmq on its \
             machine has more, and systemctl restart raftmq starts it anew."
            .to_owned(),
        Remedy::RestartIfHung(id) => format!(
            "See what node {id} does (top, journalctl -u raftmq); if it hangs: systemctl restart raftmq on its machine."
        ),
        Remedy::CheckNetwork(id) => {
            let (host, port) = address(nodes, id).rsplit_once(':').unwrap_or_default();
            let host = shell_word(host.trim_matches(['[', ']']));
            format!("If node {id} runs, check the way to its rpc port: nc -z {host} {port}.")
        }
        Remedy::ResolveName(host) => format!(
            "If it runs, make its name known to DNS or /etc/hosts; getent hosts {} shows the address.",
            shell_word(host)
        ),
        Remedy::ResolvePeer(host) => format!(
            "Correct the name in cluster.peers (--peers), or make it known to DNS or /etc/hosts; getent hosts {} shows \
             the address.",
            shell_word(host)
        ),
        Remedy::Readdress(id) => format!("If it runs with another address: raftmq ctl join {id} HOST:PORT."),
        Remedy::AwaitElection => "Wait a few seconds: after a start or a failure the nodes elect a leader and catch up. \
             If it lasts, the nodes do not reach each other: test each connection with nc -z HOST 5363."
            .to_owned(),
        Remedy::Recover => "If the data of these nodes is lost for good: stop the node with the latest data, and make it \
             a new cluster with raftmq recover --data-dir DIR."
            .to_owned(),
        Remedy::Undrain(ids) => {
            let commands = Vec::from_iter(ids.iter().map(|id| format!("raftmq ctl undrain {id}")));
            format!("Let a drained node take clients: {}.", commands.join(", or "))
        }
        Remedy::StopRemoved(id) => format!(
            "Stop it: systemctl disable --now raftmq. To use it again, start it with an empty data directory, then: \
             raftmq ctl join {id} {}.",
            shell_word(address(nodes, id))
        ),
        Remedy::Grow => match managed::admission(nodes) {
            Some(admission) => format!("Give all nodes a list of three peers. {admission}"),
            None => "For each new node: start it with cluster.join = true and --peers naming itself and a member, then \
                 raftmq ctl join N HOST:5363."
                .to_owned(),
        },
        Remedy::Unlist => "Take a node that is not wanted out of cluster.peers.".to_owned(),
        Remedy::FinishUpgrade => "Finish the upgrade: install the newest of these versions on each node and systemctl \
             restart raftmq, one node after the other."
            .to_owned(),
        Remedy::FinishRollout => "Then systemctl restart raftmq, one node after the other.".to_owned(),
        Remedy::RequireClusterTls => "Once all nodes run with certificates, remove rpc.tls_required = false and restart \
             one node after the other."
            .to_owned(),
        Remedy::RaiseConnectionLimit => raise_connection_limit("LimitNOFILE in the unit, ulimit -n"),
        Remedy::RenewCertificates(by_paths) => by_paths.to_owned(),
        Remedy::FreeDisk(_) => "Free space on the file system of node.data_dir (df -h, du -xh --max-depth=2), or move the \
             data directory to a larger one while the node is stopped."
            .to_owned(),
    }
}

pub(super) fn raise_connection_limit(file_limit: &str) -> String {
    format!(
        "Raise mqtt.max_connections and the limit of open files ({file_limit}), whichever is lower; or add nodes."
    )
}
