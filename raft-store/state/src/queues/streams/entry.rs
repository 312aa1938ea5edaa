//! One message in a segment file. A file is its entries and nothing else.
//!
//! ```text
//! u32 length of the body, u32 CRC-32 of the stream's id and the body
//! body: u64 sequence number, u64 time, u32 length of the user name, user name, frame
//! ```
//!
//! Integers are little endian. The checksum covers the id, so the file of another stream counts as damaged.

use super::super::fields::{Fields, Malformed, put_bytes, put_u64};
use super::StreamId;

const HEAD_BYTES: usize = 8;
/// A body without user name and frame.
const BODY_BYTES_MIN: usize = 20;
/// Above the largest packet of MQTT, 256 MiB, with all that a frame adds to it.
const BODY_BYTES_MAX: usize = 272 << 20;

/// A message of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry<'a> {
    /// Its number in the stream, from 1.
    pub sequence: u64,
    /// When it arrived, in Unix milliseconds. Never before the previous entry.
    pub at_ms: u64,
    /// The user name of the publisher; empty: none.
    pub user: &'a str,
    /// The encoded publication. These are the last bytes of the encoded entry.
    pub frame: &'a [u8],
}

impl Entry<'_> {
    /// The bytes of an encoded entry beside user name and frame.
    pub const OVERHEAD_BYTES: u64 = (HEAD_BYTES + BODY_BYTES_MIN) as u64;

    /// The number of bytes that [`Entry::append_to`] appends.
    pub fn encoded_bytes(&self) -> u64 {
        Self::OVERHEAD_BYTES + (self.user.len() + self.frame.len()) as u64
    }

    /// Appends the entry with its length and checksum.
    pub fn append_to(&self, stream: StreamId, out: &mut Vec<u8>) {
        let start = out.len();
        // The id has the size of the head, and stands in its place until one pass has given the checksum.
        put_u64(out, stream.0);
        put_u64(out, self.sequence);
        put_u64(out, self.at_ms);
        put_bytes(out, self.user.as_bytes());
        out.extend_from_slice(self.frame);
        let checksum = crc32fast::hash(&out[start..]);
        let (head, body) = out[start..].split_at_mut(HEAD_BYTES);
        head[..4].copy_from_slice(&(body.len() as u32).to_le_bytes());
        head[4..].copy_from_slice(&checksum.to_le_bytes());
    }

    /// The size that the entry at the start of `bytes` states, unverified. `None`: even the length is incomplete.
    pub fn stated_bytes(bytes: &[u8]) -> Result<Option<usize>, Malformed> {
        match bytes
            .first_chunk()
            .map(|length| u32::from_le_bytes(*length) as usize)
        {
            None => Ok(None),
            Some(length @ BODY_BYTES_MIN..=BODY_BYTES_MAX) => Ok(Some(HEAD_BYTES + length)),
            Some(_) => Err(Malformed),
        }
    }

    /// The entry at the start of `bytes`, and its encoded size. `None`: it is incomplete.
    pub fn parse(stream: StreamId, bytes: &[u8]) -> Result<Option<(Entry<'_>, usize)>, Malformed> {
        let Some(whole) = Self::stated_bytes(bytes)?.and_then(|size| bytes.get(..size)) else {
            return Ok(None);
        };
        let mut from = Fields(&whole[4..]);
        if from.u32()? != checksum(stream, from.0) {
            return Err(Malformed);
        }
        Ok(Some((Self::of_verified(whole)?, whole.len())))
    }

    /// The entry that fills `whole`, for a caller that has encoded or parsed it before. Skips the checksum.
    #[inline]
    pub fn of_verified(whole: &[u8]) -> Result<Entry<'_>, Malformed> {
        let mut from = Fields(whole.get(HEAD_BYTES..).ok_or(Malformed)?);
        Ok(Entry {
            sequence: from.u64()?,
            at_ms: from.u64()?,
            user: from.text()?,
            frame: from.0,
        })
    }
}

fn checksum(stream: StreamId, body: &[u8]) -> u32 {
    let mut crc = crc32fast::Hasher::new();
    crc.update(&stream.0.to_le_bytes());
    crc.update(body);
    crc.finalize()
}
