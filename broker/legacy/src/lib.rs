//! Imports the journals of version 0.1.0 into the replicated queues.
//!
//! That version kept each queue in the journal of one node. Nodes seldom stop at the same instant, so other journals
//! have messages for the session, too: the queue that its client left on a stopped node, and the messages that were
//! published while its node was down. Each node carries its whole journal into the group. Then it opens its sessions.
//!
//! | module | concern |
//! | --- | --- |
//! | `journal`, `frame`, `fields` | reading journal format 6 with frame format 5 |
//! | `plan` | a journal as numbered records |
//! | `progress` | how far each node is, as the group stores it |
//! | `import` | the steps of one node |
//! | `opening` | opens the sessions that await their import |
//! | `capacity` | the memory and disk space that the import needs |
//! | `aside` | the imported journal's last day |

#![cfg_attr(
    test,
    allow(clippy::disallowed_methods, reason = "tests run on the real machine")
)]

mod aside;
mod capacity;
mod fields;
mod frame;
mod import;
mod journal;
mod opening;
mod plan;
mod progress;
#[cfg(test)]
mod tests;

use capacity::Capacity;
use plan::Plan;
use raftmq_engine::Engine;
use raftmq_plugin_api::Note;
use raftmq_store::{
    Identity,
    segments::{Owner, SegmentError},
};
use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

/// The journal's folder in the data directory.
pub const JOURNAL_DIR: &str = "sessions";

/// Polling interval of all waits.
const POLL: Duration = Duration::from_millis(25);

/// The reason why a journal cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum JournalError {
    /// An I/O operation failed.
    #[error("the journal of sessions in {}: {error}", path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The error of the operating system.
        error: io::Error,
    },
    /// The journal is corrupt.
    #[error("the journal of sessions is damaged: {} {what}. Restore the directory from a backup, or move it away: the queued messages of this node's sessions are lost then", path.display())]
    Damaged {
        /// The segment or directory.
        path: PathBuf,
        /// A description of the damage.
        what: String,
    },
}

impl From<SegmentError> for JournalError {
    fn from(error: SegmentError) -> Self {
        match error {
            SegmentError::Io { path, error } => Self::Io { path, error },
            SegmentError::Damaged { path, what } => Self::Damaged { path, what },
        }
    }
}

fn read(data_dir: &Path, identity: &Identity) -> Result<Option<Plan>, JournalError> {
    let path = data_dir.join(JOURNAL_DIR);
    let owner = Owner {
        node_id: identity.node_id,
        disk_id: identity.disk_id.clone(),
    };
    match path.try_exists() {
        Ok(true) => Ok(Some(Plan::new(journal::read(&path, &owner)?))),
        Ok(false) => Ok(None),
        Err(error) => Err(JournalError::Io { path, error }),
    }
}

/// Checks the journal, if there is one, and says what the import needs in a cluster of `nodes`. Changes no file.
///
/// # Errors
/// [`JournalError`].
pub fn check(
    data_dir: &Path,
    identity: &Identity,
    nodes: usize,
) -> Result<Vec<Note>, JournalError> {
    // A running node can remove a segment during the first attempt.
    let Some(plan) = read(data_dir, identity).or_else(|_| read(data_dir, identity))? else {
        return Ok(Vec::new());
    };
    let mut notes = vec![Note::info(format!(
        "the data directory has a journal of version 0.1.0 with {} pending deliveries ({} MiB), which this version \
         imports. Going back needs a copy of the directory from before the first start",
        plan.deliveries(),
        capacity::mib(plan.bytes()),
    ))];
    if let Some(lack) = Capacity::of(data_dir).lack(plan.bytes() * nodes as u64) {
        notes.push(Note::warning(format!(
            "if each node has a journal of this size, the import waits: {lack}"
        )));
    }
    Ok(notes)
}

/// Reads the journal, if there is one. The data directory must be locked, or an old process could still append to it.
///
/// # Errors
/// [`JournalError`].
pub async fn load(data_dir: &Path, identity: Identity) -> Result<Option<Plan>, JournalError> {
    let path = data_dir.to_owned();
    let reading = raftmq_platform::spawn_blocking(move || read(&path, &identity));
    reading.await.map_err(|error| JournalError::Io {
        path: data_dir.to_owned(),
        error: error.into(),
    })?
}

/// Does this node's part of the import. A node without a journal has one, too: it may replace a node that had one.
pub async fn run(engine: Arc<Engine>, data_dir: PathBuf, mut plan: Option<Plan>) {
    let mut stopping = engine.stopping.clone();
    let importing = async {
        // Each attempt continues where the group shows the last one to have ended.
        while !engine.lease.is_held()
            || import::attempt(&engine, &data_dir, &mut plan)
                .await
                .is_err()
        {
            tokio::time::sleep(POLL).await;
        }
    };
    tokio::select! {
        _ = futures::future::join(importing, aside::remove_when_old(&data_dir)) => {}
        _ = stopping.wait_for(|is_stopping| *is_stopping) => {}
    }
}
