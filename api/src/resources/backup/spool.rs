//! Holds an uploaded backup: in memory if it is small, else in a file without a name, which ends with the process.

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;

use crate::replicated::BackupFile;

/// A backup up to this size stays in memory. The pieces of `raftmq ctl import` usually do.
pub(super) const IN_MEMORY_BYTES: usize = 1 << 20;

pub(super) enum Spool<'f> {
    Memory(Vec<u8>, &'f Path),
    Disk(File),
}

impl Spool<'_> {
    pub(super) fn new(folder: &Path) -> Spool<'_> {
        Spool::Memory(Vec::new(), folder)
    }

    pub(super) async fn flush_to_disk(&self) -> io::Result<()> {
        let Spool::Disk(file) = self else {
            return Ok(());
        };
        let file = file.try_clone()?;
        tokio::task::spawn_blocking(move || file.sync_data()).await?
    }

    pub(super) fn into_file(self) -> BackupFile {
        match self {
            Spool::Memory(bytes, _) => Box::new(io::Cursor::new(bytes)),
            Spool::Disk(file) => Box::new(file),
        }
    }
}

impl Write for Spool<'_> {
    fn write(&mut self, part: &[u8]) -> io::Result<usize> {
        match self {
            Spool::Disk(file) => file.write(part),
            Spool::Memory(bytes, _) if bytes.len() + part.len() <= IN_MEMORY_BYTES => {
                bytes.write(part)
            }
            Spool::Memory(bytes, folder) => {
                let mut file = tempfile::tempfile_in(folder)?;
                file.write_all(bytes)?;
                *self = Spool::Disk(file);
                self.write(part)
            }
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
