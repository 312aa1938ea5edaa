//! The progress of a node that copies the streams from the others.

use super::{
    STREAMS,
    measures::{percent, shown_size},
};
use crate::ctl::{
    Failure,
    output::note,
    request::{Server, typed},
};
use raftmq_api_types::{StreamCopy, StreamList};
use std::time::Duration;

/// The time between two reports, and the longest wait for one.
const INTERVAL: Duration = Duration::from_secs(2);

/// The copy of one node covers all streams.
pub fn sentence(copy: &StreamCopy) -> String {
    let (done, total) = (shown_size(copy.done_bytes), shown_size(copy.total_bytes));
    let (node, share) = (copy.node_id, percent(copy.done_bytes, copy.total_bytes));
    format!("Node {node} is copying the streams: {done} of {total} ({share} %).")
}

/// Waits for `change`, and meanwhile reports on standard error how much of the streams `node` has copied.
pub async fn with_copy_progress<T>(
    server: &Server,
    node: u64,
    change: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let mut change = Box::pin(change);
    loop {
        let report = async {
            tokio::time::sleep(INTERVAL).await;
            progress(server, node).await
        };
        tokio::select! {
            changed = &mut change => {
                let changed = changed?;
                if let Some(copy) = progress(server, node).await {
                    let copy = sentence(&copy);
                    note(&format!("{copy} 'raftmq ctl stream list' shows the progress. Replace no other disk before the copy has ended."));
                }
                return Ok(changed);
            }
            copy = report => {
                if let Some(copy) = copy {
                    note(&sentence(&copy));
                }
            }
        }
    }
}

/// `None` also if the question fails, which must not end the change.
async fn progress(server: &Server, node: u64) -> Option<StreamCopy> {
    let reply = tokio::time::timeout(INTERVAL, server.try_get(STREAMS)).await;
    let answer = serde_json::from_slice(&reply.ok()?.ok()?.body).ok()?;
    let streams = typed::<StreamList>(&answer).ok()?.items;
    let mut copies = streams.into_iter().flat_map(|stream| stream.copying);
    copies.find(|copy| copy.node_id == node)
}
