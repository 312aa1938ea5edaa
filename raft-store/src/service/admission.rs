//! Checks that a request comes from this cluster, is addressed to this node, and uses a supported protocol version.
//!
//! A request names cluster, group, sender, receiver and the receiver's data directory. A mismatch means another
//! cluster, an outdated list of peers, or a request for a directory that this node has lost. Answering such a request
//! could break Raft's safety.

use std::sync::Arc;
use std::time::Instant;

use raftmq_mqtt::text::shell_word;
use raftmq_proto::v1::RaftHeader;
use raftmq_telemetry::log_limit::LogLimits;
use tonic::Status;

use crate::network::refusal_log;
use crate::node::local::LocalNode;
use crate::table::SharedTable;

pub(crate) struct Admission {
    local: Arc<LocalNode>,
    table: Arc<SharedTable>,
    log: LogLimits<u64>,
}

impl Admission {
    pub(crate) fn new(local: Arc<LocalNode>, table: Arc<SharedTable>) -> Self {
        Self {
            local,
            table,
            log: refusal_log(),
        }
    }

    /// Checks a request from a member of the cluster.
    pub(crate) fn member(&self, header: Option<RaftHeader>) -> Result<RaftHeader, Status> {
        let header = self.intelligible(header)?;
        let refusal = self
            .receiver_refusal(&header)
            .or_else(|| self.cluster_refusal(&header))
            .or_else(|| self.sender_refusal(&header));
        self.outcome(header, refusal)
    }

    /// Checks a Raft RPC. The first one that names this data directory makes the node part of the cluster: the sender
    /// can have learned the directory's id only from this node.
    pub(crate) fn raft(&self, header: Option<RaftHeader>) -> Result<RaftHeader, Status> {
        let header = self.intelligible(header)?;
        if let Some(reason) = self.local.exclusion() {
            return Err(Status::failed_precondition(reason.to_string()));
        }
        self.yield_to_older_cluster(&header);
        let removed = self.local.is_removed();
        let removed = removed.then(|| "this node was removed from the cluster".to_owned());
        if let Some(refusal) = removed.or_else(|| self.receiver_refusal(&header)) {
            return self.outcome(header, Some(refusal));
        }
        if self.local.cluster_id().is_none()
            && !header.cluster_id.is_empty()
            && !header.to_disk_id.is_empty()
        {
            self.local
                .join_cluster(&header.cluster_id)
                .map_err(|error| Status::internal(error.to_string()))?;
            tracing::info!(
                cluster = header.cluster_id,
                "this node is part of the cluster now"
            );
        }
        let refusal = self.cluster_refusal(&header);
        let refusal = refusal.or_else(|| self.sender_refusal(&header));
        self.outcome(header, refusal)
    }

    /// Checks a `Hello`, which may come from outside the cluster.
    pub(crate) fn greeting(&self, header: Option<RaftHeader>) -> Result<RaftHeader, Status> {
        let header = self.intelligible(header)?;
        let own = self.local.cluster_id().unwrap_or_default();
        let foreign = !header.cluster_id.is_empty() && !own.is_empty() && header.cluster_id != own;
        // A member of the cluster before a recovery gets an answer, from which it learns that it was removed.
        let refusal = (foreign && !self.is_removed(header.from)).then(|| self.foreign(&header));
        self.outcome(header, refusal)
    }

    /// A wiped node that lists only itself forms a cluster if the old members cannot reach it at that moment. It stops
    /// serving when their leader or candidate does.
    fn yield_to_older_cluster(&self, header: &RaftHeader) {
        let local = &self.local;
        let is_foreign = local
            .cluster_id()
            .is_some_and(|own| own != header.cluster_id);
        // The table of a node that has just joined is empty.
        let is_alone = || {
            self.table
                .read()
                .nodes()
                .map(|(_, node)| node.raft_id)
                .eq([local.raft_id])
        };
        if is_foreign
            && local.is_for_predecessor(header)
            && is_alone()
            && !self.is_removed(header.from)
        {
            let id = local.node_id;
            let problem = format!(
                "this node has formed a cluster of its own, but node {} is part of another cluster in which node {id} is a \
                 member",
                caller(header),
            );
            let advice = format!(
                "To return to that one, start this node with an empty data directory and cluster.join = true, then: \
                 raftmq ctl join {id} {}. To keep this one, stop the other cluster and restart this node",
                shell_word(&local.address),
            );
            local.exclude(&problem, &advice);
        }
    }

    /// Returns the header if this node and the sender have a protocol version in common.
    fn intelligible(&self, header: Option<RaftHeader>) -> Result<RaftHeader, Status> {
        let missing = || Status::invalid_argument("the request lacks its header");
        let header = header.ok_or_else(missing)?;
        let versions = &self.local.peer_versions;
        match &header.speaker {
            Some(speaker) => versions.admit(Some(speaker), 0)?,
            // Only the data directory identifies such a sender, for the refusal.
            None => versions.admit(None, self.node_of(header.from))?,
        }
        if self.local.is_for_predecessor(&header) {
            self.local.note_caller(caller(&header));
        }
        Ok(header)
    }

    /// The node id for `raft_id`; 0 if the table does not know it.
    fn node_of(&self, raft_id: u64) -> u64 {
        let table = self.table.read();
        let mut nodes = table.nodes();
        let member = nodes.find(|(_, node)| node.raft_id == raft_id);
        member.map_or(0, |(id, _)| id.into())
    }

    fn receiver_refusal(&self, header: &RaftHeader) -> Option<String> {
        let local = &self.local;
        let is_other_disk = !header.to_disk_id.is_empty() && header.to_disk_id != local.disk_id;
        if local.is_for_predecessor(header) || (header.to == local.raft_id && is_other_disk) {
            return Some(
                "the request is meant for a data directory that this node does not have any more"
                    .into(),
            );
        }
        if header.to != local.raft_id || header.from == local.raft_id {
            return Some(format!(
                "the request goes from node {} to node {}, but this is node {}: the lists of peers contradict each other",
                header.from, header.to, local.raft_id
            ));
        }
        if header.to_incarnation != 0 && header.to_incarnation != local.incarnation() {
            return Some("the request is meant for an earlier life of this node".into());
        }
        None
    }

    fn cluster_refusal(&self, header: &RaftHeader) -> Option<String> {
        match self.local.cluster_id() {
            Some(own) if own == header.cluster_id => None,
            Some(_) => Some(self.foreign(header)),
            None => Some("this node is not part of a cluster yet".into()),
        }
    }

    /// Refuses a removed sender, regardless of its log.
    fn sender_refusal(&self, header: &RaftHeader) -> Option<String> {
        let removed = self.is_removed(header.from);
        removed.then(|| "this data directory was removed from the cluster".to_owned())
    }

    /// Whether the data directory with this Raft id has been removed from the cluster.
    pub(crate) fn is_removed(&self, raft_id: u64) -> bool {
        self.table.read().is_removed(raft_id)
    }

    fn foreign(&self, header: &RaftHeader) -> String {
        if self.is_removed(header.from) {
            return format!(
                "node {} has a data directory of the cluster before 'raftmq recover': start it with an empty one, and \
                 admit it with 'raftmq ctl join'",
                header
                    .speaker
                    .as_ref()
                    .map_or(header.from, |speaker| speaker.node_id),
            );
        }
        format!(
            "node {} belongs to cluster {}, this node to cluster {}: they must not list each other as peers",
            header.from,
            header.cluster_id,
            self.local.cluster_id().unwrap_or("none")
        )
    }

    fn outcome(&self, header: RaftHeader, refusal: Option<String>) -> Result<RaftHeader, Status> {
        let Some(reason) = refusal else {
            let is_member = self.local.cluster_id() == Some(&header.cluster_id);
            if let Some(speaker) = header.speaker.as_ref().filter(|_| is_member) {
                self.local.peer_versions.note(speaker);
            }
            return Ok(header);
        };
        let from = header.from;
        // Both are normal while a node replaces its lost directory.
        let is_expected = |own| own == header.cluster_id && self.local.is_for_predecessor(&header);
        if self.local.cluster_id().is_none_or(is_expected) {
            tracing::debug!(from, reason, "refused a request of another node");
        } else if self.log.admit(from, Instant::now()).is_some() {
            tracing::error!(from, reason, "refused a request of another node");
        }
        Err(Status::failed_precondition(reason))
    }
}

/// The node id of the sender.
fn caller(header: &RaftHeader) -> u64 {
    header.speaker.as_ref().map_or(0, |speaker| speaker.node_id)
}
