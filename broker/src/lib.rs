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
pub mod config;
mod connect_request;
mod connection_limit;
mod connection_memory;
pub mod convert;
pub mod ctl;
mod delayed;
pub mod dev;
mod disk_watch;
mod drain;
mod engine;
mod engine_settings;
mod events;
mod fatal;
pub mod health;
mod ids;
mod link;
mod listener;
mod log_limit;
pub mod logging;
mod metrics;
mod moves;
mod mqtt_client;
pub mod node;
pub mod passwords;
mod plugin;
mod proxy_protocol;
mod queues;
mod router;
mod scheduler;
mod scram;
mod shard;
pub mod startup;
pub mod stopped;
mod table_observer;
mod transport;
mod upgrade;
pub mod verify;
