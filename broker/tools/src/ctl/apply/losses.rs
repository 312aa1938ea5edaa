//! The data that a step would destroy.

use super::{plan::Fields, wanted::Kind};
use crate::ctl::{
    output::count,
    request::typed,
    streams::measures::{shown_age, shown_size},
};
use raftmq_api_types::{ConnectorRow, StreamRow};
use raftmq_connector_api::Direction;
use serde_json::Value;

/// A row that cannot be read does not show that the object is empty.
const UNKNOWN: &str = "data that this version of ctl cannot count";

pub fn loss_of_removal(kind: Kind, row: &Value) -> Option<String> {
    let parts = match kind {
        Kind::User => return Some("its sessions and queued messages".to_owned()),
        Kind::Stream => {
            typed(row).map(|it: StreamRow| [(it.messages, "message"), (it.readers, "position")])
        }
        Kind::Connector => typed(row).map(|it: ConnectorRow| {
            let is_inbound = it.definition.direction == Direction::In;
            let unsent = if is_inbound { 0 } else { it.lag };
            [(unsent, "unsent message"), (it.dead_letters, "dead letter")]
        }),
        _ => return None,
    };
    let Ok(parts) = parts else {
        return Some(UNKNOWN.to_owned());
    };
    let held = parts.into_iter().filter(|(number, _)| *number > 0);
    let held = held.map(|(number, noun)| count(number, noun, &format!("{noun}s")));
    Some(Vec::from_iter(held).join(" and ")).filter(|it| !it.is_empty())
}

pub fn loss_of_change(
    kind: Kind,
    row: &Value,
    fields: &Fields,
    now_seconds: i64,
) -> Option<String> {
    let loss = match kind {
        Kind::Stream => typed(row).map(|it| of_stream(&it, fields, now_seconds)),
        _ => typed(row).map(|it| of_connector(&it, fields)),
    };
    loss.unwrap_or_else(|_| Some(UNKNOWN.to_owned()))
}

fn of_size(held: u64, fields: &Fields) -> Option<String> {
    let [_, limit] = fields.get("max_bytes")?;
    let limit = (limit.as_u64()).unwrap_or(raftmq_store::streams::DEFAULT_MAX_BYTES);
    let (from, to) = (shown_size(held), shown_size(limit));
    (limit < held).then(|| format!("the oldest messages, from {from} down to {to}"))
}

fn of_stream(stream: &StreamRow, fields: &Fields, now_seconds: i64) -> Option<String> {
    of_size(stream.bytes, fields).or_else(|| {
        let oldest: jiff::Timestamp = stream.oldest_at.as_ref()?.parse().ok()?;
        let age = (now_seconds - oldest.as_second()).max(0) as u64;
        let [_, limit] = fields.get("max_age_seconds")?;
        let limit = limit.as_u64().filter(|it| (1..=age).contains(it))?;
        Some(format!(
            "the messages that are older than {}",
            shown_age(limit)
        ))
    })
}

fn of_connector(connector: &ConnectorRow, fields: &Fields) -> Option<String> {
    if let Some(loss) = of_size(connector.lag_bytes, fields) {
        return Some(loss);
    }
    if connector.is_full
        && fields
            .get("when_full")
            .is_some_and(|[_, new]| new == "drop")
    {
        return Some("the oldest unsent messages, because its stream is full".to_owned());
    }
    // An own stream has only the messages that matched when they arrived. No filter means all messages.
    let [old, new] = (fields.get("topics")).filter(|_| connector.definition.stream.is_some())?;
    let (old, new) = (old.as_array()?, new.as_array()?);
    let is_narrower = !new.is_empty() && (old.is_empty() || old.iter().any(|it| !new.contains(it)));
    (is_narrower && connector.lag > 0)
        .then(|| "the unsent messages of the former topics".to_owned())
}
