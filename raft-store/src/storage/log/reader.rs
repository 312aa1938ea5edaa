//! Reads uncached entries from disk, for a lagging follower.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;

use super::memory::Written;
use super::record::{self, Record};
use crate::storage::segments::{open_uncached, path_of, read_blocks};
use crate::types::LogEntry;

/// Entries are read separately when more bytes of other groups lie between them.
const GAP_BYTES_MAX: u32 = 16 << 10;

/// Keeps segment files open between reads.
#[derive(Debug)]
pub(super) struct EntryLoader {
    dir: PathBuf,
    /// The first segment that this process writes. Writes bypass the page cache, so reads must, too.
    first_written: u64,
    files: Mutex<BTreeMap<u32, Arc<File>>>,
}

impl EntryLoader {
    pub(super) fn new(dir: PathBuf, first_written: u64) -> Self {
        Self {
            dir,
            first_written,
            files: Mutex::default(),
        }
    }

    /// Closes the segments before `segment`, which have been removed.
    pub(super) fn forget_before(&self, segment: u64) {
        let mut files = self.files.lock();
        files.retain(|number, _| u64::from(*number) >= segment);
    }

    fn file(&self, segment: u32) -> io::Result<Arc<File>> {
        let mut files = self.files.lock();
        if let Some(file) = files.get(&segment) {
            return Ok(Arc::clone(file));
        }
        let path = path_of(&self.dir, segment.into());
        let file = Arc::new(match u64::from(segment) < self.first_written {
            true => File::open(path)?,
            false => open_uncached(File::options().read(true), &path)?,
        });
        files.insert(segment, Arc::clone(&file));
        Ok(file)
    }

    /// Reads consecutive entries. Blocks.
    pub(super) fn read(&self, places: &[Written]) -> io::Result<Vec<LogEntry>> {
        let mut entries = Vec::with_capacity(places.len());
        let are_near = |a: &Written, b: &Written| {
            let gap = b.offset.checked_sub(a.offset + a.length);
            a.segment == b.segment && gap.is_some_and(|gap| gap <= GAP_BYTES_MAX)
        };
        for places in places.chunk_by(are_near) {
            let (Some(first), Some(last)) = (places.first(), places.last()) else {
                continue;
            };
            // The range also contains batch headers and records of other groups.
            let length = (last.offset - first.offset + last.length) as usize;
            let named = |error: io::Error| {
                let path = path_of(&self.dir, first.segment.into());
                io::Error::new(error.kind(), format!("{}: {error}", path.display()))
            };
            let file = self.file(first.segment).map_err(named)?;
            read_blocks(&file, first.offset.into(), length, |bytes| {
                for place in places {
                    let record = record::read(&bytes[(place.offset - first.offset) as usize..]);
                    match record.map_err(io::Error::other)? {
                        (_, Record::Entry(entry), _) => entries.push(entry),
                        _ => {
                            return Err(io::Error::other(
                                "the Raft log has no entry where one was",
                            ));
                        }
                    }
                }
                Ok(())
            })
            .map_err(named)?;
        }
        Ok(entries)
    }
}
