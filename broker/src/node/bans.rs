//! Bans for the HTTP API. Each change is a log entry, and is answered when every serving node has applied it.

use raftmq_api::{BanRefusal, ReplicationError};
use raftmq_engine::Engine;
use raftmq_proto::v1;
use raftmq_store::table::{Ban, BanOf, Outcome, Refusal};

/// The table has the steady time, and the API the calendar.
pub(super) fn with_times(ban: Ban, convert: fn(u64) -> u64) -> Ban {
    Ban {
        at_ms: convert(ban.at_ms),
        until_ms: ban.until_ms.map(convert),
        ..ban
    }
}

pub(super) async fn set(engine: &Engine, ban: Ban) -> Result<(), BanRefusal> {
    match engine.proposer.propose(ban.order()).await {
        Ok(Outcome::BanSet) => Ok(()),
        Ok(Outcome::Refused(Refusal::Malformed)) => Err(BanRefusal::Malformed),
        Ok(Outcome::Refused(Refusal::TooMany)) => Err(BanRefusal::TooMany),
        Err(raftmq_store::ProposeError::TableFull) => Err(BanRefusal::TableFull),
        Ok(other) => Err(BanRefusal::NotReplicated(format!("{other:?}"))),
        Err(error) => Err(BanRefusal::NotReplicated(error.to_string())),
    }
}

/// Lifts a ban, and returns whether it existed.
pub(super) async fn lift(
    engine: &Engine,
    of: BanOf,
    who: String,
) -> Result<bool, ReplicationError> {
    let of = of.stored().into();
    let op = v1::Op {
        kind: Some(v1::op::Kind::LiftBan(v1::LiftBan { of, who })),
    };
    match engine.proposer.propose(op).await {
        Ok(Outcome::BanLifted { existed }) => Ok(existed),
        Ok(other) => Err(ReplicationError(format!("{other:?}"))),
        Err(error) => Err(ReplicationError(error.to_string())),
    }
}
