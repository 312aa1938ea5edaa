//! RMQTT's reason strings for the end of a connection, a session or a message.
//!
//! Consumers of events compare these strings. For example, a presence service ignores `Kicked`, because that client has
//! only reconnected. `node.compatibility` selects the wording.

use raftmq_config::Compatibility;

/// Translates a reason into the selected wording. Reasons without an RMQTT equivalent stay unchanged.
pub fn worded(reason: &str, compatibility: Compatibility) -> &str {
    match compatibility {
        Compatibility::Off => reason,
        Compatibility::Rmqtt => of_rmqtt(reason),
    }
}

fn of_rmqtt(reason: &str) -> &str {
    match reason {
        "taken over by another connection" | "its client began anew" => "Kicked",
        "ended by an administrator" => "ByAdminKick",
        "keep alive timeout" => "KeepaliveTimeout",
        "disconnected by the client" => "Disconnect",
        "closed by the client" => "RemoteClose",
        "the session expired" => "SessionExpiration",
        "PUBLISH: not allowed to this topic" => "PublishRefused",
        "queue_full" | "slow_reader" => "MessageQueueFull",
        "expired" => "MessageExpiration",
        _ if reason.starts_with("read: ") || reason.starts_with("write: ") => "ReadWriteError",
        _ => reason,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reasons_use_rmqtt_wording_only_in_compatibility_mode() {
        for (reason, of_rmqtt) in [
            ("taken over by another connection", "Kicked"),
            ("keep alive timeout", "KeepaliveTimeout"),
            ("read: connection reset by peer", "ReadWriteError"),
            ("the node stops", "the node stops"),
        ] {
            assert_eq!(worded(reason, Compatibility::Off), reason);
            assert_eq!(worded(reason, Compatibility::Rmqtt), of_rmqtt);
        }
    }
}
