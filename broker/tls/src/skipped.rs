//! The parts of PEM files that this process has not used, for `raftmq check`, the log and the doctor.
//!
//! One file can serve several settings, such as certificate and key. So the process has one list, and a section counts
//! as skipped only if no reader of its file wants it.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use crate::files::FileStamp;
use crate::followed::locked;
use crate::forms::Wanted;
use crate::pem;

static READINGS: Mutex<BTreeMap<PathBuf, Readings>> = Mutex::new(BTreeMap::new());

/// The latest reading of one file for each purpose.
type Readings = BTreeMap<Wanted, Reading>;

struct Reading {
    stamp: FileStamp,
    left_out: Vec<LeftOut>,
    is_logged: bool,
}

/// A section that one reader has not used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LeftOut {
    pub line: usize,
    pub why: String,
    /// The other reader that would use it.
    pub is_for: Option<Wanted>,
}

/// A part of a PEM file that has no effect.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SkippedPart {
    /// The file.
    pub file: PathBuf,
    /// The first line of the part, from 1.
    pub line: usize,
    /// The reason. Never quotes the file's content.
    pub why: String,
    /// Whether it may be a revocation list, so that revoked certificates are accepted.
    pub may_revoke: bool,
}

impl fmt::Display for SkippedPart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { line, why, .. } = self;
        write!(
            f,
            "{}: the part from line {line} on is skipped: {why}",
            self.file.display()
        )
    }
}

/// Replaces the last reading of a file for this purpose.
pub(crate) fn record(file: &Path, wanted: Wanted, left_out: Vec<LeftOut>) {
    let stamp = FileStamp::of(&[file.to_owned()]);
    let mut all = locked(&READINGS);
    let readings = all.entry(file.to_owned()).or_default();
    let is_logged =
        (readings.get(&wanted)).is_some_and(|known| known.is_logged && known.left_out == left_out);
    let reading = Reading {
        stamp,
        left_out,
        is_logged,
    };
    readings.insert(wanted, reading);
}

/// Whether the last reading of a file for this purpose has found no damage.
pub(crate) fn was_whole(file: &Path, wanted: Wanted) -> bool {
    let all = locked(&READINGS);
    let reading = all.get(file).and_then(|readings| readings.get(&wanted));
    reading.is_some_and(|reading| reading.left_out.iter().all(|part| part.is_for.is_some()))
}

/// Reports all sections but the first, for a file of which a library reads only that one.
pub fn note_only_first_section(file: &Path, bytes: &[u8]) {
    let further = pem::sections(bytes).into_iter().skip(1);
    let further = further.map(|section| LeftOut {
        line: section.line,
        why: "only the first section of this file is read".to_owned(),
        is_for: None,
    });
    record(file, Wanted::Key, further.collect());
    log_new();
}

fn parts_of(file: &Path, readings: &Readings, wanted: Wanted) -> Vec<SkippedPart> {
    let is_unused = |part: &&LeftOut| {
        part.is_for
            .is_none_or(|other| !readings.contains_key(&other))
    };
    let unused = readings[&wanted].left_out.iter().filter(is_unused);
    let parts = unused.map(|part| SkippedPart {
        file: file.to_owned(),
        line: part.line,
        why: part.why.clone(),
        may_revoke: part.is_for.unwrap_or(wanted) == Wanted::RevocationList,
    });
    parts.collect()
}

/// The skipped parts of all files that have not changed since they were read.
pub fn skipped_parts() -> Vec<SkippedPart> {
    let mut parts = Vec::new();
    for (file, readings) in locked(&READINGS).iter() {
        for (wanted, reading) in readings {
            let is_current = || reading.stamp == FileStamp::of(std::slice::from_ref(file));
            if !reading.left_out.is_empty() && is_current() {
                parts.extend(parts_of(file, readings, *wanted));
            }
        }
    }
    parts.sort();
    parts.dedup_by(|later, first| later.file == first.file && later.line == first.line);
    parts
}

/// Logs the skipped parts that are not in the log yet. Call it when all files of one user of TLS are read.
pub(crate) fn log_new() {
    for (file, readings) in locked(&READINGS).iter_mut() {
        let new = readings.iter().filter(|(_, reading)| !reading.is_logged);
        for part in new.flat_map(|(wanted, _)| parts_of(file, readings, *wanted)) {
            tracing::warn!("{part}");
        }
        for reading in readings.values_mut() {
            reading.is_logged = true;
        }
    }
}
