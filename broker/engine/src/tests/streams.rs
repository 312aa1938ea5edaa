//! Readers of a stream.

use super::rig::*;
use crate::node::engine::Engine;
use raftmq_proto::v1;
use raftmq_store::{
    queues::{Record, Records},
    streams::{Reader, ReaderKey, StreamId, StreamRecord},
};

const GROUP: ReaderKey<'static> = ReaderKey::Group {
    name: "g",
    filter: "",
};

fn of_group<T>(engine: &Engine, stream: StreamId, read: impl FnOnce(&Reader) -> T) -> T {
    let queues = engine.store.queues().read();
    let group = queues.stream(stream).and_then(|it| it.reader(GROUP));
    read(group.expect("a group"))
}

#[test]
fn a_group_has_missed_the_jobs_that_are_dropped_between_their_booking_and_their_read() {
    let rig = Rig::with(|mqtt| mqtt.max_inflight = 1);
    let (publisher, worker) = (rig.client("publisher"), rig.client("worker"));
    let engine = rig.engine().clone();
    let stream = worker.task(|_| async move {
        let stream = v1::Stream {
            name: "s".into(),
            filters: vec!["t".into()],
            max_bytes: 1 << 20,
            ..v1::Stream::default()
        };
        engine.streams().add(stream).await.expect("a stream")
    });
    worker.send(&subscribe("$share/g/$stream/s"));
    worker.receive(SUBACK);
    let publish = || {
        publisher.send(&publish_qos_1("t"));
        publisher.receive(PUBACK);
    };
    (0..3).for_each(|_| publish());
    // The first job fills the worker's window.
    let first = worker.receive(PUBLISH_QOS_1);
    let engine = rig.engine().clone();
    worker.task(move |_| async move {
        let booking = of_group(&engine, stream, |group| group.bookings().next());
        let mut records = Records::default();
        records.push(&Record::Stream(StreamRecord::Taken {
            stream,
            reader: GROUP,
            claim: booking.expect("a booking").claim,
            count: 2,
        }));
        records.push(&Record::Stream(StreamRecord::Emptied { stream }));
        engine.streams().propose(records).await.expect("a commit");
    });
    publish();
    let acknowledge = |job: Vec<u8>| {
        let packet_id = &job[string("t").len()..][..2];
        worker.send(&packet(PUBACK, &[packet_id]));
    };
    acknowledge(first);
    acknowledge(worker.receive(PUBLISH_QOS_1));
    let engine = rig.engine().clone();
    let missed = worker.task(move |_| async move {
        until(|| of_group(&engine, stream, Reader::position) == 5).await;
        of_group(&engine, stream, Reader::missed)
    });
    assert_eq!(missed, 2);
}
