//! A parsed `raftmq verify` command.

use std::fmt;
use std::time::Duration;

use crate::ctl::Format;
use raftmq_net::mqtt_client::{Address, Encryption};

/// The nodes, the login and the checks. `Debug` leaves out the login and the kill command, which may hold secrets.
pub struct Plan {
    /// At least one; with `kill` at least three.
    pub(crate) nodes: Vec<Endpoint>,
    pub(crate) checks: Vec<Check>,
    pub(crate) user_name: Option<String>,
    pub(crate) password: Option<Vec<u8>>,
    pub(crate) topic_prefix: String,
    pub(crate) client_prefix: String,
    /// Messages of each publisher.
    pub(crate) messages: usize,
    pub(crate) rounds: usize,
    /// Time until a missing message or disconnect counts as a failure.
    pub(crate) wait: Duration,
    /// The shell command that kills the first node.
    pub(crate) kill: Option<String>,
    pub(crate) resume_within: Duration,
    pub(crate) format: Format,
}

impl Plan {
    /// Time limit for the answer to a packet. It outlasts an election, however short `wait` is.
    pub(super) fn answer_timeout(&self) -> Duration {
        self.wait.max(Duration::from_secs(10))
    }

    /// The index of the next node, in a circle.
    pub(super) fn after(&self, node: usize) -> usize {
        (node + 1) % self.nodes.len()
    }
}

impl fmt::Debug for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Plan")
            .field("checks", &self.checks)
            .finish_non_exhaustive()
    }
}

/// The MQTT listener of a node.
pub(crate) struct Endpoint {
    pub address: Address,
    pub tls: Option<Encryption>,
}

/// The checks, in the order in which they run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Check {
    Fence,
    Owner,
    Order,
    Durability,
    Failover,
}

impl Check {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Fence => "fence",
            Self::Owner => "owner",
            Self::Order => "order",
            Self::Durability => "durability",
            Self::Failover => "failover",
        }
    }
}
