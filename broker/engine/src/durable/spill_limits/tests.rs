//! The limits that follow from disks and settings, and the eviction from real queues.

use super::*;
use crate::node::router::testing::Cluster;
use raftmq_store::queues::{Options, Path, Room, Source, Target};

const GIB: u64 = 1 << 30;

fn disk(total_gib: u64, usable_gib: i64) -> Disk {
    Disk {
        total_bytes: Some(total_gib * GIB),
        usable_bytes: usable_gib * GIB as i64,
        reserved_bytes: 0,
        nodes: 1,
    }
}

fn offer(setting: Option<u64>, disks: &[Disk]) -> Offer<'_> {
    Offer {
        setting,
        disks,
        borrowed_bytes: 0,
        room_bytes: GIB,
        memory_bytes: GIB,
        may_share_files: false,
        is_importing: false,
    }
}

#[test]
fn auto_leaves_a_tenth_of_each_disk_free() {
    let gib = |disks: &[Disk], used_gib| {
        offer(None, disks)
            .bytes(used_gib * GIB)
            .map(|bytes| bytes / GIB)
    };
    assert_eq!(gib(&[disk(500, 400), disk(100, 90)], 0), Some(80));
    assert_eq!(gib(&[disk(500, 400), disk(100, 19)], 0), Some(9));
    assert_eq!(
        gib(&[disk(100, 22)], 3),
        Some(15),
        "the spills' own files count as free"
    );
    assert_eq!(gib(&[disk(100, -1)], 3), Some(0));
    assert_eq!(gib(&[], 0), None);
}

#[test]
fn an_import_may_take_a_shared_disk_down_to_the_tenth() {
    let disks = [Disk {
        nodes: 3,
        ..disk(100, 70)
    }];
    let bytes = |is_importing| {
        let usual = offer(None, &disks);
        Offer {
            is_importing,
            ..usual
        }
        .bytes(0)
    };
    assert_eq!([false, true].map(bytes), [Some(15 * GIB), Some(20 * GIB)]);
}

#[test]
fn the_tenth_includes_the_reserves() {
    let reserved_bytes = 4 * GIB;
    let disk = Disk {
        reserved_bytes,
        ..disk(100, 96)
    };
    assert_eq!(offer(None, &[disk]).bytes(0), Some(90 * GIB));
}

#[test]
fn nodes_that_share_a_disk_leave_space_for_a_replaced_node_and_a_backup() {
    let bytes = |nodes, usable_gib, used_gib| {
        let disk = Disk {
            nodes,
            ..disk(100, usable_gib)
        };
        offer(None, &[disk]).bytes(used_gib * GIB)
    };
    assert_eq!(bytes(3, 90, 0), Some(20 * GIB));
    assert_eq!(bytes(3, 30, 20), Some(20 * GIB));
    assert_eq!(bytes(2, 50, 20), Some(20 * GIB), "one disk is replaced");
}

#[test]
fn connectors_borrow_up_to_half_of_the_space_and_none_that_spills_have() {
    let gib = |spilled_gib: u64, borrowed_gib: u64| {
        let disks = [disk(100, (90 - spilled_gib - borrowed_gib) as i64)];
        let offer = Offer {
            borrowed_bytes: borrowed_gib * GIB,
            ..offer(None, &disks)
        };
        let spilled_bytes = spilled_gib * GIB;
        let limits = offer.limits(SpillLimits::default(), spilled_bytes).unwrap();
        let for_connectors = offer.bytes_for_connectors(spilled_bytes).unwrap();
        (
            limits.disk_bytes / GIB,
            for_connectors / GIB,
            offer.wants_space(spilled_bytes),
        )
    };
    assert_eq!(gib(0, 0), (80, 40, false));
    assert_eq!(gib(9, 40), (40, 40, false));
    assert_eq!(gib(63, 5), (75, 10, true));
    let wants_space = |setting| offer(Some(setting), &[disk(100, 50)]).wants_space(9 * GIB);
    assert!(
        !wants_space(10 * GIB),
        "free space would not raise the limit"
    );
}

#[test]
fn the_first_limits_of_a_new_protocol_are_proposed_even_without_a_disk() {
    let mut cluster = Cluster::up().formed();
    let disks = [disk(100, 90)];
    for (may_share_files, is_expected) in [(true, true), (true, false), (false, false)] {
        let offer = Offer {
            may_share_files,
            ..offer(Some(0), &disks)
        };
        let mut records = Records::default();
        follow_disks(&cluster.queues, &offer, &mut records);
        cluster.apply(&records);
        assert_eq!(!records.is_empty(), is_expected);
        assert!(cluster.queues.spill_limits().is_some() && !cluster.queues.uses_disk());
    }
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
    cluster.record(Record::OwnSpill(OwnSpillRecord::Limits(SpillLimits {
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
            of_snapshots: 0,
            droppable_bytes,
        };
        let (mut cluster, mut records) = (spilled(), Records::default());
        Eviction::default().step(&cluster.queues, shortage, Instant::now(), &mut records);
        cluster.apply(&records);
        cluster.queues.own_spills()[0].count()
    };
    let all = spilled().queues.own_spills()[0].count();
    assert_eq!(left_after((300_000, 0, 0)), all - 30);
    assert_eq!(left_after((5_000_000, 0, 0)), all);
    assert_eq!(left_after((5_000_000, 300_000, 0)), all - 30);
    assert_eq!(
        left_after((5_000_000, 4_000_000, 9_000_000)),
        1,
        "before any stream"
    );
}

#[test]
fn the_first_step_frees_only_the_space_for_compacting_the_logs() {
    let step = |of_snapshots| {
        let shortage = Shortage {
            of_spills: 90,
            of_streams: 70,
            of_snapshots,
            droppable_bytes: 0,
        };
        shortage.bytes_to_evict(1_000)
    };
    assert_eq!([26, 0].map(step), [Some(26), Some(90)]);
}
