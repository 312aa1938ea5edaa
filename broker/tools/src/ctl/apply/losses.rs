//! The data that a step would destroy.

use super::wanted::Kind;
use crate::ctl::{output::count, request::typed};
use raftmq_api_types::{ConnectorRow, StreamRow};
use raftmq_connector_api::Direction;
use serde_json::Value;

/// An answer that cannot be read does not show that nothing is lost.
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

/// The loss of a change, from the server's forecast. `None`: the server has given none.
pub fn loss_of_change(unread_lost: Option<u64>) -> Option<String> {
    match unread_lost {
        None => Some(UNKNOWN.to_owned()),
        Some(0) => None,
        Some(lost) => Some(format!(
            "up to {}",
            count(lost, "unread message", "unread messages")
        )),
    }
}
