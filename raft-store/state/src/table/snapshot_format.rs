//! The frame of a snapshot of the table: the first bytes, which name its format, and the sections.

use std::io::{self, Read, Write};

use super::{RestoreError, Table};

const MAGIC: &[u8; 8] = b"RAFTMQTB";
/// The newest format. This program reads all earlier ones.
///
/// | format | adds |
/// | --- | --- |
/// | 2 | parts of commands |
/// | 3 | session ids and the outbox |
/// | 4 | accounts |
/// | 5 | streams |
/// | 6 | connectors |
/// | 7 | fingerprints, suspensions, presence, and the state of drains |
/// | 8 | the undrains of operators |
/// | 9 | the loads of plugins, reserved client identifiers, the prefixes of roles, outages, abandoned sessions, the nodes' settings, and asked expiry intervals |
pub(super) const FORMAT_VERSION: u32 = 9;
/// The format that is written until protocol version 19 is in use.
pub(super) const WITHOUT_PLUGIN_LOADS: u32 = 8;
const END_OF_SECTION: u32 = u32::MAX;
/// Limit on the length of a record.
const RECORD_BYTES_MAX: u32 = 512 << 20;

pub(super) fn write(out: &mut impl Write, format: u32) -> io::Result<()> {
    out.write_all(MAGIC)?;
    out.write_all(&format.to_le_bytes())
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

pub(super) fn section<M: prost::Message>(
    out: &mut impl Write,
    kind: u8,
    records: impl Iterator<Item = M>,
) -> io::Result<()> {
    out.write_all(&[kind])?;
    let mut crc = crc32fast::Hasher::new();
    crc.update(&[kind]);
    let mut bytes = Vec::new();
    for record in records {
        bytes.clear();
        record.encode(&mut bytes).map_err(io::Error::other)?;
        crc.update(&bytes);
        out.write_all(&(bytes.len() as u32).to_le_bytes())?;
        out.write_all(&bytes)?;
    }
    out.write_all(&END_OF_SECTION.to_le_bytes())?;
    out.write_all(&crc.finalize().to_le_bytes())
}

pub(super) fn read_section(
    kind: u8,
    input: &mut impl Read,
    mut restore: impl FnMut(&[u8]) -> Result<(), RestoreError>,
) -> Result<(), RestoreError> {
    let mut crc = crc32fast::Hasher::new();
    crc.update(&[kind]);
    let mut record = Vec::new();
    loop {
        match read_u32(input)? {
            END_OF_SECTION => break,
            length if length > RECORD_BYTES_MAX => {
                return Err(RestoreError::Record(format!("a record of {length} bytes")));
            }
            length => {
                record.clear();
                // Allocate only for the bytes actually read: the length may be corrupt.
                let read = input
                    .by_ref()
                    .take(u64::from(length))
                    .read_to_end(&mut record)?;
                if read < length as usize {
                    return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
                }
                crc.update(&record);
                restore(&record)?;
            }
        }
    }
    if read_u32(input)? != crc.finalize() {
        return Err(RestoreError::Checksum(kind));
    }
    Ok(())
}

fn read_u32(input: &mut impl Read) -> io::Result<u32> {
    let mut bytes = [0; 4];
    input.read_exact(&mut bytes)?;
    Ok(u32::from_le_bytes(bytes))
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
