//! Enforces bans at CONNECT.
//!
//! The replicated table decides: all nodes refuse a claim that follows a ban in the log. The shard also checks its
//! table first, so that a banned client costs neither a password check nor a log entry.
//!
//! A ban can also arrive between a claim and its CONNACK. The table has then already ended the claim's connection, and
//! the shard refuses the client.

use super::authorize::Refusal;
use crate::{node::engine::Engine, shard::ShardRef};
use raftmq_mqtt::codec::ReasonCode;
use raftmq_net::connect_request::ConnectRequest;
use raftmq_store::table::{self, Outcome, Suspect};
use raftmq_telemetry::clock::steady_ms;
use std::net::SocketAddr;

const WHY: &str = "banned";

/// Refuses a client that is banned in this node's table.
pub(crate) fn check(
    shard: &ShardRef,
    request: &ConnectRequest,
    peer: SocketAddr,
) -> Result<(), Refusal> {
    let engine = shard.lock().engine.clone();
    check_in(&engine, request, peer)
}

/// The same, outside a shard.
pub(super) fn check_in(
    engine: &Engine,
    request: &ConnectRequest,
    peer: SocketAddr,
) -> Result<(), Refusal> {
    let table = engine.store.table().read();
    match table.ban_of(&suspect(request, peer), steady_ms()) {
        Some(ban) if ban.reason.is_empty() => Err(banned(WHY)),
        Some(ban) => Err(banned(format!("{WHY}: {}", ban.reason))),
        None => Ok(()),
    }
}

/// The refusal for a client whose claim the table did not grant.
pub(super) fn refused_claim(outcome: &Outcome) -> Refusal {
    match outcome {
        Outcome::Refused(table::Refusal::Banned) => banned(WHY),
        Outcome::Refused(table::Refusal::TooManyConnections) => {
            let why = "the user has as many connections as its role allows";
            Refusal::new(ReasonCode::QuotaExceeded, why)
        }
        Outcome::Refused(table::Refusal::TooManySessions) => {
            let why = "the user has as many offline sessions as its role allows";
            Refusal::new(ReasonCode::QuotaExceeded, why)
        }
        Outcome::Refused(table::Refusal::ClientId(why)) => {
            Refusal::new(ReasonCode::NotAuthorized, why.to_string())
        }
        Outcome::Refused(table::Refusal::LoginOutdated) => {
            Refusal::try_again("the accounts changed during the login")
        }
        other => Refusal::try_again(format!("the cluster did not accept the session: {other:?}")),
    }
}

/// Returns a refusal if the table ended the claim's connection while the client waited for CONNACK. `ownership` handles
/// a claim that was lost to a later one.
pub(super) fn withdrawn(
    shard: &ShardRef,
    request: &ConnectRequest,
    peer: SocketAddr,
    epoch: u64,
) -> Option<Refusal> {
    let engine = shard.lock().engine.clone();
    let table = engine.store.table().read();
    let session = table.session(&request.client_id);
    if session.is_some_and(|session| session.connected || u64::from(session.epoch) != epoch) {
        return None;
    }
    if table.ban_of(&suspect(request, peer), steady_ms()).is_some() {
        return Some(banned(WHY));
    }
    // If the session still exists, the client may reconnect and resume it.
    let why = "an administrator ended the connection before it was complete";
    session.map(|_| Refusal::try_again(why))
}

fn suspect(request: &ConnectRequest, peer: SocketAddr) -> Suspect<'_> {
    Suspect {
        client_id: &request.client_id,
        user_name: request.user_name.as_deref().unwrap_or_default(),
        ip: Some(peer.ip()),
    }
}

fn banned(why: impl Into<String>) -> Refusal {
    Refusal::new(ReasonCode::Banned, why)
}
