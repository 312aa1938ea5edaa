//! Requests with an idempotency key.

use super::*;

const HOUR_MS: u64 = 3_600_000;
const NEW: KeyOutcome = KeyOutcome::New(Reach::Whole);
const REPEATED: KeyOutcome = KeyOutcome::Repeated(Reach::Whole);

fn key(caller: u64, number: u64) -> RequestKey {
    RequestKey {
        id: [caller, number],
        caller,
        body: 7,
        seconds: 3_600,
    }
}

impl Replica {
    /// A request with one topic for each of these sessions.
    fn request(&mut self, key: RequestKey, sessions: &[Claim]) -> KeyOutcome {
        let mut messages = Records::default();
        for session in sessions {
            self.last_serial += 1;
            messages.push(&Record::Published {
                source: Source::Unchecked,
                at_ms: self.now_ms,
                frame: &self.last_serial.to_le_bytes(),
                targets: &encoded(&[target(*session, 2)]),
            });
        }
        let mut records = Records::default();
        records.push(&Record::Requested(Request {
            key,
            at_ms: self.now_ms,
            is_retained: false,
            messages: messages.as_bytes(),
        }));
        let applied = self.queues.apply(records.as_bytes(), &mut self.seen);
        self.queues.validate().unwrap();
        applied.unwrap().request.unwrap()
    }
}

#[test]
fn a_key_publishes_once_also_after_a_snapshot_and_refuses_another_body() {
    let mut replica = Replica::offline(ROOMY);
    assert_eq!(replica.request(key(1, 1), &[FIRST, FIRST]), NEW);
    replica.reload();
    assert_eq!(replica.request(key(1, 1), &[FIRST, FIRST]), REPEATED);
    let other_body = RequestKey {
        body: 8,
        ..key(1, 1)
    };
    assert_eq!(replica.request(other_body, &[FIRST]), KeyOutcome::OtherBody);
    assert_eq!(replica.serials(), [1, 2]);
}

#[test]
fn only_a_request_that_has_reached_nobody_leaves_its_key_free() {
    let mut replica = Replica::offline(limits(1, 1, DropPolicy::Newest));
    replica.connect(OTHER, ROOMY);
    replica.fill(&[1, 1, 1]);
    assert_eq!(replica.request(key(1, 1), &[FIRST]), KeyOutcome::Unused);
    let partial = replica.request(key(1, 1), &[FIRST, OTHER]);
    assert_eq!(partial, KeyOutcome::New(Reach::Partial));
    replica.reload();
    let repeat = replica.request(key(1, 1), &[FIRST, OTHER]);
    assert_eq!(repeat, KeyOutcome::Repeated(Reach::Partial));
}

#[test]
fn each_key_ends_with_its_own_lifetime_and_frees_its_memory() {
    let mut replica = Replica::default();
    let lasting = RequestKey {
        seconds: 86_400,
        ..key(1, 1)
    };
    replica.request(lasting, &[]);
    replica.request(key(1, 2), &[]);
    assert_eq!(replica.queues.bytes(), 2 * KEY_BYTES);
    replica.now_ms = HOUR_MS - 1;
    assert_eq!(replica.request(key(1, 2), &[]), REPEATED);
    assert_eq!(replica.queues.key_obstacle(key(1, 2), HOUR_MS), None);
    assert!(replica.queues.has_ended_keys(HOUR_MS));
    replica.apply(Record::KeysEnded { at_ms: HOUR_MS });
    assert_eq!(replica.queues.bytes(), KEY_BYTES);
    assert_eq!(replica.request(lasting, &[]), REPEATED);
}

#[test]
fn a_caller_at_its_share_is_refused_and_keeps_its_keys_while_others_get_theirs() {
    let mut replica = Replica::default();
    let room = Room {
        bytes: 8 * 16 * KEY_BYTES,
        grows: true,
        refuses: false,
        pins: false,
    };
    replica.apply(Record::Room { room, at_ms: 0 });
    let shares = [1, 2, 3].map(|caller| {
        let mut numbers = 0..100;
        numbers.find(|number| replica.request(key(caller, *number), &[]) == KeyOutcome::NoRoom)
    });
    assert_eq!(shares, [8, 4, 2].map(Some));
    assert_eq!(replica.request(key(1, 0), &[]), REPEATED);
    replica.now_ms = HOUR_MS;
    assert_eq!(replica.request(key(1, 8), &[]), NEW);
}
