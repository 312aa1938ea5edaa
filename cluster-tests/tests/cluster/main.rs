//! Tests of a cluster of real processes, with one module for each topic.

mod accounts;
mod connectors;
mod cost;
mod dashboard;
mod diagnostics;
mod disks;
mod durability;
mod faults;
mod http;
mod membership;
mod memory;
mod mqtt;
mod plugins;
mod security;
mod sessions;
mod streams;
mod tools;
mod transports;
mod upgrade;
