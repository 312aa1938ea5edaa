//! The parts that mosquitto's two kinds of access rules share.

pub(super) use crate::convert::rules::Rules;
pub(crate) use crate::convert::rules::has_placeholder;
use raftmq_config::quoted;
use raftmq_mqtt::topic;

/// The only topics below `$SYS` to which mosquitto lets clients publish, whatever their rules say.
const BRIDGE_STATES: &str = "$SYS/broker/connection/+/state";

pub(super) const ANONYMOUS: &str = "anonymous = true";

pub(super) fn user(name: &str) -> String {
    format!("user = {}", quoted(name))
}

/// The part of a filter to which a rule of mosquitto really allows publishing.
pub(super) fn publishable(filter: &str) -> Option<String> {
    if !filter.starts_with("$SYS") {
        return Some(filter.to_owned());
    }
    let bridge = filter.split('/').nth(3).filter(|level| *level != "#");
    topic::overlaps(filter, BRIDGE_STATES)
        .then(|| BRIDGE_STATES.replace('+', bridge.unwrap_or("+")))
}
