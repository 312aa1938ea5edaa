//! Logs refused clients and connections that the broker closes, so that operators can see why a device cannot connect.
//! Clients retry at once, so each reason gets one line a minute, with the number of suppressed lines.

use raftmq_mqtt::codec::ReasonCode;
use raftmq_telemetry::log_limit::LogLimits;
use rustc_hash::FxBuildHasher;
use std::{hash::BuildHasher, net::SocketAddr, time::Instant};

/// A refused or disconnected client, with the reason.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RefusedClient<'a> {
    /// Empty if the broker could not read one.
    pub client_id: &'a str,
    /// `None` if absent or unknown.
    pub username: Option<&'a str>,
    pub address: SocketAddr,
    /// A human-readable reason that names the relevant setting.
    pub reason: &'a str,
    /// `None` if the failure was not at the MQTT level.
    pub code: Option<ReasonCode>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Refused(Option<u8>),
    /// With the hash of the reason, so that a port scan on one listener does not hide a device on another.
    WrongPort(u64),
    Closed(Option<u8>),
}

/// A node's rate-limited log of refused and disconnected clients.
#[derive(Default)]
pub(crate) struct ClientLog {
    limits: LogLimits<Kind>,
}

impl ClientLog {
    /// Logs a refused client.
    pub fn refused(&self, refused_client: RefusedClient<'_>, now: Instant) {
        self.line(
            Kind::Refused(refused_client.code.map(ReasonCode::byte)),
            refused_client,
            now,
        );
    }

    /// Logs a client that speaks the protocol of another listener.
    pub fn wrong_port(&self, refused_client: RefusedClient<'_>, now: Instant) {
        let kind = Kind::WrongPort(FxBuildHasher.hash_one(refused_client.reason));
        self.line(kind, refused_client, now);
    }

    /// Logs a connection that the broker closed.
    pub fn closed(&self, refused_client: RefusedClient<'_>, now: Instant) {
        self.line(
            Kind::Closed(refused_client.code.map(ReasonCode::byte)),
            refused_client,
            now,
        );
    }

    fn line(&self, kind: Kind, refused_client: RefusedClient<'_>, now: Instant) {
        let Some(left_out) = self.limits.admit(kind, now) else {
            return;
        };
        let client_id = Some(refused_client.client_id).filter(|id| !id.is_empty());
        let left_out = Some(left_out).filter(|count| *count > 0);
        let code = refused_client
            .code
            .map(|code| format!("{:#04x}", code.byte()));
        // A macro, because `tracing` needs the level at compile time.
        macro_rules! line {
            ($level:ident, $text:literal) => {
                tracing::$level!(
                    client_id,
                    username = refused_client.username,
                    address = %refused_client.address,
                    reason = refused_client.reason,
                    code,
                    left_out,
                    $text
                )
            };
        }
        match (kind, refused_client.code.is_some_and(is_expected)) {
            (Kind::Refused(_), true) => line!(info, "a client was refused"),
            (Kind::Refused(_), false) | (Kind::WrongPort(_), _) => {
                line!(warn, "a client was refused")
            }
            (Kind::Closed(_), true) => line!(info, "the broker closed a connection"),
            (Kind::Closed(_), false) => line!(warn, "the broker closed a connection"),
        }
    }

    /// Logs the number of lines suppressed in a completed minute. Called once a second.
    pub fn count_left_out(&self, now: Instant) {
        for (kind, count) in self.limits.left_out(now) {
            let code = |byte: Option<u8>| byte.map(|byte| format!("{byte:#04x}"));
            match kind {
                Kind::Refused(byte) => tracing::info!(
                    count,
                    code = code(byte),
                    "more clients were refused for the same reason"
                ),
                Kind::WrongPort(_) => {
                    tracing::info!(count, "more clients were refused for the same reason")
                }
                Kind::Closed(byte) => tracing::info!(
                    count,
                    code = code(byte),
                    "the broker closed more connections for the same reason"
                ),
            }
        }
    }
}

/// A device that loses its network, or a node that does not serve, does not point to a configuration mistake.
fn is_expected(code: ReasonCode) -> bool {
    matches!(
        code,
        ReasonCode::KeepAliveTimeout
            | ReasonCode::ServerBusy
            | ReasonCode::ServerUnavailable
            | ReasonCode::ServerShuttingDown
            | ReasonCode::UseAnotherServer
    )
}
