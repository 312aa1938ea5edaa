//! Replays the data directories of all releases. A change of the rules for old log entries changes a hash.

use std::fmt::Write;
use std::fs;
use std::process::Command;

use super::*;
use crate::storage::failure::Failure;
use crate::storage::log::{self, LogConfig};
use crate::storage::reserve::Reserve;
use crate::storage::segments::Owner;
use crate::storage::snapshot::DurableSnapshot;
use crate::types::TABLE_GROUP;

type TestResult<T = ()> = Result<T, Box<dyn std::error::Error>>;

const RELEASED: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../cluster-tests/tests/released"
);
/// One line for each node of each archive, as 0.6.0 computes it. A new archive adds its lines, and no line changes.
const PINNED: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/src/stopped/released-hashes.txt"
);
/// A snapshot of the queues names its format within this many bytes.
const START_BYTES: usize = 7;

/// The entries of a folder, by name.
fn entries(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let paths = fs::read_dir(folder)?.map(|entry| Ok(entry?.path()));
    let mut paths = paths.collect::<io::Result<Vec<_>>>()?;
    paths.sort();
    Ok(paths)
}

/// Converts the log of 0.1.0, as the first start does.
fn import_log(dir: &Path, identity: &Identity) -> TestResult {
    let config = LogConfig {
        dir,
        owner: Owner {
            node_id: identity.node_id,
            disk_id: identity.disk_id.clone(),
        },
        segment_bytes: crate::storage::segments::SEGMENT_BYTES,
        reserve: Reserve::new(dir, 0),
        failure: Failure::new(),
    };
    let groups = [(TABLE_GROUP, DurableSnapshot::default())];
    log::open(config, &groups, || Ok(()))?.remove(0).close();
    Ok(())
}

fn describe(dir: &Path) -> TestResult<String> {
    let identity = identity::read(dir)?.ok_or("no identity")?;
    if identity.format_version == FORMAT_WITH_SLED {
        import_log(dir, &identity)?;
    }
    let Replayed { table, queues, .. } = replay::run(dir, &identity)?;
    let mut snapshot = Vec::new();
    queues.write_to(&mut snapshot)?;
    // Before `LiveFirst`, 0.6.0 names a format that this program only reads. The other bytes are the same.
    let is_live_first = queues.is_live_first();
    let start = if is_live_first { 0 } else { START_BYTES };
    Ok(format!(
        "protocol={} table={:016x} live_first={is_live_first} queues={:08x}/{}",
        table.protocol_in_use(),
        table.hash(),
        crc32fast::hash(&snapshot[start..]),
        snapshot.len(),
    ))
}

#[tokio::test]
async fn the_logs_of_each_release_give_the_pinned_states() -> TestResult {
    let mut found = String::new();
    for release in entries(Path::new(RELEASED))? {
        if !release.is_dir() {
            continue;
        }
        for archive in entries(&release)? {
            let name = archive.strip_prefix(RELEASED)?.to_string_lossy();
            let Some(name) = name.strip_suffix(".tar.gz") else {
                continue;
            };
            let unpacked = tempfile::tempdir()?;
            let mut tar = Command::new("tar");
            tar.arg("-xzf").arg(&archive).current_dir(&unpacked);
            assert!(tar.status()?.success(), "{name}");
            for dir in entries(unpacked.path())? {
                if dir.is_dir() {
                    let node = dir.strip_prefix(&unpacked)?.display();
                    let state = describe(&dir).map_err(|error| format!("{name}: {error}"))?;
                    writeln!(found, "{name} node={node} {state}")?;
                }
            }
        }
    }
    let pinned = fs::read_to_string(PINNED)?;
    for (found_line, pinned_line) in found.lines().zip(pinned.lines()) {
        assert_eq!(found_line, pinned_line);
    }
    assert_eq!(found, pinned);
    Ok(())
}
