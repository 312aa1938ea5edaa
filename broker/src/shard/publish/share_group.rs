//! Chooses the member of a share group that gets a message. `router/share_strategy` has the strategies.
//!
//! The publisher's shard chooses. It knows the members from the table, and does not look at the length of their
//! queues. The table chooses the member for a will, whatever the strategy (`raft-store/src/table/wills.rs`).

use crate::{
    router::{Choice, GroupMember, ShareGroup},
    shard::Shard,
};

impl Shard {
    /// The member of a share group that gets a message.
    pub(in crate::shard) fn chosen_member<'g>(
        &self,
        group: &'g ShareGroup,
        turn: usize,
        publisher: &str,
        topic: &str,
    ) -> Option<&'g GroupMember> {
        let choice = Choice {
            turn,
            node: self.engine.node_id.into(),
            share: &group.share,
            publisher,
            topic,
        };
        let strategy = self.extensions.get().share_strategy;
        strategy.choose(&group.members, &choice)
    }
}
