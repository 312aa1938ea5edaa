//! The streams for Prometheus, from this node's copy. A cluster without streams has none of these series.

use super::readers::Ages;
use crate::api::Api;
use crate::replicated::streams::{KnownStream, StreamStorage};
use crate::resources::exposition::{Exposition, Labels};
use crate::time;

/// The readers with series of their own, over all streams. Each stream has an equal share, for its slowest readers.
const READERS_MAX: usize = 512;
/// A reader with a longer name and filter has no series of its own. Cutting them could give two readers one series.
const READER_LABEL_BYTES_MAX: usize = 256;

pub(in crate::resources) async fn tell_streams(exposition: &mut Exposition, api: &Api) {
    let view = api.replicated().streams();
    let (streams, storage) = (view.all(), view.storage());
    if streams.is_empty() && storage.copies.is_empty() {
        return;
    }
    let node = ("node", api.own_id().to_string());
    tell_storage(exposition, &vec![node.clone()], &storage);
    let mut ages = Ages::new(api);
    for stream in &streams {
        let labels = vec![node.clone(), ("stream", stream.definition.name.clone())];
        let lag_seconds = ages.seconds(stream.id, stream.backlog).await;
        tell_stream(exposition, &labels, stream, lag_seconds);
        for reader in view.slowest_readers(stream.id, READERS_MAX / streams.len()) {
            if reader.name.len() + reader.filter.len() > READER_LABEL_BYTES_MAX {
                continue;
            }
            let mut labels = labels.clone();
            labels.extend([
                ("kind", reader.kind.as_str().to_owned()),
                ("reader", reader.name),
                ("filter", reader.filter),
            ]);
            let help = "Unread messages of a persistent session or a group. Only the slowest readers have a series.";
            exposition.gauge(
                "raftmq_stream_reader_lag_messages",
                help,
                labels.clone(),
                reader.backlog.messages as f64,
            );
            let help = "Messages that the stream dropped before this reader had read them.";
            exposition.counter(
                "raftmq_stream_reader_missed_total",
                help,
                labels,
                reader.missed,
            );
        }
        tokio::task::yield_now().await;
    }
}

fn tell_stream(
    exposition: &mut Exposition,
    labels: &Labels,
    stream: &KnownStream,
    lag_seconds: u64,
) {
    let (definition, now_ms) = (&stream.definition, time::now_ms());
    let age_ms = stream
        .period_ms
        .map_or(0, |(oldest, _)| now_ms.saturating_sub(oldest));
    for (name, help, value) in [
        (
            "bytes",
            "Size of the stream on the disk of each node.",
            stream.bytes,
        ),
        ("max_bytes", "Limit for the size.", definition.max_bytes),
        (
            "messages",
            "Messages in the stream.",
            stream.next.saturating_sub(stream.first),
        ),
        ("age_seconds", "Age of the oldest message.", age_ms / 1_000),
        (
            "max_age_seconds",
            "Limit for the age; 0: none.",
            definition.max_age_seconds,
        ),
        (
            "readers",
            "Persistent sessions and groups that read the stream.",
            stream.readers,
        ),
        (
            "lag_messages",
            "Unread messages of the slowest reader.",
            stream.backlog.messages,
        ),
        (
            "lag_seconds",
            "Age of the oldest unread message of the slowest reader.",
            lag_seconds,
        ),
        (
            "refusing",
            "Whether the stream is full and refuses publishers (1) or not (0).",
            stream.is_refusing.into(),
        ),
    ] {
        exposition.gauge(
            &format!("raftmq_stream_{name}"),
            help,
            labels.clone(),
            value as f64,
        );
    }
    let help = "Part of the limit for size or age that the unread messages of the slowest reader have reached. At 1, \
        the stream drops them or refuses publishers.";
    let fill = stream.backlog.fill(stream.limits(), now_ms);
    exposition.gauge("raftmq_stream_backlog_ratio", help, labels.clone(), fill);
    for (name, help, value) in [
        (
            "captured",
            "Messages that the stream has taken from all nodes.",
            stream.next.saturating_sub(1),
        ),
        (
            "lost_unread",
            "Messages dropped before a reader had read them. Equal on all nodes.",
            stream.lost_unread,
        ),
        (
            "refused",
            "QoS 1 and 2 messages that this node refused: the stream or the disks were full.",
            stream.refused,
        ),
        (
            "dropped",
            "QoS 0 messages and wills that this node left out of the stream.",
            stream.dropped,
        ),
    ] {
        exposition.counter(
            &format!("raftmq_stream_{name}_total"),
            help,
            labels.clone(),
            value,
        );
    }
}

fn tell_storage(exposition: &mut Exposition, labels: &Labels, storage: &StreamStorage) {
    let repairs = storage.repairs;
    let missing = storage
        .copies
        .iter()
        .map(|copy| copy.total_bytes.saturating_sub(copy.done_bytes));
    for (name, help, value) in [
        (
            "usable_disk_bytes",
            "Free space on this node's disk that streams may take.",
            storage.disk.usable_bytes,
        ),
        (
            "lack_disk_space",
            "Whether full disks make streams refuse messages (1) or not (0).",
            storage.lacks_space.into(),
        ),
        (
            "damaged_segments",
            "Files of this node that are damaged or missing.",
            repairs.damaged_segments,
        ),
        (
            "lost_segments",
            "Those of the damaged files that no member has intact.",
            repairs.lost_segments,
        ),
        (
            "copy_remaining_bytes",
            "Bytes that nodes of the cluster still have to fetch.",
            missing.fold(0, u64::saturating_add),
        ),
    ] {
        exposition.gauge(
            &format!("raftmq_streams_{name}"),
            help,
            labels.clone(),
            value as f64,
        );
    }
    for (name, help, value) in [
        (
            "damage_found",
            "Files that this node has found damaged or missing.",
            repairs.damaged_total,
        ),
        (
            "fetched_bytes",
            "Bytes of streams that this node has fetched from others.",
            repairs.fetched_bytes_total,
        ),
    ] {
        exposition.counter(
            &format!("raftmq_streams_{name}_total"),
            help,
            labels.clone(),
            value,
        );
    }
}
