//! Checks every counter and gauge against known traffic.

mod counters;
mod deltas;
mod gauges;
mod replicated_queues;
mod traffic;
mod unavailable;
