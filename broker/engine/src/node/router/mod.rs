//! Finds the destinations of a publication in the replicated table, and caches them per topic.
//!
//! Routing never contacts another node, because the table is in memory. [`TopicCache`] keeps a topic's routes until a
//! change of the table affects them, so the usual publish costs one hash lookup.

mod addressees;
mod cache;
mod chooser;
mod destinations;
mod explain;
mod filter_set;
mod merging;
mod meter;
mod p2p;
mod pending;
#[cfg(test)]
pub mod testing;
mod wildcard_changes;

pub use addressees::{Addressee, BroadcastSlice, Recipient, Size, queued_addressees_of};
pub use cache::{CacheOwner, TopicCache};
pub(crate) use chooser::Chooser;
pub use destinations::{GroupMember, LocalSubscriber, Reach, Resolver, ShardSet, ShareGroup};
pub use explain::{DryRun, Explained, ExplainedGroup, Explanation, explain};
pub use filter_set::FilterSet;
pub use meter::{ALLOCATION_BYTES, Charge, Meter, bytes_of};
pub(crate) use p2p::{P2P_OPTIONS, p2p_member};
pub use pending::{PendingRequest, PendingSubscription, PendingSubscriptions};
pub use raftmq_mqtt::share::ShareStrategy;
