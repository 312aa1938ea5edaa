//! The forms of client identifiers that the broker itself uses.

/// Prefix of the identifiers that the broker assigns by default. A UUID without hyphens follows.
pub const ASSIGNED_PREFIX: &str = "raftmq-";
/// Prefix of the client identifiers of the broker's own bridges.
pub const RESERVED_PREFIX: &str = "$bridge:";
/// Prefix of the reserved identifiers that listen for the replies to HTTP requests.
pub const REPLY_LISTENER_PREFIX: &str = "$bridge:http-";
const UUID_DIGITS: usize = 32;

/// Whether a client identifier has the form of one that the broker assigns by default.
pub fn looks_assigned(client_id: &str) -> bool {
    client_id.strip_prefix(ASSIGNED_PREFIX).is_some_and(|uuid| {
        uuid.len() == UUID_DIGITS && uuid.bytes().all(|digit| digit.is_ascii_hexdigit())
    })
}

/// Whether only the broker itself may use this client identifier.
pub fn is_reserved(client_id: &str) -> bool {
    client_id.starts_with(RESERVED_PREFIX)
}
