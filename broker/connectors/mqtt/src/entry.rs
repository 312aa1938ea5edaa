//! One checked entry of a bridge's file, and its client identifiers.

use super::{
    from_stream::Supply,
    mapping::Retain,
    recipe::Recipe,
    remote::Remote,
    settings::Direction,
    two_way::{Prefixed, TwoWay},
};
use raftmq_mqtt::{codec::QoS, topic::SharedFilter};
use raftmq_net::connect_request::RESERVED_PREFIX;
use std::sync::Arc;

/// One flow of messages.
pub(super) struct Entry {
    /// Made of the bridge's name, the direction and a hash of the filter, or of the name and the stream. Unique, and stable when the file is
    /// reordered. It names the sessions that hold the backlog, so its form must never change.
    pub id: String,
    pub bridge: String,
    pub direction: Direction,
    /// The entry's line in the file.
    pub line: usize,
    /// The filter of the subscription at the source.
    pub filter: String,
    pub source_qos: QoS,
    /// Template for the topic at the target; see `mapping`.
    pub topic: String,
    pub skip_levels: usize,
    /// Replaces `filter` and `topic` in both directions of a two-way entry.
    pub prefixed: Option<Vec<Prefixed>>,
    pub two_way: Option<TwoWay>,
    /// `None`: as received.
    pub qos: Option<QoS>,
    pub retain: Retain,
    /// Message Expiry Interval for messages that have none.
    pub expiry_seconds: Option<u32>,
    /// Queue limit of the local session. `None`: `auto`.
    pub queue_messages_max: Option<u32>,
    pub supply: Supply,
    pub remote: Arc<Remote>,
    /// A hash of all settings of the entry. A reload restarts the entry only if this changes.
    pub fingerprint: u64,
    /// Whether the files have lost the entry, so that it only forwards its backlog; see `handover`.
    pub is_leaving: bool,
    pub recipe: Arc<Recipe>,
}

impl Entry {
    /// The client identifier at the local node.
    pub fn local_client_id(&self) -> String {
        format!("{RESERVED_PREFIX}{}", self.id)
    }

    /// The client identifier at the remote broker.
    pub fn remote_client_id(&self, cluster_id: &str) -> String {
        if let Some(own) = self
            .two_way
            .as_ref()
            .and_then(|two_way| two_way.client_id.clone())
            .or_else(|| self.remote.client_id.clone())
        {
            return own;
        }
        let prefix = self.remote.client_id_prefix.as_deref();
        // The incoming messages of a two-way entry wait in its remote session, which a stream must not change.
        let former = self.former().filter(|_| self.two_way.is_some());
        let id = former.map_or(&self.id, |former| &former.id);
        format!("{}:{id}", prefix.unwrap_or(cluster_id))
    }

    /// The direction from this cluster to the remote broker, if the entry has it.
    pub fn outgoing(&self) -> Option<&Entry> {
        (self.direction == Direction::Egress).then_some(self)
    }

    /// The direction from the remote broker to this cluster, if the entry has it.
    pub fn incoming(self: &Arc<Self>) -> Option<&Arc<Entry>> {
        match self.direction {
            Direction::Ingress => Some(self),
            Direction::Egress => Some(&self.two_way.as_ref()?.back),
        }
    }

    /// The filter without `$share/<group>/`.
    pub fn plain_filter(&self) -> &str {
        without_share(&self.filter)
    }
}

/// A filter without `$share/<group>/`.
pub(super) fn without_share(filter: &str) -> &str {
    SharedFilter::parse(filter).map_or(filter, |parsed| parsed.filter)
}
