//! Remembers across a restart that the cluster has API tokens.
//!
//! A node that starts knows only its last snapshot, until a leader tells it how much of its log is committed. Without
//! the marker file, its API would be open for that time, which in an outage is long.

use raftmq_api::TokenKnowledge;
use raftmq_engine::Engine;
use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

/// An empty file in the data directory, present while the table has tokens.
const MARKER: &str = "api-has-tokens";
/// How often a new node looks whether it serves.
const LOOK: Duration = Duration::from_millis(50);

/// Whether the cluster had tokens when this node last knew them. A file that cannot be examined counts as present.
pub(super) fn existed(data_dir: &Path) -> bool {
    data_dir.join(MARKER).try_exists().unwrap_or(true)
}

/// Brings the marker up to date, and returns whether the cluster has tokens. Each inspection of the node calls it: the
/// doctor's regular round, and the request that creates the first token.
pub(super) async fn remember(engine: &Engine, data_dir: &Path) -> bool {
    let is_current = engine.lease.is_held();
    let are_in_table = engine
        .store
        .table()
        .read()
        .accounts()
        .tokens()
        .next()
        .is_some();
    let dir = data_dir.to_owned();
    let updating = tokio::task::spawn_blocking(move || {
        let has_marker = existed(&dir);
        let has_tokens = are_in_table || (has_marker && !is_current);
        if has_tokens != has_marker {
            let written = if has_tokens {
                create(&dir, MARKER)
            } else {
                fs::remove_file(dir.join(MARKER))
            };
            // Another inspection may have removed the file first.
            if let Some(error) = written
                .err()
                .filter(|error| error.kind() != io::ErrorKind::NotFound)
            {
                tracing::error!(%error, file = MARKER, "cannot record whether the HTTP API has tokens");
            }
        }
        has_tokens
    });
    updating.await.unwrap_or(are_in_table)
}

/// Creates an empty file durably.
pub(super) fn create(data_dir: &Path, marker: &str) -> io::Result<()> {
    File::create(data_dir.join(marker))?.sync_all()?;
    File::open(data_dir)?.sync_all()
}

/// Tells how far this node knows the tokens.
pub(super) struct TokenWatch {
    data_dir: PathBuf,
    /// Set from a start with an empty data directory until the first lease.
    is_new: Arc<AtomicBool>,
}

impl TokenWatch {
    pub fn start(engine: &Arc<Engine>, data_dir: &Path) -> TokenWatch {
        let is_new = Arc::new(AtomicBool::new(engine.cluster_id().is_empty()));
        let watch = TokenWatch {
            data_dir: data_dir.to_owned(),
            is_new: is_new.clone(),
        };
        let (engine, mut ended) = (engine.clone(), engine.ended.clone());
        let data_dir = data_dir.to_owned();
        let first_lease = async move {
            while !engine.lease.is_held() {
                tokio::time::sleep(LOOK).await;
            }
            remember(&engine, &data_dir).await;
            is_new.store(false, Ordering::Release);
        };
        tokio::spawn(async move {
            tokio::select! {
                () = first_lease => {}
                _ = ended.wait_for(|end| *end) => {}
            }
        });
        watch
    }

    pub fn knowledge(&self, engine: &Engine) -> TokenKnowledge {
        if engine.lease.is_held() {
            return TokenKnowledge::Current;
        }
        match (self.is_new.load(Ordering::Acquire), existed(&self.data_dir)) {
            (true, false) => TokenKnowledge::Absent,
            (_, had_tokens) => TokenKnowledge::Outdated { had_tokens },
        }
    }
}
