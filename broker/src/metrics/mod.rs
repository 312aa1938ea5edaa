//! Counters and gauges of a node.
//!
//! | module | concern |
//! | --- | --- |
//! | `counters` | counters, each written by one thread at a time |
//! | `gauges` | current and highest values |
//! | `takeovers` | client identifiers that are taken over again and again |
//! | `not_retained` | messages that could not be retained |

pub(crate) mod counters;
pub(crate) mod gauges;
pub(crate) mod not_retained;
pub(crate) mod takeovers;
