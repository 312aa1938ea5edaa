//! Buffers the input that a connection could not handle yet, and copies as little else as possible.

use crate::session::connection::Next;
use raftmq_mqtt::codec;

/// The buffer of an incomplete packet has at most this many times the bytes that have arrived. A length in a header
/// alone reserves nothing.
pub(super) const GROWTH: usize = 4;
/// A shorter rest is read together with the packets that follow it.
const DIRECT_READ_BYTES_MIN: usize = 16 << 10;

/// Passes `partial` and then `bytes` to `handle`, which returns the number of bytes that it has consumed. Leaves the rest
/// in `partial`, which has no memory while it is empty.
#[inline]
pub(super) fn feed(
    partial: &mut Vec<u8>,
    mut bytes: &[u8],
    mut handle: impl FnMut(&[u8]) -> (usize, Next),
) -> Next {
    if !partial.is_empty() {
        // Only the begun packet is completed in the buffer. Later ones are handled where they were read.
        let missing = missing_bytes(partial).map_or(bytes.len(), |count| count.min(bytes.len()));
        let (end, later) = bytes.split_at(missing);
        append(partial, end);
        let (used, next) = handle(partial);
        match used == partial.len() {
            true => *partial = Vec::new(),
            false => drop(partial.drain(..used)),
        }
        if later.is_empty() || !matches!(next, Next::More) {
            append(partial, later);
            return next;
        }
        bytes = later;
    }
    let (used, next) = handle(bytes);
    if used < bytes.len() {
        append(partial, &bytes[used..]);
    }
    next
}

/// Space at the end of `partial` that the socket can be read into, if its packet lacks many bytes. That saves a copy.
/// Returns the number of bytes to read, which end with the packet at the latest.
#[inline]
pub(super) fn reserve_for_read(partial: &mut Vec<u8>) -> Option<usize> {
    let missing = missing_bytes(partial).filter(|missing| *missing >= DIRECT_READ_BYTES_MIN)?;
    if partial.capacity() - partial.len() < DIRECT_READ_BYTES_MIN {
        partial.reserve_exact(missing.min(partial.len() * (GROWTH - 1)));
    }
    let space = missing.min(partial.capacity() - partial.len());
    (space >= DIRECT_READ_BYTES_MIN).then_some(space)
}

/// The bytes that the first packet lacks. `None` if it is complete, or its length is unknown.
fn missing_bytes(begun: &[u8]) -> Option<usize> {
    let total = codec::packet_len(begun, u32::MAX).ok()??;
    total.checked_sub(begun.len()).filter(|count| *count > 0)
}

fn append(partial: &mut Vec<u8>, bytes: &[u8]) {
    let len = partial.len() + bytes.len();
    let begun = if partial.is_empty() {
        bytes
    } else {
        &partial[..]
    };
    if len > partial.capacity()
        && let Ok(Some(total)) = codec::packet_len(begun, u32::MAX)
        && total >= len
    {
        partial.reserve_exact(total.min(len * GROWTH) - partial.len());
    }
    partial.extend_from_slice(bytes);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn packet(fill: u8, body_bytes: usize) -> Vec<u8> {
        let header = [0x30, body_bytes as u8 | 0x80, (body_bytes >> 7) as u8];
        [&header[..], &vec![fill; body_bytes]].concat()
    }

    /// Consumes complete packets, and pauses once before packet number `pause_at`.
    fn consume(
        bytes: &[u8],
        seen: &mut Vec<Vec<u8>>,
        pause_at: &mut Option<usize>,
    ) -> (usize, Next) {
        let mut used = 0;
        while let Ok(Some(frame)) = codec::frame(&bytes[used..], u32::MAX) {
            if pause_at.take_if(|at| *at == seen.len()).is_some() {
                return (used, Next::Pause);
            }
            seen.push(bytes[used..][..frame.total_len].to_vec());
            used += frame.total_len;
        }
        (used, Next::More)
    }

    #[test]
    fn every_packet_is_handled_once_and_in_order_however_it_is_cut_or_paused() {
        let packets = [
            packet(1, 130),
            packet(2, 200),
            packet(3, 128),
            packet(4, 300),
        ];
        let stream = packets.concat();
        for (read_bytes, pause) in (1..=stream.len()).flat_map(|n| (0..4).map(move |at| (n, at))) {
            let (mut partial, mut seen, mut pause_at) = (Vec::new(), Vec::new(), Some(pause));
            for read in stream.chunks(read_bytes) {
                let mut handle = |bytes: &[u8]| consume(bytes, &mut seen, &mut pause_at);
                if matches!(feed(&mut partial, read, &mut handle), Next::Pause) {
                    feed(&mut partial, &[], &mut handle);
                }
            }
            assert_eq!(seen, packets, "reads of {read_bytes} bytes, pause {pause}");
            assert_eq!(partial.capacity(), 0);
        }
    }

    #[test]
    fn only_a_long_rest_is_read_in_place_and_never_beyond_its_packet() {
        let space = |arrived| {
            // A packet of 1 MiB after its header.
            let mut partial = [&[0x30, 0x80, 0x80, 0x40][..], &vec![0; arrived]].concat();
            let space = reserve_for_read(&mut partial);
            assert!(partial.capacity() <= partial.len() * GROWTH);
            space
        };
        assert_eq!(space(100), None, "too little has arrived");
        assert_eq!(space(9_996), Some(30_000));
        assert_eq!(space(1_000_000), Some(48_576));
        assert_eq!(space(1_040_000), None);
    }

    #[test]
    fn a_header_cannot_reserve_the_memory_of_its_packet() {
        let (mut partial, begun) = (Vec::new(), &packet(1, 16_000)[..100]);
        feed(&mut partial, begun, |_| (0, Next::More));
        assert_eq!((partial.len(), partial.capacity()), (100, 100 * GROWTH));
    }
}
