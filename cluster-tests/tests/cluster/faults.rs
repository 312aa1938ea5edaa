//! Killed and suspended nodes, partitions and bad links.

mod dead_node;
mod fatal;
mod kill;
mod links;
mod minority;
mod mosquitto_clients;
mod suspended_node;
