//! The progress of a node that copies the streams from the others.

use super::{
    Items, STREAMS,
    measures::{percent, shown_size},
    status::Stream,
    typed,
};
use crate::ctl::{Failure, output::note, request::Server};
use serde::Deserialize;
use std::{fmt, time::Duration};

/// The time between two reports, and the longest wait for one.
const INTERVAL: Duration = Duration::from_secs(2);

/// The copy of one node, which covers all streams.
#[derive(Deserialize, PartialEq, Eq, PartialOrd, Ord)]
pub struct Progress {
    node_id: u64,
    done_bytes: u64,
    total_bytes: u64,
}

impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (done, total) = (shown_size(self.done_bytes), shown_size(self.total_bytes));
        let (node, share) = (self.node_id, percent(self.done_bytes, self.total_bytes));
        write!(
            f,
            "Node {node} is copying the streams: {done} of {total} ({share} %)."
        )
    }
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
                    note(&format!("{copy} 'raftmq ctl stream list' shows the progress. Replace no other disk before the copy has ended."));
                }
                return Ok(changed);
            }
            copy = report => {
                if let Some(copy) = copy {
                    note(&copy.to_string());
                }
            }
        }
    }
}

/// `None` also if the question fails: a node of an earlier version has no streams.
async fn progress(server: &Server, node: u64) -> Option<Progress> {
    let reply = tokio::time::timeout(INTERVAL, server.try_get(STREAMS)).await;
    let answer = serde_json::from_slice(&reply.ok()?.ok()?.body).ok()?;
    let streams = typed::<Items<Stream>>(&answer).ok()?.items;
    let mut copies = streams.into_iter().flat_map(|stream| stream.copying);
    copies.find(|copy| copy.node_id == node)
}
