//! Clusters of three stores in one process, over real connections that a test can cut and slow down.

#![allow(clippy::disallowed_methods, reason = "tests run on the real machine")]

mod fence;
mod formation;
mod harness;
mod leader_status;
mod leadership_transfer;
mod leases;
mod majority;
mod membership;
mod pings;
mod queue_members;
mod queue_storage;
mod queues;
mod recovery;
mod restart;
mod rollback;
mod snapshots;
mod stream_copy;
mod versions;

mod long {
    mod failover;
    mod slow_links;
}
