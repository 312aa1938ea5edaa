//! The memory of idempotency keys: bytes that the queues ask the allocator for.

use allocation_counter::measure;
use raftmq_state::queues::{KEY_BYTES, Queues, Record, Records, Request, RequestKey};

fn bytes_per_key(keys: u64, callers: u64) -> u64 {
    let mut queues = Queues::default();
    let allocated = measure(|| {
        for number in 0..keys {
            let hash = number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
            let key = RequestKey {
                id: [hash, number],
                caller: number % callers,
                body: hash,
                seconds: 3_600,
            };
            let mut records = Records::default();
            records.push(&Record::Requested(Request {
                key,
                at_ms: 0,
                is_retained: false,
                messages: &[],
            }));
            queues.apply(records.as_bytes(), &mut ()).expect("a record");
        }
    });
    assert_eq!(queues.key_count(), keys);
    allocated.bytes_current as u64 / keys
}

#[test]
fn a_key_takes_no_more_than_the_budget_counts() {
    for (keys, callers) in [(30_000, 1), (100_000, 1), (100_000, 100_000)] {
        let bytes = bytes_per_key(keys, callers);
        println!("{keys} keys of {callers} callers: {bytes} bytes each");
        assert!(bytes <= KEY_BYTES);
    }
}
