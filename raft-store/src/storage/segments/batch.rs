//! A batch: the records of one flush, with a sequence number and a checksum.
//!
//! Layout (little endian): magic u32, length of the records u32, number of the batch u64, CRC-32 of all of
//! that but the magic u32, records. Numbers rise by one from batch to batch, also from segment to segment.

/// Bytes before the records.
pub const HEADER_BYTES: usize = 20;
const MAGIC: [u8; 4] = *b"RMQB";

/// A batch that has been read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Batch<'a> {
    /// Its number.
    pub number: u64,
    /// Its records, back to back.
    pub records: &'a [u8],
}

/// Fills in the header. `batch` consists of space for the header, followed by the records.
pub fn seal(number: u64, batch: &mut [u8]) {
    let length = (batch.len() - HEADER_BYTES) as u32;
    batch[..4].copy_from_slice(&MAGIC);
    batch[4..8].copy_from_slice(&length.to_le_bytes());
    batch[8..16].copy_from_slice(&number.to_le_bytes());
    let crc = crc_of(batch);
    batch[16..20].copy_from_slice(&crc.to_le_bytes());
}

fn crc_of(batch: &[u8]) -> u32 {
    let mut crc = crc32fast::Hasher::new();
    crc.update(&batch[4..16]);
    crc.update(&batch[HEADER_BYTES..]);
    crc.finalize()
}

/// Returns the first batch and the remaining bytes. `None` if the batch is incomplete or damaged.
pub fn read(bytes: &[u8]) -> Option<(Batch<'_>, &[u8])> {
    let header = bytes.get(..HEADER_BYTES)?;
    let number = |at: usize| Some(u32::from_le_bytes(header.get(at..at + 4)?.try_into().ok()?));
    let length = number(4)? as usize;
    let whole = bytes.get(..HEADER_BYTES.checked_add(length)?)?;
    if header[..4] != MAGIC || number(16)? != crc_of(whole) {
        return None;
    }
    let batch = Batch {
        number: u64::from_le_bytes(header.get(8..16)?.try_into().ok()?),
        records: &whole[HEADER_BYTES..],
    };
    Some((batch, &bytes[whole.len()..]))
}

/// Whether a valid batch starts anywhere in `bytes`, which proves that the damage before it is not a torn write. `last`
/// is the number of the preceding batch, if any. Records can contain copies of batches, so a match also needs a
/// plausible number.
pub fn is_anywhere_in(bytes: &[u8], last: Option<u64>) -> bool {
    find(bytes, last).is_some()
}

/// The first batch that [`is_anywhere_in`] accepts, and the bytes behind it.
pub fn find(bytes: &[u8], last: Option<u64>) -> Option<(Batch<'_>, &[u8])> {
    let starts = bytes.windows(MAGIC.len()).enumerate();
    let mut starts = starts.filter(|(_, window)| *window == MAGIC);
    starts.find_map(|(at, _)| {
        // The most batches that fit before this offset, plus this one.
        let most = ((at + 1) / HEADER_BYTES) as u64 + 1;
        let fits = |number: u64| {
            last.is_none_or(|last| {
                number
                    .checked_sub(last)
                    .is_some_and(|n| (1..=most).contains(&n))
            })
        };
        read(&bytes[at..]).filter(|(batch, _)| fits(batch.number))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sealed(number: u64) -> Vec<u8> {
        let mut sealed = vec![0; HEADER_BYTES];
        sealed.extend_from_slice(b"records");
        seal(number, &mut sealed);
        sealed
    }

    #[test]
    fn a_batch_within_garbage_is_found() {
        let sealed = sealed(3);
        assert!(!is_anywhere_in(&sealed[1..], None));
        let behind = [&b"RMQBgarbage that is longer"[..], &sealed].concat();
        assert!(is_anywhere_in(&behind, None));
        assert!(is_anywhere_in(&behind, Some(1)));
    }

    /// A client's payload can look like a batch. That must not keep a node from starting.
    #[test]
    fn a_batch_with_an_implausible_number_counts_as_payload() {
        let torn = [&b"the beginning of a batch "[..], &sealed(3)].concat();
        for last in [2, 3, 4, 1_000] {
            assert_eq!(is_anywhere_in(&torn, Some(last)), last == 2, "{last}");
        }
    }
}
