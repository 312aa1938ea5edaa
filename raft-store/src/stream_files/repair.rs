//! The access to whole files that copying between nodes needs. The methods that return a result block.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use super::blocks::{is_damage, verify};
use super::folder::{Sizes, if_found};
use super::{DamagedSegment, SegmentKey, Shared, StreamFiles};
use crate::queues::{Queues, SegmentList};

/// This node's copy of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Held {
    /// The stream has dropped the segment, or has ended.
    Dropped,
    /// The file needs repair.
    Damaged,
    /// The file has this many bytes of whole entries, which need not be flushed. 0: this node has not got that far.
    Bytes(u64),
}

impl StreamFiles {
    /// The folder of the segment files. It need not exist. A start leaves subfolders alone.
    pub(crate) fn folder(&self) -> &Path {
        &self.shared.folder.path
    }

    pub(crate) fn path(&self, key: SegmentKey) -> PathBuf {
        self.shared.folder.file(key)
    }

    pub(crate) fn held(&self, key: SegmentKey) -> Held {
        let memory = self.shared.memory.lock();
        match (memory.has_dropped(key), memory.damages.contains(key)) {
            (true, _) => Held::Dropped,
            (_, true) => Held::Damaged,
            _ => Held::Bytes(memory.written_bytes_of(key)),
        }
    }

    /// The bytes of a segment that have left the backlog, also if its file is damaged.
    pub(crate) fn written_bytes(&self, key: SegmentKey) -> u64 {
        self.shared.memory.lock().written_bytes_of(key)
    }

    /// Whether the file has the first `bytes` of the segment. Reads it only if this node has not applied that many.
    pub(crate) fn has(&self, key: SegmentKey, bytes: u64) -> io::Result<bool> {
        let held = self.held(key);
        let is_long_enough = self.shared.folder.size(key)? >= bytes;
        Ok(match held {
            Held::Dropped => true,
            Held::Bytes(written) if is_long_enough => {
                written >= bytes || verify(&self.path(key), key, bytes).is_ok()
            }
            _ => false,
        })
    }

    /// Makes these files durable.
    pub(crate) fn flush_segments(&self, keys: &[SegmentKey]) -> io::Result<()> {
        for &key in keys {
            if let Some(file) = if_found(File::open(self.path(key)))? {
                raftmq_platform::disk::sync_data(&file)?;
            }
        }
        self.shared.folder.flush()
    }

    /// Removes the files of the segments that a later state has dropped.
    pub(crate) fn remove_dropped_by(&self, later: &Queues) -> io::Result<()> {
        let _changing = self.shared.changing_files.lock();
        let first_of = |list: SegmentList<'_>| {
            list.segments
                .front()
                .map_or(list.next, |oldest| oldest.first)
        };
        let firsts =
            BTreeMap::from_iter(later.segment_lists().map(|list| (list.id, first_of(list))));
        self.shared
            .folder
            .remove_strays(|key| match firsts.get(&key.stream) {
                Some(first) => key.first >= *first,
                None => later.known_ids().may_come(key.stream),
            })
            .map(drop)
    }

    /// Up to `bytes_max` bytes of a file, unverified.
    pub(crate) fn read_raw(
        &self,
        key: SegmentKey,
        offset: u64,
        bytes_max: u64,
    ) -> io::Result<Vec<u8>> {
        let (mut file, mut bytes) = (File::open(self.path(key))?, Vec::new());
        file.seek(SeekFrom::Start(offset))?;
        file.take(bytes_max).read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    /// Verifies the written part of a segment, and notes it as damaged if it is. Returns the bytes that were due.
    pub(crate) fn scrub(&self, key: SegmentKey) -> io::Result<u64> {
        let Held::Bytes(bytes @ 1..) = self.held(key) else {
            return Ok(0);
        };
        match verify(&self.path(key), key, bytes) {
            Err(error) if is_damage(&error) => self.report_damage(key, &error.to_string()),
            other => other?,
        }
        Ok(bytes)
    }

    /// Notes that the written part of a segment needs repair.
    pub(crate) fn report_damage(&self, key: SegmentKey, reason: &str) {
        let mut memory = self.shared.memory.lock();
        let bytes = memory.written_bytes_of(key);
        memory.note_damage(key, bytes, reason);
    }

    /// Notes that no member has the segment intact. Readers then pass its damaged messages as a gap.
    pub(crate) fn report_loss(&self, key: SegmentKey) {
        self.shared.memory.lock().damages.note_lost(key);
    }

    /// Durably moves a verified file into the place of a segment, which may belong to a snapshot that is not
    /// installed yet. The file holds the segment's first bytes; any later ones of the old file stay.
    pub(crate) fn put(&self, key: SegmentKey, fetched: &Path) -> io::Result<()> {
        let Shared { folder, memory, .. } = &*self.shared;
        let mut file = File::options().append(true).open(fetched)?;
        let bytes = file.metadata()?.len();
        // The long flush comes before the lock, which holds up the writer.
        raftmq_platform::disk::sync_data(&file)?;
        let _changing = self.shared.changing_files.lock();
        if memory.lock().has_dropped(key) {
            return fs::remove_file(fetched);
        }
        if let Some(mut old) = if_found(File::open(folder.file(key)))? {
            old.seek(SeekFrom::Start(bytes))?;
            if io::copy(&mut old, &mut file)? > 0 {
                raftmq_platform::disk::sync_data(&file)?;
            }
        }
        folder.create()?;
        fs::rename(fetched, folder.file(key))?;
        folder.flush()?;
        let is_whole = memory.lock().damages.repaired(key, bytes);
        if is_whole { folder.unmark(key) } else { Ok(()) }
    }

    /// The segments that need repair. One that was missing when a snapshot was loaded counts only after
    /// [`StreamFiles::settle`], because the log may still drop it.
    pub(crate) fn damaged(&self) -> Vec<DamagedSegment> {
        self.shared.memory.lock().damages.reported()
    }

    /// The ends of the gaps whose messages this node has in its log, and a majority without it is not known to have.
    pub(crate) fn unsecured_gaps(&self) -> Sizes {
        self.shared.memory.lock().damages.unsecured()
    }

    /// Notes that a majority without this node has the first `bytes` of a segment.
    pub(crate) fn secure(&self, key: SegmentKey, bytes: u64) {
        self.shared.memory.lock().damages.secure(key, bytes);
    }

    /// The number of segments that this process has found damaged.
    pub(crate) fn damaged_total(&self) -> u64 {
        self.shared.memory.lock().damages.found()
    }

    /// Notes that the node has applied all that was committed.
    pub(crate) fn settle(&self) {
        self.shared.memory.lock().damages.settle();
    }
}
