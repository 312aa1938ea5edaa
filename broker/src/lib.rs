//! The broker of RaftMQ: the MQTT engine around the pure core `raftmq-mqtt`, and the program that
//! wires it to the replicated table, the links between nodes and the HTTP API.
//!
//! [`node`] is where to begin: it builds all parts. `shard` is where the work happens.

mod admin;
mod backup;
pub mod cli;
mod clock;
pub mod cluster_ca;
mod cluster_port;
pub mod convert;
pub mod ctl;
mod delayed;
pub mod dev;
mod disk_watch;
mod drain;
mod engine;
mod events;
mod fatal;
pub mod health;
mod ids;
mod link;
mod local_client;
pub mod logging;
mod metrics;
mod moves;
pub mod node;
mod queues;
mod quic;
mod router;
mod runner;
mod scheduler;
mod shard;
pub mod startup;
pub mod stopped;
mod table_observer;
mod upgrade;
pub mod verify;
