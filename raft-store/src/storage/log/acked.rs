//! Records the last acknowledged entry and vote outside the log.
//!
//! After recovery, a log with a damaged tail looks like a shorter log. That is unsafe in Raft, because the node has
//! acknowledged those entries and that vote. So the last durable position is also written to this small file, without
//! an extra flush. After a process crash the file is exact; after a power cut it may lag behind the log, but is never
//! ahead. A log that ends before the recorded position has lost data.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use crate::storage::segments::{sync, write_at};
use crate::types::Vote;

const MAGIC: [u8; 4] = *b"RMQA";
const LENGTH: usize = 4 + 4 + 5 * 8;

/// The last entry and vote that this node acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Acked {
    /// One more than the last index; 0: no entry was ever acknowledged.
    pub(super) next_index: u64,
    /// Term of the last entry.
    pub(super) term: u64,
    pub(super) vote: Option<Vote>,
}

#[derive(Debug)]
pub(super) struct AckedFile {
    file: File,
    path: PathBuf,
}

impl AckedFile {
    /// Opens or creates the file and reads it. A torn record (power cut) counts as "nothing known".
    pub(super) fn open(path: &Path) -> io::Result<(Self, Option<Acked>)> {
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)?;
        let mut record = [0; LENGTH];
        let known = match file.read_exact_at(&mut record, 0) {
            Ok(()) => decode(&record),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => None,
            Err(error) => return Err(error),
        };
        let path = path.to_owned();
        Ok((Self { file, path }, known))
    }

    pub(super) fn write(&self, acked: Acked) -> io::Result<()> {
        write_at(&self.file, &self.path, 0, &encode(acked))
    }

    /// Needed only when the recorded position moves backwards, before the log is truncated.
    pub(super) fn write_durably(&self, acked: Acked) -> io::Result<()> {
        self.write(acked)?;
        sync(&self.file, &self.path)
    }
}

/// The name of a group's file in the data directory.
pub(super) fn file_name(group: u32) -> String {
    match group {
        0 => "acked".to_owned(),
        _ => format!("acked-{group}"),
    }
}

/// Like [`AckedFile::open`], but only reads.
pub(super) fn peek(path: &Path) -> io::Result<Option<Acked>> {
    match std::fs::read(path) {
        Ok(bytes) => Ok(bytes.first_chunk().and_then(decode)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

fn encode(acked: Acked) -> [u8; LENGTH] {
    let vote = acked.vote.unwrap_or(Vote::new(0, 0));
    let flags = u64::from(acked.vote.is_some()) | (u64::from(vote.committed) << 1);
    let fields = [
        acked.next_index,
        acked.term,
        vote.leader_id.term,
        vote.leader_id.node_id,
        flags,
    ];
    let mut record = [0; LENGTH];
    record[..4].copy_from_slice(&MAGIC);
    let (chunks, _) = record[8..].as_chunks_mut();
    for (chunk, field) in chunks.iter_mut().zip(fields) {
        *chunk = field.to_be_bytes();
    }
    let crc = crc32fast::hash(&record[8..]);
    record[4..8].copy_from_slice(&crc.to_be_bytes());
    record
}

fn decode(record: &[u8; LENGTH]) -> Option<Acked> {
    let crc = u32::from_be_bytes(record[4..8].try_into().ok()?);
    if record[..4] != MAGIC || crc32fast::hash(&record[8..]) != crc {
        return None;
    }
    let mut fields = [0; 5];
    let (chunks, _) = record[8..].as_chunks();
    for (field, chunk) in fields.iter_mut().zip(chunks) {
        *field = u64::from_be_bytes(*chunk);
    }
    let [next_index, term, vote_term, vote_node, flags] = fields;
    let mut vote = Vote::new(vote_term, vote_node);
    vote.committed = flags & 2 != 0;
    Some(Acked {
        next_index,
        term,
        vote: (flags & 1 != 0).then_some(vote),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_reads_back_and_a_damaged_one_counts_as_missing() -> io::Result<()> {
        let dir = tempfile::tempdir()?;
        let path = dir.path().join("acked");
        let (file, known) = AckedFile::open(&path)?;
        assert_eq!(known, None);
        let acked = Acked {
            next_index: 9,
            term: 3,
            vote: Some(Vote::new_committed(3, 2)),
        };
        file.write(acked)?;
        assert_eq!(AckedFile::open(&path)?.1, Some(acked));
        std::fs::write(&path, [0x55; LENGTH])?;
        assert_eq!(AckedFile::open(&path)?.1, None);
        Ok(())
    }
}
