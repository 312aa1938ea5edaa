//! A cluster of real `raftmq` processes, for tests that try to break its guarantees.
//!
//! The tests use only the broker's public interfaces: command line, settings, MQTT and the HTTP API. So they are
//! independent of the implementation, and they test the program that is shipped.
//!
//! - [`Cluster`] starts the members, each a [`Node`] with its own data directory, log file and addresses. The processes
//!   end with the test, also when it fails.
//! - A [`SharedCluster`] serves several tests in turn, which saves each the start of its nodes.
//! - A [`Link`] is a proxy between two nodes that can delay, cut and black-hole their traffic.
//! - [`Client`] drives rumqttc (MQTT 3.1.1 and 5.0). [`RawClient`] sends raw bytes, for invalid packets and for exact
//!   timing.
//! - [`Browser`] is a headless Chromium for the dashboard.
//! - [`eventually`] polls for a state until a deadline, instead of sleeping for a fixed time.

mod address;
mod binary;
mod browser;
mod bulk_sessions;
mod callgrind;
mod client;
mod cluster;
mod compiler;
mod gateways;
mod hooks;
mod http;
mod kafka;
pub mod kind;
mod latency;
mod lender;
mod long_run;
mod losses;
mod members;
mod memory_cap;
mod mosquitto;
mod nats;
mod node;
mod packet_drop;
mod postgres;
mod prerequisites;
mod program;
mod proxy;
mod raw;
mod receiver;
mod released;
mod rows;
mod scram;
mod seed;
mod sender;
mod shared;
mod slow_disk;
mod small_disk;
mod stream;
mod tail;
mod timing;
mod transports;
mod volatile_disk;
mod wait;

pub use address::Loopback;
pub use binary::{profile_folder, raftmq_binary, release_binary};
pub use browser::{Browser, Page};
pub use bulk_sessions::Crowd;
pub use callgrind::{COUNTED_CALLS, Cost, CountedNodes};
pub use client::{
    Acknowledged, Client, Closed, Connect, Filter, Message, Over, Refused, Version, Will,
};
pub use cluster::{Cluster, Setup};
pub use compiler::compile_c;
pub use gateways::Gateway;
pub use hooks::{HookReply, HookRequest, HookServer};
pub use http::{Answer, Http};
pub use kafka::{KafkaFront, KafkaRecord, MockKafka, ModelKafka};
pub use latency::{Way, percentiles};
pub use lender::lend_clusters;
pub use long_run::{bound, is_long, rounds};
pub use members::{Roles, roles};
pub use mosquitto::Mosquitto;
pub use nats::Nats;
pub use node::{Exit, Node};
pub use packet_drop::Unplugged;
pub use postgres::Postgres;
pub use prerequisites::{leave_out, needed_program, program_file};
pub use program::{Ran, program, run_program};
pub use proxy::{Link, LinkState};
pub use raw::{Frame, RawClient, Stream, packet};
pub use receiver::Receiver;
pub use released::{Archive, Released, ReleasedBroadcasts, ReleasedSession};
pub use scram::{ScramExchange, scram_line};
pub use seed::Seed;
pub use sender::Sender;
pub use shared::SharedCluster;
pub use slow_disk::{delayed_flushes, slow_flushes};
pub use small_disk::SmallDisk;
pub use stream::{NumberedStream, number_of, numbered};
pub use tail::Tail;
pub use transports::{
    Authority, Certificate, over_quic, over_tls, over_websocket, stream_of, tls_on,
};
pub use volatile_disk::VolatileDisk;
pub use wait::{eventually, within};

/// The deadline for operations that a healthy cluster completes at once. It is long because the machine may be busy.
pub const SOON: std::time::Duration = std::time::Duration::from_secs(10);

/// The deadline for a start, a restart or healing.
pub const START: std::time::Duration = std::time::Duration::from_secs(30);

/// How long writes may stall after the leader was killed. Tests pass it to [`bound`].
pub const FAILOVER: std::time::Duration = std::time::Duration::from_secs(3);
