//! The consumer groups of a stream as the HTTP API shows them.

use raftmq_api_types::{StreamGroup, StreamRefusedJob, StreamRefusedJobs};
use raftmq_store::streams::{ReaderKey, Stream};

/// The groups of clients, without those of connectors.
pub(super) fn settings(stream: &Stream) -> Vec<StreamGroup> {
    let of_clients = stream.groups().filter(|(key, _)| !key.is_of_connector());
    let all = of_clients.filter_map(|(key, group)| {
        let ReaderKey::Group { name, filter } = key else {
            return None;
        };
        Some(StreamGroup {
            group: name.to_owned(),
            filter: filter.to_owned(),
            order: group.rules().order.to_string(),
            deadline_seconds: group.rules().deadline_seconds,
            max_deliveries: group.deliveries_max(),
        })
    });
    all.collect()
}

pub(super) fn refused_jobs(stream: &Stream, key: ReaderKey<'_>) -> Option<StreamRefusedJobs> {
    let group = stream.reader(key)?;
    let items = group.refused_jobs().map(|job| StreamRefusedJob {
        sequence: job.sequence,
        reason_code: job.reason_code,
        readable: job.sequence >= stream.first(),
    });
    Some(StreamRefusedJobs {
        count: group.refused_count(),
        items: items.collect(),
    })
}
