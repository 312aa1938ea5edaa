//! Which version of the protocol this node speaks with each of the others.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Instant;

use parking_lot::RwLock;
use raftmq_proto::v1 as proto;
use raftmq_proto::versions::{Speaker, Spoken, is_version_refusal};
use raftmq_telemetry::log_limit::LogLimits;
use tonic::Status;

use super::refusal_log;

/// Limit on remembered nodes; more than any cluster has.
const NODES_MAX: usize = 256;

/// A peer's protocol versions, or the reason why they are incompatible.
type Heard = Result<Spoken, String>;

/// The protocol versions of the other members, from their latest messages.
#[derive(Debug)]
pub struct PeerVersions {
    own: Speaker,
    /// The version that the cluster has begun to use; 0: none.
    in_use: AtomicU32,
    /// By node id.
    heard: RwLock<HashMap<u64, Heard>>,
    log: LogLimits<u64>,
}

impl PeerVersions {
    pub(crate) fn new(own: Speaker) -> Self {
        Self {
            own,
            in_use: AtomicU32::new(0),
            heard: RwLock::default(),
            log: refusal_log(),
        }
    }

    fn spoken(&self) -> Spoken {
        let Spoken { oldest, newest } = self.own.versions;
        let oldest = oldest.max(self.in_use.load(Ordering::Relaxed));
        Spoken { oldest, newest }
    }

    /// The oldest version that this node's program speaks.
    pub(crate) fn oldest(&self) -> u32 {
        self.own.versions.oldest
    }

    /// Stops speaking the versions before this one.
    pub(crate) fn require(&self, version: u32) {
        self.in_use.fetch_max(version, Ordering::Relaxed);
    }

    /// Whether the cluster has begun to use this version. Unlike the table, this needs no lock.
    #[inline]
    pub(crate) fn is_in_use(&self, version: u32) -> bool {
        self.in_use.load(Ordering::Relaxed) >= version
    }

    /// Checks that this node can read commands and snapshots of this version.
    pub(crate) fn understands(&self, version: u32) -> Result<(), String> {
        if version <= self.own.versions.newest {
            return Ok(());
        }
        Err(format!(
            "the cluster uses version {version} of the protocol between nodes, but {}. Install the newer RaftMQ, \
             or remove the setting cluster.max_protocol_version",
            self.own
        ))
    }

    /// The description of this node that each message carries.
    pub fn own(&self) -> proto::Speaker {
        proto::Speaker {
            oldest_version: self.spoken().oldest,
            ..proto::Speaker::from(&self.own)
        }
    }

    /// The highest version in common with the node. `None` if there is none, or the node has sent nothing yet.
    pub fn common(&self, node_id: u64) -> Option<u32> {
        let heard = self.heard.read();
        let spoken = heard.get(&node_id)?.as_ref().ok()?;
        self.spoken().common(*spoken)
    }

    /// The reason and the remedy, if the node's versions are incompatible.
    pub fn obstacle(&self, node_id: u64) -> Option<String> {
        self.heard.read().get(&node_id)?.clone().err()
    }

    /// Checks that the sender has a version in common with this node. `from` is its node id if `speaker` is absent.
    ///
    /// # Errors
    /// There is no common version. The message names the remedy and is also logged.
    pub fn admit(&self, speaker: Option<&proto::Speaker>, from: u64) -> Result<(), Status> {
        let spoken = speaker.map_or(Spoken::UNNAMED, Spoken::from);
        if self.spoken().common(spoken).is_some() {
            return Ok(());
        }
        let sender = Speaker::sender(speaker, from);
        match sender.common(&Speaker::sender(Some(&self.own()), 0)) {
            Ok(_) => Ok(()),
            Err(reason) => {
                self.refused(sender.node_id, &reason);
                Err(Status::failed_precondition(reason))
            }
        }
    }

    /// Records the versions that another member announces.
    pub fn note(&self, speaker: &proto::Speaker) {
        let spoken = Spoken::from(speaker);
        let is_known = self.heard.read().get(&speaker.node_id) == Some(&Ok(spoken));
        if !is_known {
            self.remember(speaker.node_id, Ok(spoken));
        }
    }

    /// Returns the reason if a request to the node failed because of incompatible versions.
    pub fn refusal(&self, node_id: u64, error: &Status) -> Option<String> {
        let reason = is_version_refusal(error.message()).then(|| error.message().to_owned());
        match &reason {
            Some(reason) => self.refused(node_id, reason),
            // The node may have been stopped for an upgrade.
            None if self.obstacle(node_id).is_some() => _ = self.heard.write().remove(&node_id),
            None => {}
        }
        reason
    }

    fn refused(&self, node_id: u64, reason: &str) {
        self.remember(node_id, Err(reason.to_owned()));
        if self.log.admit(node_id, Instant::now()).is_some() {
            tracing::error!("{reason}");
        }
    }

    fn remember(&self, node_id: u64, said: Heard) {
        let mut heard = self.heard.write();
        if heard.len() >= NODES_MAX {
            heard.clear();
        }
        heard.insert(node_id, said);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_older_node_is_refused_once_the_newer_version_is_in_use() {
        let (old, new) = (node(1, 2, 2), node(2, 2, 3));
        assert!(new.admit(Some(&old.own()), 0).is_ok());
        new.require(3);
        assert!(new.admit(Some(&old.own()), 0).is_err());
        assert!(old.admit(Some(&new.own()), 0).is_err());
        assert!(old.understands(3).is_err() && new.understands(3).is_ok());
    }

    fn node(node_id: u64, oldest: u32, newest: u32) -> PeerVersions {
        PeerVersions::new(Speaker {
            node_id,
            versions: Spoken { oldest, newest },
            program: "test".into(),
        })
    }

    #[test]
    fn both_sides_know_the_highest_common_version() {
        let (one, two) = (node(1, 1, 2), node(2, 2, 3));
        assert_eq!(one.common(2), None, "it has said nothing yet");
        for (here, there) in [(&one, &two), (&two, &one)] {
            assert!(here.admit(Some(&there.own()), 0).is_ok());
            here.note(&there.own());
        }
        assert_eq!((one.common(2), two.common(1)), (Some(2), Some(2)));
    }

    #[test]
    fn both_sides_learn_that_there_is_no_common_version() {
        let (one, two) = (node(1, 1, 1), node(2, 2, 2));
        let refused = two.admit(Some(&one.own()), 0);
        let refused = refused.expect_err("no version in common");
        let reason = one.refusal(2, &refused).expect("a refusal");
        assert!(
            reason.contains("node 1 (RaftMQ test) speaks version 1"),
            "{reason}"
        );
        assert!(
            reason.contains("node 2 (RaftMQ test) speaks version 2"),
            "{reason}"
        );
        assert_eq!(one.obstacle(2), Some(reason.clone()));
        assert_eq!(two.obstacle(1), Some(reason));
        assert!(
            two.admit(None, 1).is_err(),
            "a request must name its sender"
        );
        assert_eq!(
            one.refusal(2, &Status::unavailable("connection refused")),
            None
        );
        assert_eq!(one.obstacle(2), None, "the node has been stopped");
    }

    #[test]
    fn a_node_that_restarts_with_other_versions_replaces_its_old_ones() {
        let one = node(1, 2, 3);
        one.note(&node(2, 2, 2).own());
        assert_eq!(one.common(2), Some(2));
        one.note(&node(2, 3, 4).own());
        assert_eq!(one.common(2), Some(3));
        assert!(one.admit(Some(&node(2, 4, 4).own()), 0).is_err());
        assert_eq!(one.common(2), None);
    }
}
