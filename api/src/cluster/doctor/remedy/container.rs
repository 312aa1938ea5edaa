//! Remedies for Docker. It withdraws the name of a stopped container, so a missing name is rarely a fault of DNS.

use super::{Remedy, machine, naming};

/// Starts stopped and removed containers, and leaves the running ones alone even if their settings have changed.
const START: &str = "docker compose up -d --no-recreate, or docker start CONTAINER";

pub(super) fn words(remedy: Remedy<'_>) -> Option<String> {
    Some(match remedy {
        Remedy::Start([id]) => format!("Start the container of node {id}: {START}."),
        Remedy::Start(ids) => format!("Start the containers of {}: {START}.", naming::nodes(ids)),
        Remedy::ReadLastLog(_) => "docker logs says why it ended.".to_owned(),
        Remedy::ReadLog(_) => "docker logs".to_owned(),
        Remedy::AwaitReady(_) => "Wait while it joins or catches up. If the reason stays: docker logs has more, and \
             docker restart starts it anew."
            .to_owned(),
        Remedy::RestartIfHung(id) => {
            format!("See what the container of node {id} does (docker stats, docker logs); if it hangs: docker restart.")
        }
        Remedy::CheckNetwork(id) => format!("If node {id} runs, check the network between the containers."),
        Remedy::ResolveName(host) => format!("If it runs, check that the other containers know it as {host}."),
        Remedy::ResolvePeer(host) => format!(
            "Start the containers of these nodes: {START}. If they run, check that {host} in cluster.peers is a name in \
             their network."
        ),
        Remedy::AwaitElection => "Wait a few seconds: after a start or a failure the nodes elect a leader and catch up. \
             If it lasts, check the network between the containers."
            .to_owned(),
        Remedy::StopRemoved(id) => format!(
            "Remove its container. To use the node again, start it with an empty volume, then: raftmq ctl join {id} \
             HOST:PORT."
        ),
        Remedy::FinishUpgrade => "Finish the upgrade: start each container from the newest image, one after the other \
             (./cluster.sh rollout)."
            .to_owned(),
        Remedy::FinishRollout => "Then replace the containers one after the other (./cluster.sh rollout).".to_owned(),
        Remedy::RaiseConnectionLimit => machine::raise_connection_limit("docker run --ulimit nofile"),
        Remedy::FreeDisk(_) => "Free space on the file system of its volume (docker system df), or lower the limits of \
             streams and queues."
            .to_owned(),
        Remedy::Readdress(_)
        | Remedy::Recover
        | Remedy::Undrain(_)
        | Remedy::Grow
        | Remedy::Unlist
        | Remedy::RenewCertificates(_)
        | Remedy::RequireClusterTls => return None,
    })
}
