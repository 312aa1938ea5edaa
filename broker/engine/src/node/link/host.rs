//! What the links need from the rest of their node.

use super::{progress::BatchGate, registry::Links};
use crate::{
    cluster_port::ClusterPort,
    node::{
        moves::Moves,
        visit_budget::{Budget, PlaceInTurn},
    },
};
use futures::future::BoxFuture;
use raftmq_mqtt::publication::Publication;
use raftmq_proto::v1;
use raftmq_store::Store;
use std::sync::Arc;
use tokio::sync::watch;

/// A shard, as the links reach it.
pub(crate) trait Inbox: Send + Sync {
    /// Brings publications to the shard's subscribers. Leaves `frames` empty.
    fn deliver(
        &self,
        frames: &mut Vec<u8>,
        routed_at: u64,
        gate: Option<&Arc<BatchGate>>,
        budget: &mut Budget,
    );
    /// Delivers one publication from the caller's buffer, if the shard can be visited. [`Inbox::flush`] or
    /// [`Inbox::deliver`] must then follow.
    fn deliver_in_place(
        &self,
        publication: &Publication<'_>,
        routed_at: u64,
        place: PlaceInTurn,
        budget: &mut Budget,
    ) -> bool;
    /// Makes the shard write to its subscribers.
    fn flush(&self, budget: &mut Budget);
    /// Answers the shard's publishers after a link has confirmed `count` of their messages.
    fn confirm(&self, count: usize, budget: &mut Budget);
    /// Releases the publishers whose messages a link has dropped. The caller may hold the link's lock.
    fn release_publishers(&self);
    /// Reports publications that arrived after their publisher had moved.
    fn lose_late(&self, frames: Vec<u8>);
    /// Completes when the shard has handled all that it got before.
    fn caught_up(&self) -> BoxFuture<'_, ()>;
}

/// The inbox of each shard.
pub(crate) type Inboxes = Arc<[Arc<dyn Inbox>]>;

/// The parts of a node that the tasks of its links use.
pub(crate) struct Host {
    pub node_id: u64,
    pub store: Store,
    pub budget: raftmq_mqtt::budget::Budget,
    pub cluster_port: Arc<ClusterPort>,
    pub links: Arc<Links>,
    pub moves: Arc<Moves>,
    pub extensions: Arc<raftmq_plugin_api::ExtensionsCell>,
    pub stopping: watch::Receiver<bool>,
    pub ended: watch::Receiver<bool>,
}

/// Identifies this node's cluster and protocol versions in requests.
pub(super) fn origin(store: &Store) -> Option<v1::LinkOrigin> {
    Some(v1::LinkOrigin {
        cluster_id: store.identity().cluster_id.unwrap_or_default(),
        speaker: Some(store.peer_versions().own()),
    })
}
