//! The topics of mosquitto's dynamic security.

/// The topic of the commands of mosquitto's dynamic security.
pub(crate) const CONTROL_TOPIC: &str = "$CONTROL/dynamic-security/v1";

/// The topic of their answers.
pub(crate) const RESPONSE_TOPIC: &str = "$CONTROL/dynamic-security/v1/response";

/// Whether only an explicit rule of a role opens this topic name.
#[inline]
pub(crate) fn is_control(name: &str) -> bool {
    name == CONTROL_TOPIC || name == RESPONSE_TOPIC
}
