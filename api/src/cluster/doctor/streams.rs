//! Streams that lose or refuse messages, or soon will; nodes that copy them.

use std::time::Duration;

use raftmq_api_types::Severity;
use raftmq_config::measures::rounded_time;
use raftmq_mqtt::budget::WARNING_PERCENT;
use raftmq_mqtt::text::shell_word;
use raftmq_store::streams::GROUPS_MAX;

use super::Evidence;
use super::Finding;
use crate::api::Api;
use crate::cluster::evidence::answered;
use crate::replicated::streams::{KnownStream, StreamStorage, growth_bytes};
use crate::time;

/// A stream whose time is less far ahead soon has the true time again.
const AHEAD_MS_MIN: u64 = 60_000;

/// The streams as the asked node has them.
#[derive(Debug, Clone)]
pub(crate) struct Streams {
    all: Vec<KnownStream>,
    storage: StreamStorage,
    now_ms: u64,
}

impl Streams {
    pub(crate) fn of(api: &Api) -> Option<Streams> {
        let view = api.replicated().streams();
        let (all, storage) = (view.all(), view.storage());
        // Backlogs on disk have the same files.
        let is_used = !of_files(&storage).is_empty()
            || !all.is_empty()
            || !storage.latest_times_ms.is_empty();
        is_used.then(|| Streams {
            all,
            storage,
            now_ms: time::now_ms(),
        })
    }
}

pub(super) fn findings(evidence: &Evidence) -> Vec<Finding> {
    let Some(streams) = &evidence.streams else {
        return Vec::new();
    };
    let of_each = streams
        .all
        .iter()
        .filter_map(|stream| of_stream(stream, streams.now_ms));
    let of_disks = of_space(evidence, streams)
        .into_iter()
        .chain(of_files(&streams.storage));
    let of_groups = streams.all.iter().filter_map(of_dead_letters);
    of_disks
        .chain(of_times(streams))
        .chain(of_each)
        .chain(of_groups)
        .chain(streams.all.iter().filter_map(of_many_groups))
        .collect()
}

fn of_dead_letters(stream: &KnownStream) -> Option<Finding> {
    let (name, count) = (&stream.definition.name, stream.dead_letters);
    let message = format!("The groups of the stream {name} have dead letters: {count}.");
    let fix = format!(
        "'raftmq ctl stream readers {name}' names the groups, and 'raftmq ctl stream dead-letters' shows the jobs. Then \
         use 'resend' or 'discard'.",
        name = shell_word(&name)
    );
    let finding = Finding::new(Severity::Warning, "stream_dead_letters", message)
        .shown_by("stream", name.as_str())
        .shown_by("dead_letters", count);
    (count > 0).then(|| finding.fixed_by(fix))
}

fn of_many_groups(stream: &KnownStream) -> Option<Finding> {
    let (name, groups, most) = (&stream.definition.name, stream.groups, GROUPS_MAX as u64);
    if groups * 100 < most * WARNING_PERCENT {
        return None;
    }
    let mut message = format!("The stream {name} has {groups} groups, and its limit is {most}.");
    if let Some((user, count)) = stream
        .most_groups
        .as_ref()
        .filter(|(user, _)| !user.is_empty())
    {
        message += &format!(" The user {user:?} has added {count} of them.");
    }
    let fix = format!(
        "'raftmq ctl stream readers {name}' shows the groups without a connected member, and 'raftmq ctl stream forget' \
         removes one. 'raftmq ctl role set ROLE --stream-groups NUMBER' limits each user.",
        name = shell_word(&name)
    );
    let finding = Finding::new(Severity::Warning, "stream_groups", message)
        .shown_by("stream", name.as_str())
        .shown_by("groups", groups);
    Some(finding.fixed_by(fix))
}

fn of_times(streams: &Streams) -> Option<Finding> {
    let all = streams.storage.latest_times_ms.iter();
    let ahead = all.map(|(name, at_ms)| (at_ms.saturating_sub(streams.now_ms), name));
    let ahead = Vec::from_iter(ahead.filter(|(ahead_ms, _)| *ahead_ms >= AHEAD_MS_MIN));
    let (ahead_ms, name) = ahead.iter().max()?;
    let message = format!(
        "The time of the stream {name} is {} in the future, so all its new messages get that time.",
        rounded_time(Duration::from_millis(*ahead_ms))
    );
    let finding = Finding::new(Severity::Critical, "stream_time_ahead", message)
        .shown_by("stream", name.as_str())
        .shown_by("ahead_ms", *ahead_ms)
        .shown_by("streams", ahead.len() as u64);
    Some(
        finding
            .fixed_by("Check that the clocks are right now. Then: raftmq ctl stream repair-times"),
    )
}

fn of_stream(stream: &KnownStream, now_ms: u64) -> Option<Finding> {
    let name = &stream.definition.name;
    let finding = if stream.is_refusing {
        let message = format!("The stream {name} is full, and refuses publishers (0x97).");
        Finding::new(Severity::Critical, "stream_full", message)
    } else if stream.backlog.is_at_risk(stream.limits(), now_ms) {
        let percent = 100.0 * stream.backlog.fill(stream.limits(), now_ms).min(1.0);
        let message = format!(
            "The unread messages of a reader of the stream {name} have reached {percent:.0} % of a limit."
        );
        Finding::new(Severity::Warning, "stream_reader_at_risk", message)
    } else {
        return None;
    };
    let fix = format!(
        "'raftmq ctl stream readers {name}' names the slowest reader. Start it, remove it with 'raftmq ctl stream \
         forget', or raise the limits with 'raftmq ctl stream change {name}'.",
        name = shell_word(&name)
    );
    let finding = finding
        .shown_by("stream", name.as_str())
        .shown_by("bytes", stream.bytes)
        .shown_by("lag", stream.backlog.messages)
        .shown_by("lost_unread", stream.lost_unread);
    Some(finding.fixed_by(fix))
}

fn of_space(evidence: &Evidence, streams: &Streams) -> Option<Finding> {
    const FIX: &str = "Free space on the disks, or lower the limits: raftmq ctl stream change NAME --max-bytes SIZE.";
    if streams.storage.lacks_space {
        let message = "The disks are nearly full, so messages for streams are refused (0x97).";
        return Some(Finding::new(Severity::Critical, "streams_lack_space", message).fixed_by(FIX));
    }
    let growth = growth_bytes(&streams.all);
    // A total of 0 means that the operating system reports no size.
    let sized = answered(&evidence.nodes).filter(|(_, answer)| answer.disk_total_bytes > 0);
    let (node, answer) = sized.min_by_key(|(_, answer)| answer.disk_free_bytes)?;
    let message = format!(
        "The limits let the streams grow by {} MiB, but the disk of node {} has {} MiB left.",
        growth >> 20,
        node.name,
        answer.disk_free_bytes >> 20
    );
    let finding = Finding::new(Severity::Warning, "stream_limits_exceed_disk", message)
        .at(node.id)
        .shown_by("growth_bytes", growth)
        .shown_by("free_bytes", answer.disk_free_bytes);
    (growth > answer.disk_free_bytes).then(|| finding.fixed_by(FIX))
}

fn of_files(storage: &StreamStorage) -> Vec<Finding> {
    let lost = storage.repairs.lost_segments;
    if lost > 0 {
        let message = "No member has an intact copy of a part of a stream or of a backlog on disk. Its damaged messages are skipped.";
        let fix = "The log of this node names the files. Check the disk. If a whole file is missing or unreadable, put it \
                   back, or move a stream's readers past it with 'raftmq ctl stream seek'.";
        let finding = Finding::new(Severity::Critical, "stream_segments_lost", message);
        return vec![finding.shown_by("segments", lost).fixed_by(fix)];
    }
    let copies = storage.copies.iter().map(|copy| {
        let (node, done, total) = (copy.node_id, copy.done_bytes, copy.total_bytes);
        let message = format!(
            "Node {node} is fetching streams: {} of {} MiB.",
            done >> 20,
            total >> 20
        );
        Finding::new(Severity::Notice, "stream_copy", message)
            .at(node)
            .shown_by("done_bytes", done)
            .shown_by("total_bytes", total)
            .fixed_by("Wait for the end before you stop or replace another node.")
    });
    copies.collect()
}

#[cfg(test)]
mod tests {
    use raftmq_proto::v1;
    use raftmq_store::stream_files::DiskSpace;
    use raftmq_store::streams::{Stream, StreamId};
    use raftmq_store::{StreamCopyProgress, StreamRepairs};

    use super::super::testing::{codes, healthy};
    use super::*;

    /// The codes for a stream of at most 1,000 bytes and 100 s, at the time 100 s.
    fn found(change: impl FnOnce(&mut KnownStream, &mut StreamStorage)) -> Vec<&'static str> {
        let definition = v1::Stream {
            max_bytes: 1_000,
            max_age_seconds: 100,
            ..v1::Stream::default()
        };
        let mut stream = KnownStream::new(StreamId(1), definition, &Stream::default());
        let mut storage = StreamStorage {
            latest_times_ms: vec![("s".to_owned(), 159_999)],
            disk: DiskSpace {
                total_bytes: 0,
                free_bytes: 0,
                usable_bytes: 0,
            },
            lacks_space: false,
            copies: Vec::new(),
            repairs: StreamRepairs::default(),
        };
        change(&mut stream, &mut storage);
        let streams = Some(Streams {
            all: vec![stream],
            storage,
            now_ms: 100_000,
        });
        codes(&findings(&Evidence {
            streams,
            ..healthy()
        }))
    }

    #[test]
    fn a_reader_is_at_risk_from_80_percent_of_either_limit() {
        assert_eq!(
            found(|it, _| (it.backlog.bytes, it.backlog.oldest_ms) = (799, Some(20_001))),
            [""; 0]
        );
        assert_eq!(
            found(|it, _| it.backlog.bytes = 800),
            ["stream_reader_at_risk"]
        );
        assert_eq!(
            found(|it, _| it.backlog.oldest_ms = Some(20_000)),
            ["stream_reader_at_risk"]
        );
        assert_eq!(
            found(|it, _| (it.backlog.bytes, it.is_refusing) = (1_000, true)),
            ["stream_full"]
        );
    }

    #[test]
    fn a_stream_that_has_nearly_all_its_groups_is_found() {
        assert_eq!(found(|it, _| it.groups = 819), [""; 0]);
        assert_eq!(found(|it, _| it.groups = 820), ["stream_groups"]);
    }

    #[test]
    fn disks_and_files_are_judged() {
        assert_eq!(
            found(|it, _| it.definition.max_bytes = 51 << 30),
            ["stream_limits_exceed_disk"]
        );
        assert_eq!(
            found(|_, files| files.lacks_space = true),
            ["streams_lack_space"]
        );
        assert_eq!(
            found(|_, files| files.repairs.lost_segments = 1),
            ["stream_segments_lost"]
        );
        let copy = StreamCopyProgress {
            node_id: 3,
            done_bytes: 1,
            total_bytes: 2,
        };
        assert_eq!(found(|_, files| files.copies.push(copy)), ["stream_copy"]);
    }

    #[test]
    fn a_stream_whose_time_is_a_minute_ahead_is_found() {
        let ahead = found(|_, it| it.latest_times_ms[0].1 += 1);
        assert_eq!(ahead, ["stream_time_ahead"]);
    }
}
