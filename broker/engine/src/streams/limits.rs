//! Gives the table's streams to the group of the queues, and drops segments for their age or for lack of disk space.
//!
//! The state itself keeps the limit in bytes, because that needs neither a clock nor a disk.

use super::push_definitions;
use raftmq_store::{
    queues::{Queues, Record, Records},
    streams::{Stream, StreamId, StreamRecord},
    table::Table,
};
use raftmq_telemetry::log_limit::LogLimit;
use std::time::{Duration, Instant};

/// The time in which the nodes remove the files of one step, and report their free space again.
const FREEING_PAUSE: Duration = Duration::from_secs(2);
/// One step frees no further segment beyond this. Outdated reports of free space thus cost little history.
const FREED_BYTES_MAX: u64 = 512 << 20;

static FREED: LogLimit = LogLimit::new(1);

/// Appends the definitions if the queues lack the latest, and drops the segments that are too old at the steady time `now_ms`.
pub(crate) fn enforce(queues: &Queues, table: &Table, now_ms: u64, records: &mut Records) {
    if table.streams_version() > queues.streams_version() {
        // The old limits must not drop anything more.
        return push_definitions(queues, table, records);
    }
    for (id, stream) in queues.streams() {
        let first = stream.first_by_age(stream.limits(), now_ms);
        if first > stream.first() {
            trim(id, first, records);
        }
    }
}

/// Makes the times of further messages follow a jump of the calendar.
pub(crate) fn follow_calendar(queues: &Queues, offset_ms: i64, records: &mut Records) {
    if queues.calendar_offset_ms() != offset_ms {
        records.push(&Record::Stream(StreamRecord::Calendar { offset_ms }));
    }
}

fn trim(stream: StreamId, before: u64, records: &mut Records) {
    records.push(&Record::Stream(StreamRecord::Trimmed { stream, before }));
}

/// Frees disk space in steps.
#[derive(Default)]
pub(crate) struct Freeing {
    last_step_at: Option<Instant>,
}

/// The oldest segments of a stream that may go for lack of disk space.
struct Droppable<'q> {
    id: StreamId,
    stream: &'q Stream,
    /// The number of its segments that this step drops.
    dropped: usize,
    /// The bytes of the other segments that may go.
    bytes: u64,
}

impl<'q> Droppable<'q> {
    /// The newest segment stays, and so do the unread messages of a stream that refuses.
    fn new((id, stream): (StreamId, &'q Stream)) -> Droppable<'q> {
        let newest = stream.segments().back().map_or(0, |it| it.first);
        let kept = stream.droppable_before().min(newest);
        let segments = stream.segments().iter().take_while(|it| it.end() <= kept);
        Droppable {
            id,
            stream,
            dropped: 0,
            bytes: segments.map(|it| it.bytes).sum(),
        }
    }
}

/// The space that the streams can free.
pub(crate) fn droppable_bytes(queues: &Queues) -> u64 {
    queues
        .streams()
        .map(|stream| Droppable::new(stream).bytes)
        .sum()
}

impl Freeing {
    /// Drops the oldest segments of the largest streams. If all that may go is less than `missing_bytes`, something
    /// else has filled the disks: the streams then keep their history, and the nodes refuse new messages.
    pub fn step(
        &mut self,
        queues: &Queues,
        missing_bytes: u64,
        now: Instant,
        records: &mut Records,
    ) {
        if missing_bytes == 0 || self.last_step_at.is_some_and(|at| now - at < FREEING_PAUSE) {
            return;
        }
        self.last_step_at = Some(now);
        let mut all: Vec<_> = queues.streams().map(Droppable::new).collect();
        if droppable_bytes(queues) < missing_bytes {
            return;
        }
        let mut freed_bytes = 0;
        while freed_bytes < missing_bytes.min(FREED_BYTES_MAX)
            && let Some(largest) = all.iter_mut().max_by_key(|it| it.bytes)
        {
            let bytes = largest.stream.segments()[largest.dropped].bytes;
            (largest.dropped, largest.bytes) = (largest.dropped + 1, largest.bytes - bytes);
            freed_bytes += bytes;
        }
        for it in all.iter().filter(|it| it.dropped > 0) {
            trim(it.id, it.stream.segments()[it.dropped].first, records);
        }
        if FREED.admit(now).is_some() {
            tracing::warn!(
                freed_bytes,
                "the disks are nearly full, so streams drop their oldest messages early; lower their max_bytes"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::router::testing::Cluster;
    use raftmq_store::streams::{ReaderKey, When};

    fn enforce_at(cluster: &mut Cluster, now_ms: u64) -> bool {
        let mut records = Records::default();
        enforce(&cluster.queues, &cluster.table, now_ms, &mut records);
        cluster.apply(&records);
        !records.is_empty()
    }

    fn first(cluster: &Cluster, id: StreamId) -> u64 {
        cluster.queues.stream(id).expect("a stream").first()
    }

    #[test]
    fn the_queues_get_each_definition_once_and_a_segment_goes_when_its_last_message_is_too_old() {
        let mut cluster = Cluster::up().formed();
        let brief = cluster.add_stream("brief", |_| {});
        let ageless = cluster.add_stream("ageless", |it| it.max_age_seconds = 0);
        assert!(enforce_at(&mut cluster, 0) && !enforce_at(&mut cluster, 0));
        for at_ms in [1_000, 2_000] {
            cluster.capture(brief, at_ms);
            cluster.capture(ageless, at_ms);
        }
        for (now_ms, expected) in [(0, 1), (16_999, 1), (17_000, 2), (18_000, 3)] {
            enforce_at(&mut cluster, now_ms);
            assert_eq!(
                [brief, ageless].map(|id| first(&cluster, id)),
                [expected, 1]
            );
        }
    }

    #[test]
    fn a_jump_of_the_calendar_changes_the_times_of_further_messages_and_no_age() {
        let mut cluster = Cluster::up().formed();
        let brief = cluster.add_stream("brief", |_| {});
        enforce_at(&mut cluster, 0);
        for (offset_ms, steady_ms) in [(0, 1_000), (900_000, 2_000), (-500, 3_000)] {
            cluster.record(Record::Stream(StreamRecord::Calendar { offset_ms }));
            cluster.capture(brief, steady_ms);
        }
        let mut snapshot = Vec::new();
        cluster.queues.write_to(&mut snapshot).expect("a snapshot");
        cluster.queues = Queues::read_from(&mut &snapshot[..]).expect("a state");
        let segments = cluster.queues.stream(brief).expect("a stream").segments();
        let times = Vec::from_iter(segments.iter().map(|it| it.last_ms));
        assert_eq!(times, [1_000, 902_000, 902_001]);
        assert_eq!(cluster.queues.calendar_offset_ms(), -500);
        for (now_ms, expected) in [(16_999, 1), (17_000, 2), (18_000, 3), (19_000, 4)] {
            enforce_at(&mut cluster, now_ms);
            assert_eq!(first(&cluster, brief), expected);
        }
    }

    #[test]
    fn the_largest_stream_frees_disk_space_in_steps_unless_that_cannot_help() {
        let mut cluster = Cluster::up().formed();
        let [large, small] = ["large", "small"].map(|name| cluster.add_stream(name, |_| {}));
        let refusing = cluster.add_stream("refusing", |it| it.refuses = true);
        enforce_at(&mut cluster, 0);
        for (id, count) in [(large, 6), (small, 3), (refusing, 9)] {
            (0..count).for_each(|_| cluster.capture(id, 0));
        }
        cluster.record(Record::Stream(StreamRecord::ReaderSet {
            stream: refusing,
            reader: ReaderKey::Group {
                name: "g",
                filter: "",
            },
            next: 2,
            start: "",
            when: When::New,
        }));
        let segment_bytes = cluster.queues.stream(small).expect("a stream").bytes() / 3;
        let (mut freeing, start) = (Freeing::default(), Instant::now());
        for (pauses, segments, expected) in [
            (0, 9, [1, 1, 1]),
            (1, 2, [3, 1, 1]),
            (1, 2, [3, 1, 1]),
            (2, 6, [6, 3, 2]),
        ] {
            let (mut records, now) = (Records::default(), start + FREEING_PAUSE * pauses);
            freeing.step(&cluster.queues, segments * segment_bytes, now, &mut records);
            cluster.apply(&records);
            assert_eq!(
                [large, small, refusing].map(|id| first(&cluster, id)),
                expected
            );
        }
    }
}
