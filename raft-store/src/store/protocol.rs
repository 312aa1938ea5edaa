//! Holds the commands of a new protocol version back until all members speak it.

use raftmq_proto::v1::{Op, UseProtocol, op::Kind};

use super::Store;
use crate::migration;
use crate::table::Outcome;

impl Store {
    /// Whether the table has reached the oldest protocol that this node speaks. It has before the node serves, but not
    /// while it is empty or replays an old log. The caller may hold the table's lock.
    pub fn is_migrated(&self) -> bool {
        migration::is_done(self.peer_versions())
    }

    /// Whether the cluster uses at least this version, which is then final. The caller may hold the table's lock.
    #[inline]
    pub fn uses_protocol(&self, version: u32) -> bool {
        self.inner.local.peer_versions.is_in_use(version)
    }

    /// Makes the cluster use at least this version for good. Call it before proposing a command of that version.
    ///
    /// It takes the highest version that all members speak. If a node failed between two steps, the cluster would run
    /// without the later rules until that node returns.
    ///
    /// # Errors
    /// A member is older, or is down: it could return with any version. Or the command was not committed.
    pub async fn use_protocol(&self, version: u32) -> Result<(), String> {
        if self.table().read().protocol_in_use() >= version {
            return Ok(());
        }
        self.read_barrier()
            .await
            .map_err(|error| error.to_string())?;
        let members = self.members().into_keys();
        let obstacles: Vec<_> = members
            .filter_map(|node| self.holds_back(node, version))
            .collect();
        if !obstacles.is_empty() {
            return Err(format!(
                "version {version} of the protocol between nodes is held back: {}. Run every member with this \
                 version of RaftMQ and without cluster.max_protocol_version",
                obstacles.join(", ")
            ));
        }
        let spoken = self.members().into_keys().map(|node| self.spoken_by(node));
        let version = spoken.min().flatten().unwrap_or(0).max(version);
        let kind = Some(Kind::UseProtocol(UseProtocol { version }));
        match self.propose(Op { kind }).await {
            Ok(Outcome::ProtocolInUse) => Ok(()),
            Ok(_) => Err("this node is not up".to_owned()),
            Err(error) => Err(error.to_string()),
        }
    }

    fn spoken_by(&self, node: u64) -> Option<u32> {
        match node == self.inner.local.node_id {
            true => Some(self.peer_versions().own().newest_version),
            false => self.peer_versions().common(node),
        }
    }

    fn holds_back(&self, node: u64, version: u32) -> Option<String> {
        if !self.table().read().is_node_up(node.into()) {
            return Some(format!("node {node} is down"));
        }
        match self.spoken_by(node) {
            Some(spoken) if spoken >= version => None,
            Some(spoken) => Some(format!("node {node} speaks version {spoken}")),
            None => Some(format!("node {node} has not named its version")),
        }
    }
}
