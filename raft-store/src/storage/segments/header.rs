//! Segments are the numbered files of a log, `NNNNNNNNNN.seg`. Each begins with a header that names its owner.

use std::{
    io,
    path::{Path, PathBuf},
};

use super::active::ActiveSegment;

const EXTENSION: &str = "seg";
/// Magic, version, segment number, node id, CRC-32. The data directory's id follows.
const FIXED_BYTES: usize = 4 + 4 + 8 + 8 + 4;

/// The kind of a log and the version of its layout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Format {
    /// The first bytes of each file.
    pub magic: [u8; 4],
    /// Layout of header, batches and records.
    pub version: u32,
}

/// The node and data directory that a log belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Owner {
    /// The node that writes the log.
    pub node_id: u64,
    /// Identity of the data directory.
    pub disk_id: String,
}

/// Why a segment's header is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HeaderError {
    /// The header is truncated or damaged.
    Damaged,
    /// The segment has another format version.
    Version(u32),
    /// The segment belongs to another data directory or node.
    Foreign,
}

/// The path of segment `number`.
pub fn path_of(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{number:010}.{EXTENSION}"))
}

/// The numbers of the segments in `dir`, ascending.
///
/// # Errors
/// The directory cannot be read.
pub fn numbers(dir: &Path) -> io::Result<Vec<u64>> {
    let mut numbers = Vec::new();
    for entry in std::fs::read_dir(dir)? {
        let path = entry?.path();
        let stem = path.file_stem().and_then(|stem| stem.to_str());
        if path.extension().is_some_and(|ext| ext == EXTENSION) {
            numbers.extend(stem.and_then(|stem| stem.parse::<u64>().ok()));
        }
    }
    numbers.sort_unstable();
    Ok(numbers)
}

/// Durably creates a segment with its header.
pub(super) fn create(
    dir: &Path,
    number: u64,
    format: Format,
    owner: &Owner,
) -> io::Result<ActiveSegment> {
    ActiveSegment::create(dir, path_of(dir, number), &header(number, format, owner))
}

fn header(number: u64, format: Format, owner: &Owner) -> Vec<u8> {
    let mut header = Vec::new();
    header.extend_from_slice(&format.magic);
    header.extend_from_slice(&format.version.to_le_bytes());
    header.extend_from_slice(&number.to_le_bytes());
    header.extend_from_slice(&owner.node_id.to_le_bytes());
    header.extend_from_slice(&crc_of(&header, owner).to_le_bytes());
    header.extend_from_slice(&(owner.disk_id.len() as u16).to_le_bytes());
    header.extend_from_slice(owner.disk_id.as_bytes());
    header
}

fn crc_of(fixed: &[u8], owner: &Owner) -> u32 {
    let mut crc = crc32fast::Hasher::new();
    crc.update(fixed);
    crc.update(owner.disk_id.as_bytes());
    crc.finalize()
}

/// Verifies a segment's header and returns the bytes after it.
///
/// # Errors
/// [`HeaderError`].
pub(super) fn check<'a>(
    bytes: &'a [u8],
    number: u64,
    format: Format,
    owner: &Owner,
) -> Result<&'a [u8], HeaderError> {
    let expected = header(number, format, owner);
    if let Some(rest) = bytes.strip_prefix(&expected[..]) {
        return Ok(rest);
    }
    let fixed = bytes.get(..FIXED_BYTES).ok_or(HeaderError::Damaged)?;
    let version = fixed[4..8].try_into().map_or(0, u32::from_le_bytes);
    match fixed[..4] == format.magic {
        true if version != format.version => Err(HeaderError::Version(version)),
        true if bytes.len() >= expected.len() => Err(HeaderError::Foreign),
        _ => Err(HeaderError::Damaged),
    }
}
