//! The public interface for changes of the members.

use super::Store;
use crate::config::WantedMembers;
use crate::health::ClusterView;
use crate::membership::{ChangeRequest, MembershipChange, MembershipError, Mode};

impl Store {
    /// Admits a running node: a new node, a node that replaces its lost directory with an empty one, or a node with a
    /// new address. A joining node is a learner until it has caught up. The call returns when the node votes in both
    /// groups, or after 8 s, in which case the node gets its vote later. Idempotent.
    ///
    /// # Errors
    /// [`MembershipError`].
    pub async fn admit(
        &self,
        node_id: u64,
        address: &str,
        mode: Mode,
    ) -> Result<MembershipChange, MembershipError> {
        let address = address.to_owned();
        self.inner
            .members
            .request_change(&ChangeRequest::Admit { node_id, address }, mode)
            .await
    }

    /// Removes a node permanently; its data directory can never rejoin. A node that is up stops serving first, and a
    /// leader first transfers leadership. Repeating the call changes nothing, but returns a different answer.
    ///
    /// # Errors
    /// [`MembershipError`].
    pub async fn remove(
        &self,
        node_id: u64,
        mode: Mode,
    ) -> Result<MembershipChange, MembershipError> {
        self.inner
            .members
            .request_change(&ChangeRequest::Remove { node_id }, mode)
            .await
    }

    /// Asks the leader whether the cluster serves on if this node stops now. After a yes, the node must stop. `view` has
    /// the nodes' own reports, because the leader does not know whether a node is current.
    ///
    /// # Errors
    /// [`MembershipError::Refused`] is the no.
    pub async fn ask_to_stop(&self, view: &ClusterView) -> Result<(), MembershipError> {
        if self.inner.local.is_removed() {
            return Ok(());
        }
        let node_id = self.inner.local.node_id;
        let answering = view.nodes.iter().filter(|(_, node)| node.answers);
        let states = answering.map(|(id, node)| (*id, node.state)).collect();
        let request = ChangeRequest::Spare { node_id, states };
        self.inner
            .members
            .request_change(&request, Mode::Do)
            .await
            .map(drop)
    }

    /// Lets the leader admit and remove nodes until the members are those of the list. The caller must make sure that
    /// only the cluster's own nodes can answer at the addresses.
    pub fn want_members(&self, wanted: WantedMembers) {
        self.inner.local.wanted.send_replace(Some(wanted));
    }
}
