//! Keeps the imported journal for a day. The modification time of its folder is the time of the import.

#![expect(
    clippy::disallowed_methods,
    reason = "times of files come from the real clock"
)]

use super::JOURNAL_DIR;
use std::{
    fs::{self, File},
    path::Path,
    time::{Duration, SystemTime},
};

const ASIDE_DIR: &str = "sessions.imported";
const KEPT: Duration = Duration::from_secs(24 * 60 * 60);
const POLL: Duration = Duration::from_secs(10 * 60);

/// Needs no flush: if the journal is back after a crash, the group shows it as imported.
pub(super) fn put(data_dir: &Path) {
    let (journal, aside) = (data_dir.join(JOURNAL_DIR), data_dir.join(ASIDE_DIR));
    let stamped = File::open(&journal).and_then(|dir| dir.set_modified(SystemTime::now()));
    match stamped.and_then(|()| fs::rename(&journal, &aside)) {
        Ok(()) => {
            tracing::info!(path = %aside.display(), "the old journal is put aside, and is removed in a day")
        }
        Err(error) => {
            tracing::warn!(path = %journal.display(), %error, "the imported journal cannot be put aside: remove it")
        }
    }
}

/// Runs until the data directory has no journal.
pub(super) async fn remove_when_old(data_dir: &Path) {
    let aside = data_dir.join(ASIDE_DIR);
    while data_dir.join(JOURNAL_DIR).exists() || aside.exists() {
        let aside = aside.clone();
        raftmq_platform::spawn_blocking(move || remove_if_old(&aside, SystemTime::now()));
        tokio::time::sleep(POLL).await;
    }
}

fn remove_if_old(aside: &Path, now: SystemTime) {
    let imported_at = aside.metadata().and_then(|dir| dir.modified());
    if imported_at.is_ok_and(|at| now.duration_since(at).is_ok_and(|age| age >= KEPT)) {
        match fs::remove_dir_all(aside) {
            Ok(()) => tracing::info!(path = %aside.display(), "the old journal is removed"),
            Err(error) => {
                tracing::warn!(path = %aside.display(), %error, "the old journal cannot be removed")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_day_counts_from_the_import() {
        let data_dir = tempfile::tempdir().unwrap();
        let [journal, aside] = [JOURNAL_DIR, ASIDE_DIR].map(|name| data_dir.path().join(name));
        fs::create_dir(&journal).unwrap();
        File::open(&journal)
            .unwrap()
            .set_modified(SystemTime::UNIX_EPOCH)
            .unwrap();
        put(data_dir.path());
        remove_if_old(&aside, SystemTime::now() + KEPT - POLL);
        assert!(aside.exists() && !journal.exists());
        remove_if_old(&aside, SystemTime::now() + KEPT + POLL);
        assert!(!aside.exists());
    }
}
