//! The fields of records and snapshots: numbers in little endian, and bytes behind a 32-bit length.

use std::num::NonZeroU64;

/// The bytes are not records of this version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a record of the queues is damaged, or comes from a newer version")]
pub struct Malformed;

/// The bytes that are not read yet.
pub(super) struct Fields<'a>(pub &'a [u8]);

impl<'a> Fields<'a> {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], Malformed> {
        let (first, rest) = self.0.split_first_chunk().ok_or(Malformed)?;
        self.0 = rest;
        Ok(*first)
    }

    pub fn u8(&mut self) -> Result<u8, Malformed> {
        self.array().map(u8::from_le_bytes)
    }

    pub fn u16(&mut self) -> Result<u16, Malformed> {
        self.array().map(u16::from_le_bytes)
    }

    pub fn u32(&mut self) -> Result<u32, Malformed> {
        self.array().map(u32::from_le_bytes)
    }

    pub fn u64(&mut self) -> Result<u64, Malformed> {
        self.array().map(u64::from_le_bytes)
    }

    /// A number so small that no sum of a few overflows.
    pub fn counter(&mut self) -> Result<u64, Malformed> {
        let number = self.u64()?;
        (number <= u64::MAX / 2).then_some(number).ok_or(Malformed)
    }

    pub fn non_zero(&mut self) -> Result<NonZeroU64, Malformed> {
        NonZeroU64::new(self.u64()?).ok_or(Malformed)
    }

    pub fn bytes(&mut self) -> Result<&'a [u8], Malformed> {
        let length = self.u32()? as usize;
        self.0.split_off(..length).ok_or(Malformed)
    }

    pub fn text(&mut self) -> Result<&'a str, Malformed> {
        match self.bytes()? {
            [] => Ok(""),
            bytes => std::str::from_utf8(bytes).map_err(|_| Malformed),
        }
    }

    /// Numbers of `N` bytes each, still encoded.
    pub fn packed<const N: usize>(&mut self) -> Result<&'a [[u8; N]], Malformed> {
        match self.bytes()?.as_chunks() {
            (numbers, []) => Ok(numbers),
            _ => Err(Malformed),
        }
    }
}

/// Appends the field that [`Fields::bytes`] reads.
pub(super) fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    assert!(
        u32::try_from(bytes.len()).is_ok(),
        "a field has less than 4 GiB"
    );
    out.extend_from_slice(&(bytes.len() as u32).to_le_bytes());
    out.extend_from_slice(bytes);
}

pub(super) fn put_u64(out: &mut Vec<u8>, number: u64) {
    out.extend_from_slice(&number.to_le_bytes());
}

pub(super) fn put_u32(out: &mut Vec<u8>, number: u32) {
    out.extend_from_slice(&number.to_le_bytes());
}

pub(super) fn put_u16(out: &mut Vec<u8>, number: u16) {
    out.extend_from_slice(&number.to_le_bytes());
}
