//! No change copies much of a large state: neither when a collection grows or shrinks, nor after a snapshot began.
//! Each copy needs an allocation, so these tests count the allocated bytes.

mod fleet;

use fleet::Fleet;
use raftmq_proto::v1::{self, op::Kind};
use raftmq_state::queues::{Options, Path, Record, Source, Target};

const DEVICES: u64 = 40_000;
const MESSAGES: u64 = 200_000;
/// Enough for a list of pages that doubles. One hash table for all devices takes four times as much.
const CHANGE_BYTES_MAX: u64 = 256 << 10;
/// The deliveries at the front of a long queue, and one more chunk.
const BACKLOG_BYTES_MAX: u64 = (1 << 20) + CHANGE_BYTES_MAX;

#[track_caller]
fn assert_allocates_at_most(bytes_max: u64, work: impl FnOnce()) {
    let bytes = allocation_counter::measure(work).bytes_total;
    assert!(bytes <= bytes_max, "{bytes} bytes");
}

fn retain(fleet: &mut Fleet, device: u64) {
    let message = Some(v1::Message {
        topic: format!("fleet/{device}/state"),
        payload: "on".into(),
        ..Default::default()
    });
    fleet.run(1, Kind::SetRetained(v1::SetRetained { message, epoch: 0 }));
}

#[test]
fn a_fleet_grows_changes_during_a_snapshot_and_shrinks_in_small_steps() {
    let (mut fleet, mut claims) = (
        Fleet::of_three_nodes(),
        Vec::with_capacity(DEVICES as usize),
    );
    for device in 0..DEVICES {
        assert_allocates_at_most(CHANGE_BYTES_MAX, || claims.push(fleet.visit(device)));
        assert_allocates_at_most(CHANGE_BYTES_MAX, || retain(&mut fleet, device));
    }
    let mut snapshot = None;
    assert_allocates_at_most(8 * DEVICES, || {
        snapshot = Some((fleet.table.freeze(), fleet.queues.clone()));
    });
    let (frozen, queues) = snapshot.expect("a snapshot");
    let hash = frozen.hash();
    for device in (0..DEVICES).step_by(997) {
        assert_allocates_at_most(48 << 10, || _ = fleet.visit(device));
        assert_allocates_at_most(4 << 10, || retain(&mut fleet, device));
    }
    for (device, claim) in claims.iter().enumerate() {
        let end = v1::EndSession {
            client_id: format!("device-{device}"),
            ..Default::default()
        };
        assert_allocates_at_most(CHANGE_BYTES_MAX, || {
            fleet.run(1, Kind::EndSession(end));
            fleet.record(&Record::Ended(claim.session));
        });
    }
    assert_eq!(
        (fleet.table.session_count(), fleet.queues.iter().len()),
        (0, 0)
    );
    assert_eq!(frozen.hash(), hash);
    for claim in claims {
        assert_eq!(
            queues.queue(claim.session).map(|it| it.epoch()),
            Some(claim.epoch)
        );
    }
}

#[test]
fn a_backlog_grows_changes_during_a_snapshot_and_shrinks_in_small_steps() {
    let (mut fleet, mut targets) = (Fleet::of_three_nodes(), Vec::new());
    let claim = fleet.visit(0);
    let target = Target {
        session: claim.session,
        path: Path::Queue,
        options: Options {
            qos: 1,
            ..Options::default()
        },
    };
    target.append_to(&mut targets);
    let published = Record::Published {
        source: Source::Unchecked,
        at_ms: 0,
        frame: &[0; 100],
        targets: &targets,
    };
    for _ in 0..MESSAGES {
        assert_allocates_at_most(BACKLOG_BYTES_MAX, || fleet.record(&published));
    }
    let mut snapshot = None;
    assert_allocates_at_most(MESSAGES, || snapshot = Some(fleet.queues.clone()));
    assert_allocates_at_most(BACKLOG_BYTES_MAX, || fleet.record(&published));
    for first in (1..=MESSAGES).step_by(1_000) {
        let last = first + 999;
        let done = Record::Done { claim, first, last };
        assert_allocates_at_most(2 * BACKLOG_BYTES_MAX, || fleet.record(&done));
    }
    let snapshot = snapshot.expect("a snapshot");
    for (queues, numbers) in [
        (&snapshot, 1..=MESSAGES),
        (&fleet.queues, MESSAGES + 1..=MESSAGES + 1),
    ] {
        let queue = queues.queue(claim.session).expect("a queue");
        assert!(queue.after(0).map(|delivery| delivery.number).eq(numbers));
    }
}
