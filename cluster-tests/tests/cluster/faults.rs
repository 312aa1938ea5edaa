//! Killed and suspended nodes, partitions, bad links and wrong clocks.

mod clocks;
mod dead_node;
mod fatal;
mod kill;
mod links;
mod minority;
mod mistakes;
mod mosquitto_clients;
mod suspended_node;
