//! The samples in the data directory.
//!
//! The first line names the format. Frames follow: length, CRC-32 (both little-endian), and samples as protobuf. The
//! first frame has all samples that existed when the file was written, and each further frame has one sample. A full
//! file is rewritten, so it stays below about 2 MiB.
//!
//! Appends are not synced. So a killed process loses nothing, but a power cut loses the latest samples.

use raftmq_api::node::{decode_samples, encode_next_sample, encode_samples};
use raftmq_telemetry::counters::Sample;
use std::{
    fs::{self, File},
    io::{self, Write},
    path::{Path, PathBuf},
};

const NAME: &str = "history";
/// The name to which a damaged file is renamed.
const DAMAGED: &str = "history.damaged";
/// Includes the format version.
const FIRST_LINE: &[u8] = b"raftmq history 1\n";
/// The number of samples appended before the file is rewritten: half a day's worth.
const APPENDED_MAX: usize = 4_320;
/// Larger than any valid file. A file above this size is not read into memory.
const BYTES_MAX: u64 = 64 << 20;

/// The file in a data directory.
pub(super) fn path(data_dir: &Path) -> PathBuf {
    data_dir.join(NAME)
}

/// Reads the stored samples. An unusable file is renamed, with a warning in the log.
pub(super) fn read(data_dir: &Path) -> Vec<Sample> {
    let path = path(data_dir);
    let found = match fs::metadata(&path) {
        Ok(file) if file.len() > BYTES_MAX => Err("it is too large".to_owned()),
        Ok(_) => fs::read(&path).map_err(|error| error.to_string()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Vec::new(),
        Err(error) => Err(error.to_string()),
    };
    match found.and_then(|bytes| samples(&bytes).map_err(str::to_owned)) {
        Ok(samples) => samples,
        Err(reason) => {
            let aside = data_dir.join(DAMAGED);
            let moved = fs::rename(&path, &aside);
            tracing::warn!(
                file = %path.display(),
                reason,
                moved_to = %moved.map_or_else(|error| error.to_string(), |()| aside.display().to_string()),
                "the history of the counters cannot be read; it begins anew"
            );
            Vec::new()
        }
    }
}

/// Decodes frames up to the first incomplete one, because a power cut may truncate the file.
fn samples(bytes: &[u8]) -> Result<Vec<Sample>, &'static str> {
    let mut rest = bytes
        .strip_prefix(FIRST_LINE)
        .ok_or("it has another format, or its beginning is damaged")?;
    let mut message = Vec::new();
    while let Some((payload, behind)) = frame(rest) {
        message.extend_from_slice(payload);
        rest = behind;
    }
    if message.is_empty() {
        return Err("its first samples are damaged");
    }
    decode_samples(&message).ok_or("its samples have another form")
}

/// The payload of the first frame, and the remaining bytes.
pub(super) fn frame(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_first_chunk()?;
    let (checksum, rest) = rest.split_first_chunk()?;
    let length = usize::try_from(u32::from_le_bytes(*length)).ok()?;
    let (payload, rest) = rest.split_at_checked(length)?;
    let is_whole = length > 0 && crc32fast::hash(payload) == u32::from_le_bytes(*checksum);
    is_whole.then_some((payload, rest))
}

pub(super) fn framed(payload: &[u8]) -> io::Result<Vec<u8>> {
    let length = u32::try_from(payload.len()).map_err(io::Error::other)?;
    let mut frame = Vec::with_capacity(payload.len() + 8);
    frame.extend_from_slice(&length.to_le_bytes());
    frame.extend_from_slice(&crc32fast::hash(payload).to_le_bytes());
    frame.extend_from_slice(payload);
    Ok(frame)
}

/// A history file that is open for appending.
pub(super) struct HistoryFile {
    file: File,
    appended: usize,
}

impl HistoryFile {
    /// Atomically replaces the file with one that holds these samples.
    pub fn write(data_dir: &Path, samples: Vec<Sample>) -> io::Result<HistoryFile> {
        let beside = data_dir.join("history.new");
        let mut file = File::create(&beside)?;
        file.write_all(FIRST_LINE)?;
        file.write_all(&framed(&encode_samples(samples))?)?;
        file.sync_all()?;
        fs::rename(&beside, path(data_dir))?;
        Ok(HistoryFile { file, appended: 0 })
    }

    /// Whether the file should be rewritten.
    pub fn is_full(&self) -> bool {
        self.appended >= APPENDED_MAX
    }

    pub fn append(&mut self, sample: Sample) -> io::Result<()> {
        self.appended += 1;
        self.file.write_all(&framed(&encode_next_sample(sample))?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftmq_telemetry::counters::{Metric, Stat};

    fn sample(n: u64) -> Sample {
        let mut sample = Sample {
            at_ms: n * 10_000,
            ..Default::default()
        };
        sample.stats.set(Stat::Connections, n);
        sample.metrics[Metric::MessagesPublish] = n;
        sample
    }

    fn written(data_dir: &Path) -> Vec<Sample> {
        let mut file = HistoryFile::write(data_dir, vec![sample(1), sample(2)]).unwrap();
        file.append(sample(3)).unwrap();
        file.append(sample(4)).unwrap();
        vec![sample(1), sample(2), sample(3), sample(4)]
    }

    #[test]
    fn samples_are_read_back() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(read(dir.path()), [], "a new directory has none");
        let all = written(dir.path());
        assert_eq!(read(dir.path()), all);
    }

    #[test]
    fn a_truncated_last_frame_loses_no_earlier_samples() {
        let dir = tempfile::tempdir().unwrap();
        let all = written(dir.path());
        let bytes = fs::read(path(dir.path())).unwrap();
        let last = framed(&encode_next_sample(sample(4))).unwrap().len();
        for missing in 1..last {
            let cut = &bytes[..bytes.len() - missing];
            assert_eq!(samples(cut).unwrap(), all[..3], "{missing} bytes");
        }
        let zeros = [&bytes[..], &[0; 100]].concat();
        assert_eq!(samples(&zeros).unwrap(), all);
    }

    #[test]
    fn a_damaged_file_is_set_aside() {
        for at in [0, FIRST_LINE.len() - 2, FIRST_LINE.len() + 12] {
            let dir = tempfile::tempdir().unwrap();
            written(dir.path());
            let mut bytes = fs::read(path(dir.path())).unwrap();
            bytes[at] ^= 0xff;
            fs::write(path(dir.path()), &bytes).unwrap();
            assert_eq!(read(dir.path()), [], "byte {at}");
            assert_eq!(fs::read(dir.path().join(DAMAGED)).unwrap(), bytes);
            let all = written(dir.path());
            assert_eq!(read(dir.path()), all);
        }
    }

    #[test]
    fn a_file_is_bounded() {
        let dir = tempfile::tempdir().unwrap();
        let mut file = HistoryFile::write(dir.path(), Vec::new()).unwrap();
        let mut busy = sample(1);
        busy.stats.count = [u64::MAX >> 20; Stat::COUNT];
        busy.stats.max = busy.stats.count;
        busy.metrics = [u64::MAX >> 20; Metric::COUNT].into();
        while !file.is_full() {
            file.append(busy.clone()).unwrap();
        }
        let size = fs::metadata(path(dir.path())).unwrap().len();
        assert!(size < 6 << 20, "{size}");
    }
}
