//! Drives the HTTP API over loopback: the real server and router, real gRPC to peers, and nodes that
//! hold real rows.
#![allow(clippy::unwrap_used)]

mod accounts;
mod answers;
mod bad_input;
mod banned;
mod clients;
mod cluster;
mod connectors;
mod contract;
mod cors;
mod dashboard;
mod delayed;
mod drain;
mod explain;
mod exposition;
mod flapping;
mod golden;
mod health;
mod history;
mod limits;
mod live;
mod membership;
mod monitoring;
mod mqtt;
mod offlines;
mod openapi;
mod other_machines;
mod paging;
mod peers;
mod plugins;
mod priority;
mod prometheus;
mod queues;
mod rates;
mod read_only;
mod replicated;
mod retains;
mod stream_reading;
mod streams;
mod tail;
mod tls;
mod tokens;
mod unknown_input;
mod world;
