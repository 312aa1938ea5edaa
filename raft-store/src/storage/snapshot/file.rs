//! The format of a snapshot file: magic and version, length and protobuf of the Raft part (last log
//! id, membership), the state as it writes itself, and a CRC-32 over all of that.

use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::path::Path;

use prost::Message;
use raftmq_proto::v1 as proto;

use crate::storage::loading::Loading;
use crate::types::SnapshotMeta;
use crate::types::replicated::Replicated;
use crate::types::snapshot_file::SnapshotFile;
use crate::types::wire::{ToRaft, ToWire};

const MAGIC: [u8; 8] = *b"RMQSNAP\x01";
const CRC_BYTES: u64 = 4;
/// The states read and write a few bytes at a time, and the checksum is much faster on large pieces.
const BUFFER_BYTES: usize = 256 << 10;
const META_BYTES_MAX: u32 = 16 << 20;

/// Why a snapshot file cannot be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SnapshotReadError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("it is not a snapshot of a version that this program knows")]
    UnknownFormat,
    #[error("the checksum does not match")]
    Checksum,
    #[error("its content is damaged: {0}")]
    Damaged(String),
}

/// Writes the frozen state to a temporary file. [`SnapshotFile::keep`] makes it durable.
pub(crate) fn write<M: Replicated>(
    dir: &Path,
    meta: &SnapshotMeta,
    state: &M::Frozen,
) -> io::Result<SnapshotFile> {
    let mut writer = CrcWriter {
        file: SnapshotFile::incoming(dir)?,
        crc: crc32fast::Hasher::new(),
    };
    let mut out = BufWriter::with_capacity(BUFFER_BYTES, &mut writer);
    let meta = meta.to_wire().encode_to_vec();
    out.write_all(&MAGIC)?;
    out.write_all(
        &u32::try_from(meta.len())
            .map_err(io::Error::other)?
            .to_be_bytes(),
    )?;
    out.write_all(&meta)?;
    M::write(state, &mut out)?;
    out.flush()?;
    drop(out);
    let CrcWriter { mut file, crc } = writer;
    file.append(&crc.finalize().to_be_bytes())?;
    Ok(file)
}

/// Whether this program knows the formats of a file and of the state in it. Reads only their first bytes.
pub(crate) fn is_of_known_format<M: Replicated>(path: &Path) -> io::Result<bool> {
    let mut input = BufReader::new(File::open(path)?);
    let known = match read_meta(&mut input) {
        Ok(_) => M::knows_format(&mut input),
        Err(SnapshotReadError::Io(error)) => Err(error),
        Err(_) => Ok(false),
    };
    match known {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(false),
        known => known,
    }
}

/// Lets `read` decode the start of the state in a file, whose checksum the caller has verified.
pub(crate) fn read_start<T>(
    path: &Path,
    read: fn(&mut dyn Read) -> io::Result<T>,
) -> io::Result<T> {
    let mut input = BufReader::new(File::open(path)?);
    read_meta(&mut input).map_err(io::Error::other)?;
    read(&mut input)
}

/// Reads a snapshot file in full and checks it.
pub(crate) fn read<M: Replicated>(
    path: &Path,
) -> Result<(SnapshotMeta, M::Restored), SnapshotReadError> {
    let mut file = File::open(path)?;
    let body = file
        .metadata()?
        .len()
        .checked_sub(CRC_BYTES)
        .ok_or(SnapshotReadError::UnknownFormat)?;
    let mut reader = CrcReader {
        inner: (&mut file).take(body),
        loading: Loading::begin(format!("loading the snapshot of {}", M::NAME), body),
        crc: crc32fast::Hasher::new(),
    };
    let parts = read_parts::<M>(&mut BufReader::with_capacity(BUFFER_BYTES, &mut reader));
    io::copy(&mut reader, &mut io::sink())?;
    reader.loading.finish();
    let crc = reader.crc.finalize();
    let mut stored = [0; 4];
    file.read_exact(&mut stored)?;
    if matches!(parts, Err(SnapshotReadError::UnknownFormat)) || crc == u32::from_be_bytes(stored) {
        return parts;
    }
    Err(SnapshotReadError::Checksum)
}

fn read_parts<M: Replicated>(
    input: &mut impl Read,
) -> Result<(SnapshotMeta, M::Restored), SnapshotReadError> {
    let meta = read_meta(input)?;
    Ok((meta, M::read(input).map_err(SnapshotReadError::Damaged)?))
}

fn read_meta(input: &mut impl Read) -> Result<SnapshotMeta, SnapshotReadError> {
    let mut magic = [0; 8];
    input
        .read_exact(&mut magic)
        .map_err(|_| SnapshotReadError::UnknownFormat)?;
    if magic != MAGIC {
        return Err(SnapshotReadError::UnknownFormat);
    }
    let mut length = [0; 4];
    input.read_exact(&mut length)?;
    let length = u32::from_be_bytes(length);
    if length > META_BYTES_MAX {
        return Err(SnapshotReadError::Damaged("its head is too long".into()));
    }
    let mut meta = vec![0; length as usize];
    input.read_exact(&mut meta)?;
    let damaged = |error: &dyn std::fmt::Display| SnapshotReadError::Damaged(error.to_string());
    let meta = proto::SnapshotMeta::decode(&meta[..]).map_err(|error| damaged(&error))?;
    meta.to_raft().map_err(|error| damaged(&error))
}

/// Checks a file against the checksum at its end, while the file passes by in chunks.
pub(crate) struct FileCheck {
    body_bytes_left: u64,
    crc: crc32fast::Hasher,
    stored: Vec<u8>,
}

impl FileCheck {
    pub(crate) fn new(length_bytes: u64) -> Self {
        Self {
            body_bytes_left: length_bytes.saturating_sub(CRC_BYTES),
            crc: crc32fast::Hasher::new(),
            stored: Vec::new(),
        }
    }

    /// Takes the next bytes of the file.
    pub(crate) fn update(&mut self, chunk: &[u8]) {
        let body_bytes = self.body_bytes_left.min(chunk.len() as u64);
        let (body, stored) = chunk.split_at(body_bytes as usize);
        self.body_bytes_left -= body_bytes;
        self.crc.update(body);
        self.stored.extend_from_slice(stored);
    }

    pub(crate) fn is_intact(&self) -> bool {
        self.stored == self.crc.clone().finalize().to_be_bytes()
    }

    /// The CRC-32 of all bytes, including the stored checksum.
    pub(crate) fn crc_of_all(&self) -> u32 {
        let mut crc = self.crc.clone();
        crc.update(&self.stored);
        crc.finalize()
    }
}

struct CrcWriter {
    file: SnapshotFile,
    crc: crc32fast::Hasher,
}

impl Write for CrcWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.append(bytes)?;
        self.crc.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct CrcReader<R> {
    inner: R,
    loading: Loading,
    crc: crc32fast::Hasher,
}

impl<R: Read> Read for CrcReader<R> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let read = self.inner.read(bytes)?;
        self.crc.update(&bytes[..read]);
        self.loading.advance(read);
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flipped_bit_is_found_wherever_the_chunks_end() {
        let body = b"the state of a group";
        let whole = [&body[..], &crc32fast::hash(body).to_be_bytes()].concat();
        for chunk_bytes in 1..=whole.len() {
            let is_intact = |file: &[u8]| {
                let mut check = FileCheck::new(file.len() as u64);
                file.chunks(chunk_bytes)
                    .for_each(|chunk| check.update(chunk));
                assert_eq!(check.crc_of_all(), crc32fast::hash(file));
                check.is_intact()
            };
            assert!(is_intact(&whole) && !is_intact(&[]));
            for at in 0..whole.len() {
                let mut damaged = whole.clone();
                damaged[at] ^= 1;
                assert!(!is_intact(&damaged), "byte {at}, chunks of {chunk_bytes}");
            }
        }
    }
}
