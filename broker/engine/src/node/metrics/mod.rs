//! Counters and gauges of a node.
//!
//! | module | concern |
//! | --- | --- |
//! | `counters` | counters, each written by one thread at a time |
//! | `gauges` | current and highest values |
//! | `not_retained` | messages that could not be retained |

pub mod counters;
pub mod gauges;
pub mod not_retained;
