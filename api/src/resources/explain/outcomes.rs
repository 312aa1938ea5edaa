//! How many subscribers get a message, and how many do not.

use std::collections::BTreeMap;

use raftmq_api_types::{GroupFate, Outcome, Outcomes, SubscriberFate};

/// The outcomes at the subscribers of each node.
pub(super) fn by_node(
    subscribers: &[SubscriberFate<'_>],
    groups: &[GroupFate<'_>],
) -> BTreeMap<u64, Outcomes> {
    let members = groups.iter().flat_map(|group| {
        let is_meant = |member: &&SubscriberFate<'_>| match group.picked {
            Some(picked) => member.clientid == picked,
            None => member.outcome == Outcome::Unknown,
        };
        group.members.iter().filter(is_meant)
    });
    let mut by_node: BTreeMap<u64, Outcomes> = BTreeMap::new();
    for row in subscribers.iter().chain(members) {
        by_node.entry(row.node_id).or_default().count(row.outcome);
    }
    by_node
}
