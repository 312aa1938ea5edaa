//! The file `timeline` in the data directory: a line with the format, and one frame as in the file `history`.

use super::file::{frame, framed};
use crate::node::local::LocalNode;
use std::{
    fs::{self, File},
    io::{self, Write},
    ops::Range,
    path::Path,
    time::Duration,
};
use tokio::{sync::watch, task::spawn_blocking};

const NAME: &str = "timeline";
const FIRST_LINE: &[u8] = b"raftmq timeline 1\n";
/// The least time between two writes, which share the disk with the Raft log.
const WRITE_PAUSE: Duration = Duration::from_secs(1);

/// Restores the timeline, and then writes it after each change until the node has ended. No failure stops the service.
pub(super) async fn keep(
    node: &LocalNode,
    down_ms: Option<Range<u64>>,
    mut ended: watch::Receiver<bool>,
) {
    let path = node.data_dir.join(NAME);
    if let Err(error) = restore(node, down_ms).await
        && error.kind() != io::ErrorKind::NotFound
    {
        let is_set_aside = fs::rename(&path, path.with_extension("damaged")).is_ok();
        tracing::warn!(file = %path.display(), %error, is_set_aside, "this node's history of findings cannot be read; it begins anew");
    }
    let mut has_failed = false;
    loop {
        tokio::select! {
            biased;
            () = node.timeline.changed() => {}
            _ = ended.wait_for(|end| *end) => return,
        }
        let target = path.clone();
        let bytes = node.timeline.encode();
        let written = spawn_blocking(move || write(&target, &bytes)).await;
        let written = written.unwrap_or_else(|error| Err(error.into()));
        if let (Err(error), false) = (&written, has_failed) {
            tracing::warn!(file = %path.display(), %error, "cannot write the history of findings; a restart will shorten it");
        }
        has_failed = written.is_err();
        let _ = tokio::time::timeout(WRITE_PAUSE, ended.wait_for(|end| *end)).await;
    }
}

async fn restore(node: &LocalNode, down_ms: Option<Range<u64>>) -> io::Result<()> {
    let path = node.data_dir.join(NAME);
    let bytes = spawn_blocking(move || fs::read(path)).await??;
    let found = bytes.strip_prefix(FIRST_LINE).and_then(frame);
    let (payload, _) =
        found.ok_or_else(|| io::Error::other("it is damaged, or has another format"))?;
    let restored = node.timeline.restore(payload, node.engine.node_id, down_ms);
    restored.map_err(io::Error::other)
}

fn write(path: &Path, payload: &[u8]) -> io::Result<()> {
    let beside = path.with_extension("new");
    let mut file = File::create(&beside)?;
    file.write_all(&[FIRST_LINE, &framed(payload)?].concat())?;
    file.sync_all()?;
    fs::rename(beside, path)
}
