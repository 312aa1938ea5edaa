//! Finds the record size that a small device asks for in its ClientHello. rustls ignores both extensions for it.
//!
//! The server does not confirm the extension, but keeps to the size. rustls judges whether the message is valid.

pub(super) const HANDSHAKE_RECORD: u8 = 22;
/// RFC 6066 §4.
const MAX_FRAGMENT_LENGTH: [u8; 2] = [0, 1];
/// RFC 8449.
const RECORD_SIZE_LIMIT: [u8; 2] = [0, 28];
/// The most data in any record (RFC 8446 §5.1).
const RECORD_BYTES_MAX: usize = 1 << 14;

/// The most data that a client takes in one record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Limit {
    /// The ClientHello is not complete yet.
    Unknown,
    None,
    Bytes(usize),
}

/// Reads the first bytes of a connection. The ClientHello may span several records.
pub(super) fn record_limit(mut bytes: &[u8]) -> Limit {
    let mut message = Vec::new();
    loop {
        if bytes.first().is_some_and(|kind| *kind != HANDSHAKE_RECORD) {
            return Limit::None;
        }
        // The type and the version precede the length of a record, and the type precedes that of a message.
        let Some(record) = take(&mut bytes, 3).and_then(|_| counted(&mut bytes, 2)) else {
            return Limit::Unknown;
        };
        message.extend_from_slice(record);
        if let Some(hello) = counted(&mut message.get(1..).unwrap_or_default(), 3) {
            return smallest(hello).map_or(Limit::None, Limit::Bytes);
        }
    }
}

/// RFC 8446 §4.1.2: version, random, session, cipher suites and compression methods precede the extensions.
fn smallest(mut hello: &[u8]) -> Option<usize> {
    take(&mut hello, 2 + 32)?;
    for length_bytes in [1, 2, 1] {
        counted(&mut hello, length_bytes)?;
    }
    let (mut extensions, mut smallest) = (counted(&mut hello, 2)?, RECORD_BYTES_MAX);
    while let Some(kind) = take(&mut extensions, 2) {
        let limit = match *counted(&mut extensions, 2)? {
            [code @ 1..=4] if kind == MAX_FRAGMENT_LENGTH => 256_usize << code,
            // In TLS 1.3 the limit includes one byte for the type of the content. The least valid limit is 64.
            [high, low] if kind == RECORD_SIZE_LIMIT => {
                usize::from(u16::from_be_bytes([high, low])).max(64) - 1
            }
            _ => continue,
        };
        smallest = smallest.min(limit);
    }
    (smallest < RECORD_BYTES_MAX).then_some(smallest)
}

fn take<'b>(bytes: &mut &'b [u8], count: usize) -> Option<&'b [u8]> {
    let (taken, rest) = bytes.split_at_checked(count)?;
    *bytes = rest;
    Some(taken)
}

/// Takes a field that begins with its length.
fn counted<'b>(bytes: &mut &'b [u8], length_bytes: usize) -> Option<&'b [u8]> {
    let length = take(bytes, length_bytes)?.iter();
    take(
        bytes,
        length.fold(0, |sum, byte| (sum << 8) | usize::from(*byte)),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_length(length_bytes: usize, field: &[u8]) -> Vec<u8> {
        [
            &(field.len() as u64).to_be_bytes()[8 - length_bytes..],
            field,
        ]
        .concat()
    }

    /// A ClientHello in records of at most `record_bytes`.
    fn hello(extensions: &[u8], record_bytes: usize) -> Vec<u8> {
        let body = [
            &[3; 34][..],
            &[0, 0, 2, 0x13, 1, 1, 0],
            &with_length(2, extensions),
        ]
        .concat();
        let message = [vec![1], with_length(3, &body)].concat();
        let record = |part: &[u8]| [vec![22, 3, 1], with_length(2, part)].concat();
        message.chunks(record_bytes).flat_map(record).collect()
    }

    #[test]
    fn the_smaller_of_both_extensions_counts_however_the_hello_arrives() {
        let cases: [(&[u8], Limit); 8] = [
            (&[0, 23, 0, 0], Limit::None),
            (&[0, 23, 0, 0, 0, 1, 0, 1, 1], Limit::Bytes(512)),
            (&[0, 1, 0, 1, 4], Limit::Bytes(4_096)),
            (&[0, 1, 0, 1, 200], Limit::None),
            (&[0, 1, 0, 1, 4, 0, 28, 0, 2, 4, 0], Limit::Bytes(1_023)),
            (&[0, 28, 0, 2, 0, 0], Limit::Bytes(63)),
            (&[0, 28, 0, 2, 0x40, 1], Limit::None),
            (&[0, 28, 0, 9, 1], Limit::None),
        ];
        for (extensions, expected) in cases {
            for record_bytes in [1, 20, 1_000] {
                let bytes = hello(extensions, record_bytes);
                assert_eq!(record_limit(&bytes), expected, "{extensions:?}");
                assert!((0..bytes.len()).all(|end| record_limit(&bytes[..end]) == Limit::Unknown));
            }
        }
        assert_eq!(record_limit(b"\x10"), Limit::None);
    }
}
