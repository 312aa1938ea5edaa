//! The words in which a node reports on itself: counters, client events and readings of the machine. The engine and
//! the plugins write them, and the HTTP API reads them, so neither side needs to know the other.
//!
//! The limiters that all crates share are here, too: [`log_limit`], [`token_bucket`] and [`arrivals`].

pub mod arrivals;
pub mod clock;
pub mod counters;
pub mod event;
pub mod latency;
pub mod log_limit;
pub mod machine;
pub mod platform;
pub mod token_bucket;
