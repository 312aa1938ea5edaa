//! The audit log of administrator commands over HTTP: kicks, bans, lifted bans and drains, each with the
//! administrator's address.

use raftmq_proto::v1::{self, op::Kind};
use raftmq_store::table::Outcome;
use raftmq_telemetry::event::administrator;
use raftmq_telemetry::log_limit::LogLimit;
use std::{net::IpAddr, time::Instant};

/// Rate-limited, because one request can end the sessions of all offline clients.
static ENDED_SESSIONS: LogLimit = LogLimit::new(20);

/// An administrator command that has been proposed to the table.
pub struct Order {
    from: IpAddr,
    what: What,
}

enum What {
    EndSession { client_id: String },
    Ban(v1::Ban),
    Allow { of: i32, who: String },
    Drain { node: u64 },
    EndDrain { node: u64 },
}

impl Order {
    /// Returns `None` unless the command comes from an administrator.
    pub fn of(op: &v1::Op) -> Option<Order> {
        let from = match op.kind.as_ref()? {
            Kind::EndSession(_) | Kind::SetBan(_) | Kind::LiftBan(_) | Kind::SetDrain(_) => {
                administrator()?
            }
            _ => return None,
        };
        let what = match op.kind.as_ref()? {
            Kind::EndSession(end) => What::EndSession {
                client_id: end.client_id.clone(),
            },
            Kind::SetBan(set) => What::Ban(set.ban.clone()?),
            Kind::LiftBan(lift) => What::Allow {
                of: lift.of,
                who: lift.who.clone(),
            },
            Kind::SetDrain(set) if set.drain.is_some() => What::Drain { node: set.node_id },
            Kind::SetDrain(set) => What::EndDrain { node: set.node_id },
            _ => return None,
        };
        Some(Order { from, what })
    }

    /// Logs the command if it took effect.
    pub fn log(self, outcome: &Outcome) {
        let from = self.from;
        match (self.what, outcome) {
            (What::EndSession { client_id }, Outcome::Ended(ended)) => {
                let Some(left_out) = ENDED_SESSIONS.admit(Instant::now()) else {
                    return;
                };
                let left_out = Some(left_out).filter(|count| *count > 0);
                match ended.connected {
                    true => {
                        let address = &*ended.attributes.peer_address;
                        tracing::info!(client_id, address, %from, left_out, "an administrator disconnected a client and ended its session");
                    }
                    false => {
                        tracing::info!(client_id, %from, left_out, "an administrator ended the session of an offline client");
                    }
                }
            }
            (What::Ban(ban), Outcome::BanSet) => {
                let (who, reason) = (ban.who, Some(ban.reason).filter(|text| !text.is_empty()));
                tracing::info!(who, %from, reason, "an administrator banned {}", named(ban.of));
            }
            (What::Allow { of, who }, Outcome::BanLifted { existed: true }) => {
                tracing::info!(who, %from, "an administrator allowed {} again", named(of));
            }
            (What::Drain { node }, Outcome::DrainSet) => {
                tracing::info!(node, %from, "an administrator drains a node: its clients are sent to other nodes");
            }
            (What::EndDrain { node }, Outcome::DrainSet) => {
                tracing::info!(node, %from, "an administrator ended the drain of a node: it takes clients again");
            }
            _ => {}
        }
    }
}

/// Describes the kind of a ban's target.
fn named(of: i32) -> &'static str {
    match v1::BanOf::try_from(of) {
        Ok(v1::BanOf::Client) => "a client",
        Ok(v1::BanOf::User) => "a user",
        _ => "an address",
    }
}
