//! The memory of the queue of an offline device without a backlog: bytes that the queues ask the allocator for.

use raftmq_state::queues::{
    Claim, DropPolicy, Growth, Owner, QueueLimits, Queues, Record, Records, SessionId,
};

const DEVICES: u64 = 100_000;
/// The result of this test with 0.6.0.
const QUEUE_BYTES_MAX: u64 = 127;

#[test]
fn an_empty_offline_queue_takes_no_more_than_in_the_last_release() {
    let mut queues = Queues::default();
    let allocated = allocation_counter::measure(|| {
        for number in 1..=DEVICES {
            let claim = Claim {
                session: SessionId(number),
                epoch: number,
            };
            let mut records = Records::default();
            records.push(&Record::Claimed(Owner {
                claim,
                client_id: &format!("device-{number:010}"),
                node: 1,
                limits: QueueLimits {
                    waiting_max: 1_000,
                    window: 16,
                    policy: DropPolicy::Newest,
                    growth: Growth::Auto,
                },
            }));
            let sent_upto = Some(0);
            records.push(&Record::Disconnected { claim, sent_upto });
            queues.apply(records.as_bytes(), &mut ()).expect("records");
        }
    });
    assert_eq!(queues.iter().count() as u64, DEVICES);
    let bytes = allocated.bytes_current as u64 / DEVICES;
    assert!(bytes <= QUEUE_BYTES_MAX, "{bytes} bytes for each queue");
}
