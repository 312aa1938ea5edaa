//! The first bytes of a snapshot of the table, which name its format.

use std::io::{self, Read, Write};

use super::{RestoreError, Table};

const MAGIC: &[u8; 8] = b"RAFTMQTB";
/// The format that is written. Format 2 has no session ids and no outbox. Format 1 also has no parts of commands.
pub(super) const FORMAT_VERSION: u32 = 3;

pub(super) fn write(out: &mut impl Write) -> io::Result<()> {
    out.write_all(MAGIC)?;
    out.write_all(&FORMAT_VERSION.to_le_bytes())
}

/// Returns the format, if this program can read it.
pub(super) fn read(input: &mut (impl Read + ?Sized)) -> Result<u32, RestoreError> {
    let mut head = [0; 12];
    input.read_exact(&mut head)?;
    if &head[..8] != MAGIC {
        return Err(RestoreError::NotASnapshot);
    }
    match u32::from_le_bytes([head[8], head[9], head[10], head[11]]) {
        version @ 1..=FORMAT_VERSION => Ok(version),
        version => Err(RestoreError::UnknownFormat(version)),
    }
}

impl Table {
    /// Whether this program reads the format that the first bytes of a snapshot name.
    pub fn knows_format(input: &mut dyn Read) -> io::Result<bool> {
        match read(input) {
            Err(RestoreError::Io(error)) => Err(error),
            read => Ok(read.is_ok()),
        }
    }
}
