//! Verifies all segments slowly. Damage must be found while the other nodes still have their copies.

use std::ops::Deref;
use std::time::Duration;

use super::blocking;
use crate::node::local::LocalNode;
use crate::queues::Queues;
use crate::stream_files::{SegmentKey, StreamFiles};

/// The average rate of the reads: 50 GiB take less than two hours.
const BYTES_PER_SECOND: f64 = (8 << 20) as f64;
/// The shortest pause after a segment.
const PAUSE_MIN: Duration = Duration::from_millis(10);
const BETWEEN_SCANS: Duration = Duration::from_secs(3600);
/// The interval at which the scan asks whether the node has caught up.
const LOOK: Duration = Duration::from_secs(1);

/// `read_queues` locks the queues as this node has applied them.
pub(crate) async fn run<Guard: Deref<Target = Queues>>(
    local: &LocalNode,
    files: &StreamFiles,
    read_queues: impl Fn() -> Guard,
) {
    let mut previous = None;
    loop {
        while !local.is_up() {
            tokio::time::sleep(LOOK).await;
        }
        previous = next_segment(&read_queues(), previous);
        let Some(key) = previous else {
            tokio::time::sleep(BETWEEN_SCANS).await;
            continue;
        };
        let files = files.clone();
        let bytes = blocking(move || files.scrub(key)).await;
        let bytes = bytes.unwrap_or_else(|error| {
            tracing::warn!(file = key.file_name(), %error, "a segment of a stream was not verified");
            0
        });
        let pause = Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND);
        tokio::time::sleep(pause.max(PAUSE_MIN)).await;
    }
}

fn next_segment(queues: &Queues, previous: Option<SegmentKey>) -> Option<SegmentKey> {
    queues.segment_lists().find_map(|list| {
        let (stream, segments) = (list.id, list.segments);
        let key = |first| Some(SegmentKey { stream, first });
        let done = segments.partition_point(|it| key(it.first) <= previous);
        key(segments.get(done)?.first)
    })
}
