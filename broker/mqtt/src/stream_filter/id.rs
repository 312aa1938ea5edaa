//! The id by which the target of a connector or a bridge recognises a repeated message.

/// The parameters of FNV-1a with 64 bits. Targets store the ids, so the hash can never change.
const FNV_OFFSET: u64 = 0xcbf2_9ce4_8422_2325;
const FNV_PRIME: u64 = 0x0100_0000_01b3;

/// `<origin>-<hash>-<sequence number>`, where `origin` names the cluster and the stream.
///
/// Copies of a data directory use the same numbers for different messages. The hash tells those apart by their salt
/// and their content. A message that was stored before protocol version 16 has the salt 0, and no hash in its id.
pub fn message_id(origin: &str, sequence: u64, salt: u64, topic: &str, payload: &[u8]) -> String {
    if salt == 0 {
        return format!("{origin}-{sequence}");
    }
    let mut hash = FNV_OFFSET;
    for part in [&salt.to_le_bytes()[..], topic.as_bytes(), &[0], payload] {
        for byte in part {
            hash = (hash ^ u64::from(*byte)).wrapping_mul(FNV_PRIME);
        }
    }
    format!("{origin}-{hash:016x}-{sequence}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_never_changes_and_differs_with_salt_and_content() {
        assert_eq!(message_id("c-1", 9, 0, "a", b"b"), "c-1-9");
        let id = message_id("c-1", 9, 7, "a", b"b");
        assert_eq!(id, "c-1-ff749ff1ce021e7b-9");
        for (salt, topic, payload) in [(8, "a", "b"), (7, "a", "c"), (7, "ab", "")] {
            assert_ne!(message_id("c-1", 9, salt, topic, payload.as_bytes()), id);
        }
    }
}
