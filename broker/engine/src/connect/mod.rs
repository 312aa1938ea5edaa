//! From an accepted socket to CONNACK. The table lists the steps in order; `establish` calls those that follow it.
//!
//! | module | concern |
//! | --- | --- |
//! | `acceptor` | takes sockets from the kernel, in batches during a burst |
//! | `accept` | checks the limits on connections |
//! | `quic`, `local_client` | the same for QUIC, and for clients inside the node, such as bridges |
//! | `prelude` | PROXY header, TLS and WebSocket handshakes |
//! | `handshake` | reads CONNECT, and passes the socket to the shard that owns the client identifier |
//! | `hand_over` | takes a connection to a shard |
//! | `identity` | the names that a certificate or the listener gives the client |
//! | `establish` | runs the remaining steps |
//! | `wait_until_serving` | holds a CONNECT while the node has no lease or drains |
//! | `authorize` | rules of the standard, logins, access rules |
//! | `will` | the topic of the will, and its checks |
//! | `wrong_port` | names the protocol of a client on the wrong listener |
//! | `bans` | banned clients |
//! | `table_login` | the table's users, and its demand for logins |
//! | `unconfirmed_rule` | the line with which a rule admits clients without a password |
//! | `auth_exchange` | enhanced authentication with AUTH packets |
//! | `ask_server` | asks the access server about the will and the stored subscriptions |
//! | `unfinished_checks` | keeps those answers for the client's next attempt |
//! | `other_user` | refuses a client whose identifier has a session of another user |
//! | `old_connection` | waits for the last packets of the client's previous connection |
//! | `hear_out` | the old node's side of that wait |
//! | `claim` | the command that claims the client identifier in the table |
//! | `lost_wills` | waits for the wills of a dead node |
//! | `queue_claim` | claims the replicated queue of a persistent session |
//! | `ownership` | updates the session entry when a claim is won or lost |
//! | `install` | attaches the connection to its session |
//! | `connack` | writes CONNACK |
//! | `refusal` | sends the CONNACK of a refusal |
//! | `http_login` | applies the same logins to a user that reads streams or publishes over HTTP |
//!
//! # Invariants
//!
//! - A CONNECT is decided on the shard of its client identifier. `establish` asserts it.
//! - CONNACK is the first packet in the out-buffer [MQTT-3.2.0-1], and the session's old connection has ended before it
//!   [MQTT-3.1.4-3]. `install` asserts both.
//! - Each claim ends once: only winning or abandoning consumes its `ClaimInFlight`.

pub(super) mod accept;
pub(crate) mod acceptor;
mod ask_server;
pub(super) mod auth_exchange;
pub(super) mod authorize;
mod bans;
mod claim;
mod connack;
pub(super) mod establish;
pub(crate) mod hand_over;
pub(super) mod handshake;
pub(super) mod hear_out;
pub(crate) mod http_login;
mod identity;
mod install;
pub mod local_client;
mod lost_wills;
pub(super) mod old_connection;
mod other_user;
mod ownership;
mod prelude;
pub(super) mod queue_claim;
pub(crate) mod quic;
mod refusal;
mod table_login;
mod unconfirmed_rule;
mod unfinished_checks;
pub(crate) mod wait_until_serving;
mod will;
mod wrong_port;

use crate::{
    node::{clock::CoarseClock, engine::Engine},
    session::releases::Releases,
    shard::{
        Shard,
        deliver::{Deliverer, borrow_deliverer},
        disconnect::Disconnector,
    },
};
use std::sync::Arc;

/// Applies the outcomes of claims to the session entries, and ends the connections that they replace.
pub(super) struct Claimant<'s> {
    releases: &'s Releases,
    deliverer: Deliverer<'s>,
    engine: &'s Arc<Engine>,
    clock: &'s CoarseClock,
    stopping: bool,
}

impl Claimant<'_> {
    fn disconnector(&mut self) -> Disconnector<'_> {
        Disconnector::new(self.releases, self.deliverer.reborrow(), self.engine)
    }
}

impl Shard {
    pub(super) fn claimant(&mut self) -> Claimant<'_> {
        Claimant {
            releases: &self.releases,
            deliverer: borrow_deliverer!(self),
            engine: &self.engine,
            clock: &self.clock,
            stopping: self.stopping,
        }
    }
}
