//! Finds the destinations of a publication in the replicated table, and caches them per topic.
//!
//! Routing never contacts another node, because the table is in memory. [`TopicCache`] keeps a topic's routes until a
//! change of the table affects them, so the usual publish costs one hash lookup.

mod addressees;
mod cache;
mod destinations;
mod explain;
mod merging;
mod pending;
mod share_strategy;
#[cfg(test)]
pub(crate) mod testing;

pub use addressees::{Addressee, Recipient};
pub use cache::TopicCache;
pub use destinations::{
    Destinations, GroupMember, LocalSubscriber, Resolver, ShardSet, ShareGroup,
};
pub use explain::{DryRun, Explained, ExplainedGroup, Explanation, explain};
pub use pending::{PendingRequest, PendingSubscription, PendingSubscriptions};
pub(crate) use share_strategy::Chooser;
pub use share_strategy::ShareStrategy;
