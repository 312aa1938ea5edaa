//! The id by which the target of a connector or a bridge recognises a repeated message.

/// The parameters of FNV-1a with 64 bits. Targets store the ids, so the hash can never change.
const FNV_OFFSET: u64 = 0xcbf2_9ce4_8422_2325;
const FNV_PRIME: u64 = 0x0100_0000_01b3;
/// The id of a cluster is a UUID. This is the length of its first three groups, which all forms keep.
const KEPT_CHARS: usize = 18;

/// The random number in the hash of a message's id, and the form of that id. Both are fixed when the message is stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Salt {
    /// Before protocol version 16: `<cluster>-<stream>-<sequence>`.
    #[default]
    Absent,
    /// Protocol version 16: `<cluster>-<stream>-<hash>-<sequence>`.
    Separate(u64),
    /// Later versions: like `Absent`, but the hash replaces the last two groups of `<cluster>`.
    Folded(u64),
}

impl Salt {
    /// The random number; 0: none.
    pub fn number(self) -> u64 {
        match self {
            Salt::Absent => 0,
            Salt::Separate(number) | Salt::Folded(number) => number,
        }
    }
}

/// The id of a message. `origin` is `<cluster>-<stream>`.
///
/// Copies of a data directory use the same numbers for different messages. The hash tells those apart by their salt
/// and their content.
pub fn message_id(origin: &str, sequence: u64, salt: Salt, topic: &str, payload: &[u8]) -> String {
    let number = salt.number().to_le_bytes();
    let content = [&number[..], topic.as_bytes(), &[0], payload];
    match salt {
        Salt::Absent => format!("{origin}-{sequence}"),
        Salt::Separate(_) => format!("{origin}-{:016x}-{sequence}", hash(content)),
        Salt::Folded(_) => {
            let (start, stream) = unfolded_parts(origin);
            let digits = format!("{:016x}", hash(content));
            format!(
                "{start}-{}-{}-{stream}-{sequence}",
                &digits[..4],
                &digits[4..]
            )
        }
    }
}

/// Whether `id` is that of a message from `origin`, in any form.
pub fn is_id_from(id: &str, origin: &str) -> bool {
    let Some((head, sequence)) = id.rsplit_once('-') else {
        return false;
    };
    let is_separate = head
        .rsplit_once('-')
        .is_some_and(|(start, _)| start == origin);
    sequence.parse::<u64>().is_ok()
        && (is_separate || unfolded_parts(head) == unfolded_parts(origin))
}

/// Whether an id that this cluster has made has a hash.
pub fn is_id_salted(id: &str, cluster: &str) -> bool {
    match id.strip_prefix(cluster) {
        // Stream, hash and sequence number follow.
        Some(rest) => rest.matches('-').count() == 3,
        None => id.starts_with(first_half(cluster)),
    }
}

/// The parts of an origin that all forms keep: the first half of the cluster's id, and the stream.
fn unfolded_parts(origin: &str) -> (&str, &str) {
    let (cluster, stream) = origin.rsplit_once('-').unwrap_or((origin, ""));
    (first_half(cluster), stream)
}

fn first_half(cluster: &str) -> &str {
    cluster.get(..KEPT_CHARS).unwrap_or(cluster)
}

fn hash(parts: [&[u8]; 4]) -> u64 {
    let bytes = parts.into_iter().flatten();
    bytes.fold(FNV_OFFSET, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(FNV_PRIME)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLUSTER: &str = "01234567-89ab-cdef-0011-223344556677";
    const ORIGIN: &str = "01234567-89ab-cdef-0011-223344556677-16384";

    #[test]
    fn an_id_never_changes_and_differs_with_salt_and_content() {
        assert_eq!(message_id("c-1", 9, Salt::Absent, "a", b"b"), "c-1-9");
        assert_eq!(
            message_id("c-1", 9, Salt::Separate(7), "a", b"b"),
            "c-1-ff749ff1ce021e7b-9"
        );
        let id = message_id(ORIGIN, 9, Salt::Folded(7), "a", b"b");
        assert_eq!(id, "01234567-89ab-cdef-ff74-9ff1ce021e7b-16384-9");
        for (salt, topic, payload) in [(8, "a", "b"), (7, "a", "c"), (7, "ab", "")] {
            assert_ne!(
                message_id(ORIGIN, 9, Salt::Folded(salt), topic, payload.as_bytes()),
                id
            );
        }
    }

    #[test]
    fn a_folded_hash_makes_an_id_no_longer() {
        for salt in [Salt::Absent, Salt::Folded(7)] {
            assert_eq!(message_id(ORIGIN, 10_000, salt, "a", b"b").len(), 48);
        }
    }

    #[test]
    fn each_form_shows_its_origin_and_whether_it_has_a_hash() {
        for salt in [Salt::Absent, Salt::Separate(7), Salt::Folded(7)] {
            let id = message_id(ORIGIN, 9, salt, "a", b"b");
            assert!(is_id_from(&id, ORIGIN));
            assert!(!is_id_from(&id, &format!("{CLUSTER}-5")));
            assert!(!is_id_from(&id, &ORIGIN.replace('a', "b")));
            assert_eq!(is_id_salted(&id, CLUSTER), salt != Salt::Absent);
        }
    }
}
