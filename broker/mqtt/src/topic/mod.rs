//! Topic names and topic filters (MQTT 5 §4.7, §4.8.2): validation, matching, and a tree that finds the filters that
//! match a name without checking every filter.
//!
//! A client chooses the names and filters, so everything here is bounded: a length in bytes, a
//! number of levels ([`LEVELS_MAX`]), and no recursion deeper than that.
//!
//! Knows nothing of sessions, nodes or permissions: the tree maps filters to values of any type.

mod delayed;
mod error;
mod incremental_match;
mod limited;
mod matching;
mod node;
mod relation;
mod shared;
pub mod sparkplug;
mod tree;
mod validate;

pub use delayed::{DELAY_SECONDS_MAX, DelayedName, DelayedNameError};
pub use error::TopicError;
pub use matching::matches;
pub use relation::{covers, overlaps};
pub use shared::{SharedFilter, is_shared, validate_share_name};
pub use tree::FilterTree;
pub use validate::{LEVELS_MAX, TOPIC_BYTES_MAX, validate_filter, validate_name};

#[cfg(test)]
mod tests;
