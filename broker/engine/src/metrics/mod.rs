//! Counters and gauges of a node.
//!
//! | module | concern |
//! | --- | --- |
//! | `counters` | counters, each written by one thread at a time |
//! | `gauges` | current and highest values |
//! | `takeovers` | client identifiers that are taken over again and again |
//! | `not_retained` | messages that could not be retained |

pub mod counters;
pub mod gauges;
pub mod not_retained;
pub mod takeovers;
