//! The limits that follow from disks and settings, and the eviction from real queues.

use super::*;
use crate::node::router::testing::Cluster;
use raftmq_store::queues::{Options, Path, Room, Source, Target};

const GIB: u64 = 1 << 30;

fn disk(total_gib: u64, usable_gib: i64) -> Disk {
    Disk {
        total_bytes: Some(total_gib * GIB),
        usable_bytes: usable_gib * GIB as i64,
    }
}

fn offer(setting: Option<u64>, disks: &[Disk]) -> Offer<'_> {
    Offer {
        setting,
        disks,
        room_bytes: GIB,
        memory_bytes: GIB,
    }
}

#[test]
fn auto_is_a_fifth_of_the_smallest_disk_and_leaves_a_fifth_free() {
    let gib = |disks: &[Disk], used_gib| {
        offer(None, disks)
            .bytes(used_gib * GIB)
            .map(|bytes| bytes / GIB)
    };
    assert_eq!(gib(&[disk(500, 400), disk(100, 90)], 0), Some(20));
    assert_eq!(gib(&[disk(500, 400), disk(100, 25)], 0), Some(5));
    assert_eq!(
        gib(&[disk(100, 22)], 3),
        Some(5),
        "the spills' own files count as free"
    );
    assert_eq!(gib(&[disk(100, -1)], 3), Some(0));
    assert_eq!(gib(&[], 0), None);
}

#[test]
fn a_fixed_limit_ends_before_the_space_of_streams_and_logs() {
    let bytes = |disk| offer(Some(50 * GIB), &[disk]).bytes(0);
    assert_eq!(
        [disk(100, 90), disk(100, 12)].map(bytes),
        [Some(50 * GIB), Some(10 * GIB)]
    );
}

#[test]
fn a_lower_limit_stops_the_spills_and_drops_nothing() {
    let disks = [disk(100, 90)];
    let present = offer(None, &disks)
        .limits(SpillLimits::default(), 0)
        .unwrap();
    let lowered = offer(Some(0), &disks).limits(present, 9 * GIB).unwrap();
    assert!(present.may_begin && !lowered.may_begin);
    assert!((10 * GIB..11 * GIB).contains(&lowered.disk_bytes));
    let grown = offer(Some(0), &disks).limits(lowered, 10 * GIB);
    assert_eq!(
        grown,
        Some(lowered),
        "the limit does not follow the spills up"
    );
}

#[test]
fn limits_are_proposed_only_when_they_matter() {
    let mut cluster = Cluster::up().formed();
    let mut proposes = |setting, usable_gib| {
        let mut records = Records::default();
        follow_disks(
            &cluster.queues,
            &offer(setting, &[disk(10_000, usable_gib)]),
            &mut records,
        );
        cluster.apply(&records);
        !records.is_empty()
    };
    assert!(!proposes(Some(0), 9_000) && !proposes(None, 1_000));
    assert!(proposes(None, 3_000) && !proposes(None, 2_999) && proposes(None, 2_900));
    assert!(proposes(Some(0), 2_900) && !proposes(Some(0), 2_000));
}

/// One offline queue with about 1 MB on disk.
fn spilled() -> Cluster {
    let mut cluster = Cluster::up().formed();
    let (claim, bytes) = (cluster.connect(1, "away", 60), 16 << 10);
    let (room, sent_upto) = (
        Room {
            bytes,
            ..Room::default()
        },
        Some(0),
    );
    cluster.record(Record::Room { room, at_ms: 0 });
    cluster.record(Record::Disconnected { claim, sent_upto });
    cluster.record(Record::Spill(SpillRecord::Limits(SpillLimits {
        disk_bytes: GIB,
        may_begin: true,
        memory_bytes: bytes,
    })));
    let mut targets = Vec::new();
    let options = Options {
        qos: 1,
        ..Options::default()
    };
    Target {
        session: claim.session,
        path: Path::Queue,
        options,
    }
    .append_to(&mut targets);
    for _ in 0..100 {
        cluster.record(Record::Published {
            source: Source::Unchecked,
            at_ms: 0,
            frame: &[0; 10_000],
            targets: &targets,
        });
    }
    cluster
}

#[test]
fn a_spill_gives_way_to_a_shortage_that_it_can_end_and_to_no_other() {
    let left_after = |(of_spills, of_streams, droppable_bytes)| {
        let shortage = Shortage {
            of_spills,
            of_streams,
            droppable_bytes,
        };
        let (mut cluster, mut records) = (spilled(), Records::default());
        Eviction::default().step(&cluster.queues, shortage, Instant::now(), &mut records);
        cluster.apply(&records);
        cluster.queues.spills()[0].count()
    };
    let all = spilled().queues.spills()[0].count();
    assert_eq!(left_after((300_000, 0, 0)), all - 30);
    assert_eq!(left_after((5_000_000, 0, 0)), all);
    assert_eq!(left_after((5_000_000, 300_000, 0)), all - 30);
    assert_eq!(
        left_after((5_000_000, 4_000_000, 9_000_000)),
        1,
        "before any stream"
    );
}
