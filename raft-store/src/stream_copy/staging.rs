//! The folder `streams/incoming`: the verified beginnings of the segments that this node fetches.
//!
//! It outlasts the process, so a copy resumes. The next process verifies the files again, because they were not flushed.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use crate::stream_files::{SegmentKey, StreamFiles, if_found};
use crate::streams::Entry;

/// A file is flushed after this many bytes. One large flush would delay the flushes of the log.
const UNFLUSHED_BYTES_MAX: u64 = 8 << 20;

/// The end of the verified entries of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Position {
    pub(super) bytes: u64,
    /// The number of the next entry.
    sequence: u64,
}

/// The bytes behind the verified entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rest {
    /// They may be the beginning of the next entry.
    Incomplete,
    Damaged,
}

impl Position {
    pub(super) fn start_of(key: SegmentKey) -> Self {
        Self {
            bytes: 0,
            sequence: key.first,
        }
    }

    /// The position behind the intact entries at the start of `bytes`, which stand at this position in their segment.
    pub(super) fn after(mut self, key: SegmentKey, mut bytes: &[u8]) -> (Self, Rest) {
        loop {
            match Entry::parse(key.stream, bytes) {
                Ok(Some((entry, size))) if entry.sequence == self.sequence => {
                    bytes = &bytes[size..];
                    self.bytes += size as u64;
                    self.sequence += 1;
                }
                Ok(None) => return (self, Rest::Incomplete),
                _ => return (self, Rest::Damaged),
            }
        }
    }
}

/// All methods that return a result block.
#[derive(Clone)]
pub(super) struct Staging {
    pub(super) files: StreamFiles,
}

impl Staging {
    fn folder(&self) -> PathBuf {
        self.files.folder().join("incoming")
    }

    fn path(&self, key: SegmentKey) -> PathBuf {
        self.folder().join(key.file_name())
    }

    pub(super) fn read(&self, key: SegmentKey, offset: u64, bytes_max: u64) -> io::Result<Vec<u8>> {
        let (mut file, mut bytes) = (File::open(self.path(key))?, Vec::new());
        file.seek(SeekFrom::Start(offset))?;
        file.take(bytes_max).read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    pub(super) fn write(&self, key: SegmentKey, offset: u64, bytes: &[u8]) -> io::Result<()> {
        if offset == 0 {
            fs::create_dir_all(self.folder())?;
        }
        let mut options = File::options();
        options.write(true).create(offset == 0).truncate(false);
        let file = options.open(self.path(key))?;
        file.write_all_at(bytes, offset)?;
        if offset % UNFLUSHED_BYTES_MAX + bytes.len() as u64 >= UNFLUSHED_BYTES_MAX {
            raftmq_platform::disk::sync_data(&file)?;
        }
        Ok(())
    }

    /// Durably makes the first `bytes` of the file the beginning of the segment.
    pub(super) fn put(&self, key: SegmentKey, bytes: u64) -> io::Result<()> {
        let path = self.path(key);
        File::options().write(true).open(&path)?.set_len(bytes)?;
        self.files.put(key, &path)
    }

    /// Removes the files of all other segments.
    pub(super) fn keep_only(&self, keys: impl Iterator<Item = SegmentKey>) -> io::Result<()> {
        let names: BTreeSet<OsString> = keys.map(|key| key.file_name().into()).collect();
        for entry in if_found(fs::read_dir(self.folder()))?.into_iter().flatten() {
            let entry = entry?;
            if !names.contains(&entry.file_name()) {
                fs::remove_file(entry.path())?;
            }
        }
        Ok(())
    }

    pub(super) fn remove(&self) -> io::Result<()> {
        if_found(fs::remove_dir_all(self.folder())).map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::streams::StreamId;

    const KEY: SegmentKey = SegmentKey {
        stream: StreamId(7),
        first: 5,
    };
    const ENTRY_BYTES: usize = Entry::OVERHEAD_BYTES as usize + 5;

    fn entries(sequences: &[u64]) -> Vec<u8> {
        let mut bytes = Vec::new();
        for &sequence in sequences {
            let entry = Entry {
                sequence,
                at_ms: 1,
                user: "",
                frame: b"frame",
            };
            entry.append_to(KEY.stream, &mut bytes);
        }
        bytes
    }

    fn intact_entries(bytes: &[u8]) -> (usize, Rest) {
        let (end, rest) = Position::start_of(KEY).after(KEY, bytes);
        (end.bytes as usize / ENTRY_BYTES, rest)
    }

    #[test]
    fn only_whole_entries_count() {
        let whole = entries(&[5, 6, 7]);
        for end in 0..=whole.len() {
            assert_eq!(
                intact_entries(&whole[..end]),
                (end / ENTRY_BYTES, Rest::Incomplete)
            );
        }
    }

    #[test]
    fn no_entry_counts_from_a_flipped_bit_or_a_wrong_number_on() {
        assert_eq!(intact_entries(&entries(&[5, 7])), (1, Rest::Damaged));
        for at in 0..3 * ENTRY_BYTES {
            let mut damaged = entries(&[5, 6, 7]);
            damaged[at] ^= 1;
            assert_eq!(intact_entries(&damaged).0, at / ENTRY_BYTES, "byte {at}");
        }
    }
}
