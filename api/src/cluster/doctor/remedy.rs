//! The remedies that depend on the deployment. A rule chooses a [`Remedy`], and each platform words it.

mod compose;
mod container;
mod kubernetes;
mod machine;
#[cfg(test)]
mod tests;

use raftmq_telemetry::platform::Platform;

use super::naming;
use crate::cluster::evidence::NodeEvidence;

/// One step for the operator. A number is the node that it concerns.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Remedy<'a> {
    Start(&'a [u64]),
    /// Learn why a node has ended.
    ReadLastLog(u64),
    /// Only the command, for use inside a sentence.
    ReadLog(u64),
    /// Wait, and restart the node if that does not help.
    AwaitReady(u64),
    RestartIfHung(u64),
    /// Test the way to the node's port for other nodes.
    CheckNetwork(u64),
    /// Make the host name of a running member resolve.
    ResolveName(&'a str),
    /// Make a name resolve that a node needs to form or join a cluster.
    ResolvePeer(&'a str),
    /// Tell the cluster a member's new address.
    Readdress(u64),
    AwaitElection,
    /// Go on after the loss of the majority.
    Recover,
    Undrain(&'a [u64]),
    StopRemoved(u64),
    /// Add nodes until there are three.
    Grow,
    /// Give up a listed node that is no member.
    Unlist,
    FinishUpgrade,
    /// Restart the nodes that still run with older settings.
    FinishRollout,
    RequireClusterTls,
    RaiseConnectionLimit,
    FreeDisk(u64),
    /// With the advice for a node whose files the operator can reach by their paths.
    RenewCertificates(&'a str),
}

impl Remedy<'_> {
    /// The text for people. A platform that has no words of its own uses those of a machine.
    pub(crate) fn words(self, platform: Platform, nodes: &[NodeEvidence]) -> String {
        let own = match platform {
            Platform::Machine => None,
            Platform::Container => container::words(self),
            Platform::Compose => compose::words(self).or_else(|| container::words(self)),
            Platform::Kubernetes => kubernetes::words(self, nodes),
            Platform::Development => self.for_development(),
        };
        as_typed_on(platform, own.unwrap_or_else(|| machine::words(self, nodes)))
    }

    fn for_development(self) -> Option<String> {
        Some(match self {
            Self::Start(ids) => {
                let commands = ids.iter().map(|id| format!("raftmq dev --restart {id}"));
                format!(
                    "Start {}: {}, with the other options of the first command.",
                    naming::nodes(ids),
                    naming::list(&Vec::from_iter(commands))
                )
            }
            Self::ReadLog(_) => "the output of raftmq dev".to_owned(),
            Self::ReadLastLog(_) => "The output of raftmq dev says why it ended.".to_owned(),
            Self::AwaitReady(_)
            | Self::RestartIfHung(_)
            | Self::StopRemoved(_)
            | Self::FinishUpgrade
            | Self::FinishRollout => {
                "If it lasts, end raftmq dev with Ctrl-C, and run it again.".to_owned()
            }
            _ => return None,
        })
    }
}

/// Writes the commands of `raftmq` in an advice as the operator of this platform types them.
pub(crate) fn as_typed_on(platform: Platform, advice: String) -> String {
    match platform {
        Platform::Compose => compose::through_script(&advice),
        _ => advice,
    }
}

/// "host:port" of a node.
fn address(nodes: &[NodeEvidence], id: u64) -> &str {
    let node = nodes.iter().find(|node| node.id == id);
    node.map_or("HOST:PORT", NodeEvidence::address)
}
