//! Finds the destinations of a publication in the replicated table, and caches them per topic.
//!
//! Routing never contacts another node, because the table is in memory. [`TopicCache`] keeps a topic's routes until a
//! change of the table affects them, so the usual publish costs one hash lookup.

mod addressees;
mod cache;
mod chooser;
mod destinations;
mod explain;
mod merging;
mod pending;
#[cfg(test)]
pub(crate) mod testing;

pub use addressees::{Addressee, Recipient};
pub use cache::TopicCache;
pub(crate) use chooser::Chooser;
pub use destinations::{
    Destinations, GroupMember, LocalSubscriber, Resolver, ShardSet, ShareGroup,
};
pub use explain::{DryRun, Explained, ExplainedGroup, Explanation, explain};
pub use pending::{PendingRequest, PendingSubscription, PendingSubscriptions};
pub use raftmq_mqtt::share::ShareStrategy;
