//! Reading a log when its node starts.
//!
//! The node may have died during a write. An incomplete batch at the end of the last segment was never acknowledged,
//! and is skipped. All other batches must be intact and in order. No file is changed until the log is opened for
//! writing, so the owner can first check whether acknowledged data is missing.

use std::{
    fs::{File, OpenOptions},
    io::{self, Read},
    path::{Path, PathBuf},
};

use super::{
    batch,
    files::{self, open_synced},
    header::{self, Format, HeaderError, Owner},
    writing::Place,
};
use crate::storage::sectors::read_past_faults;

/// Why a log cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum SegmentError {
    /// An I/O operation failed.
    #[error("{}: {error}", path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The underlying error.
        error: io::Error,
    },
    /// A segment is damaged.
    #[error("{} {what}", path.display())]
    Damaged {
        /// The segment.
        path: PathBuf,
        /// The problem, as a phrase that follows the path: "has a damaged header".
        what: String,
    },
}

/// The result of recovering a directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recovered {
    /// Segments with their lengths in bytes, ascending.
    pub segments: Vec<(u64, u64)>,
    /// The number of the last batch.
    pub last_batch: u64,
    /// The number and valid length of the last segment, if it ends with a torn write. Length 0: the header is torn.
    pub(super) torn: Option<(u64, u64)>,
}

/// A batch that was read.
#[derive(Clone, Copy, Debug)]
pub struct Found<'a> {
    /// The location of the first record.
    pub place: Place,
    /// Its records, back to back.
    pub records: &'a [u8],
}

/// How a segment ends.
enum End {
    Whole,
    /// A torn write begins at this offset.
    Torn(u64),
}

/// Passes every batch to `replay`, in order. `replay` rejects a batch with a phrase that omits the location, such as
/// "holds an unknown record".
///
/// # Errors
/// [`SegmentError`].
pub fn recover(
    dir: &Path,
    format: Format,
    owner: &Owner,
    replay: impl FnMut(Found<'_>) -> Result<(), String>,
) -> Result<Recovered, SegmentError> {
    std::fs::create_dir_all(dir).map_err(io_error(dir))?;
    read_all(dir, format, owner, replay)
}

/// Like [`recover`], but passes over damage, so `replay` must notice missing records. Creates and flushes nothing, so
/// that it works on a disk that is read-only.
pub(crate) fn scan(
    dir: &Path,
    format: Format,
    owner: &Owner,
    mut replay: impl FnMut(&[u8]) -> Result<(), String>,
) -> Result<(), SegmentError> {
    for number in header::numbers(dir).map_err(io_error(dir))? {
        let path = header::path_of(dir, number);
        let bytes = File::open(&path).and_then(|file| read_past_faults(&file, 0, u64::MAX));
        let bytes = bytes.map_err(io_error(&path))?;
        let damaged = |what| SegmentError::Damaged {
            path: path.clone(),
            what,
        };
        let mut rest = match header::check(&bytes, number, format, owner) {
            Ok(rest) => rest,
            Err(HeaderError::Damaged) => &bytes[..],
            Err(HeaderError::Foreign) => continue,
            Err(HeaderError::Version(version)) => return Err(damaged(unknown_version(version))),
        };
        let mut last_batch = None;
        while let Some((batch, behind)) = batch::find(rest, last_batch) {
            replay(batch.records).map_err(damaged)?;
            last_batch = Some(batch.number);
            rest = behind;
        }
    }
    Ok(())
}

fn unknown_version(version: u32) -> String {
    format!("has format version {version}, which this program does not read")
}

fn io_error(path: &Path) -> impl FnOnce(io::Error) -> SegmentError + use<> {
    let path = path.to_owned();
    move |error| SegmentError::Io { path, error }
}

fn read_all(
    dir: &Path,
    format: Format,
    owner: &Owner,
    replay: impl FnMut(Found<'_>) -> Result<(), String>,
) -> Result<Recovered, SegmentError> {
    let numbers = header::numbers(dir).map_err(io_error(dir))?;
    let mut reading = Reading {
        format,
        owner,
        replay,
        last_batch: None,
    };
    let (mut segments, mut torn) = (Vec::new(), None);
    for (at, number) in numbers.iter().enumerate() {
        let path = header::path_of(dir, *number);
        let is_last = at + 1 == numbers.len();
        let damaged = |what: String| SegmentError::Damaged {
            path: path.clone(),
            what,
        };
        if numbers.first() != Some(number) && !numbers.contains(&(number - 1)) {
            return Err(damaged("has no predecessor".into()));
        }
        let bytes = read_synced(&path).map_err(io_error(&path))?;
        match reading.segment(&bytes, *number).map_err(damaged)? {
            End::Whole => segments.push((*number, bytes.len() as u64)),
            End::Torn(length) if is_last => {
                torn = Some((*number, length));
                if length > 0 {
                    segments.push((*number, length));
                }
            }
            End::Torn(length) => return Err(damaged(format!("is damaged at byte {length}"))),
        }
    }
    Ok(Recovered {
        segments,
        last_batch: reading.last_batch.unwrap_or(0),
        torn,
    })
}

fn read_synced(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    open_synced(path)?.read_to_end(&mut bytes)?;
    Ok(bytes)
}

impl Recovered {
    /// Durably truncates a torn write. Removes the segment if nothing is left.
    pub(super) fn cut_torn_end(&self, dir: &Path) -> io::Result<()> {
        let Some((number, length)) = self.torn else {
            return Ok(());
        };
        let path = header::path_of(dir, number);
        let is_preallocated = std::fs::read(&path)?
            .iter()
            .skip(length as usize)
            .all(|byte| *byte == 0);
        if !is_preallocated {
            tracing::info!(path = %path.display(), length, "the last write to this log was not complete, as after a power cut, and is removed");
        }
        if length == 0 {
            files::remove(&path)?;
            return files::sync_dir(dir);
        }
        let file = OpenOptions::new().write(true).open(&path)?;
        file.set_len(length)?;
        raftmq_platform::disk::sync_all(&file)
    }
}

struct Reading<'o, R> {
    format: Format,
    owner: &'o Owner,
    replay: R,
    last_batch: Option<u64>,
}

impl<R: FnMut(Found<'_>) -> Result<(), String>> Reading<'_, R> {
    fn segment(&mut self, bytes: &[u8], number: u64) -> Result<End, String> {
        let mut rest = match header::check(bytes, number, self.format, self.owner) {
            Ok(rest) => rest,
            // The node died while creating the segment, before it held any batch.
            Err(HeaderError::Damaged) if !batch::is_anywhere_in(bytes, None) => {
                return Ok(End::Torn(0));
            }
            Err(HeaderError::Damaged) => return Err("has a damaged header".into()),
            Err(HeaderError::Version(version)) => return Err(unknown_version(version)),
            Err(HeaderError::Foreign) => {
                return Err(
                    "has a damaged header, or belongs to another node or data directory".into(),
                );
            }
        };
        while !rest.is_empty() {
            let at = bytes.len() - rest.len();
            let Some((batch, behind)) = batch::read(rest) else {
                if batch::is_anywhere_in(&rest[1..], self.last_batch) {
                    return Err(format!("is damaged at byte {at}"));
                }
                return Ok(End::Torn(at as u64));
            };
            if self.last_batch.is_some_and(|last| batch.number != last + 1) {
                return Err(format!("lacks a batch before byte {at}"));
            }
            self.last_batch = Some(batch.number);
            let found = Found {
                place: Place {
                    segment: number,
                    offset: (at + batch::HEADER_BYTES) as u64,
                },
                records: batch.records,
            };
            (self.replay)(found).map_err(|what| format!("{what} in the batch at byte {at}"))?;
            rest = behind;
        }
        Ok(End::Whole)
    }
}
