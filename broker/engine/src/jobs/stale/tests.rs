//! Passes through real queues.

use super::*;
use crate::node::{
    router::testing::{Cluster, message},
    stored::publication_of,
};
use raftmq_mqtt::publication::Origin;
use raftmq_store::queues::{Options, Path, Source, SpillLimits, SpillRecord, Target};

const MOVES: Rules = Rules {
    pins: false,
    ordinary_places: 3,
};

/// A member of `g/t` with `jobs` messages, which expire after `expiry_seconds`.
pub(crate) fn member(
    cluster: &mut Cluster,
    client_id: &str,
    jobs: usize,
    expiry_seconds: Option<u32>,
) -> Claim {
    subscriber(cluster, client_id, "g/t", jobs, expiry_seconds)
}

/// Like [`member`]. With an empty `group`, the messages are no jobs.
fn subscriber(
    cluster: &mut Cluster,
    client_id: &str,
    group: &str,
    jobs: usize,
    expiry_seconds: Option<u32>,
) -> Claim {
    let claim = cluster.connect(1, client_id, 60);
    cluster.subscribe(client_id, "g/t", 1, 0);
    let (mut frame, mut targets, mut message) = (Vec::new(), Vec::new(), message(1));
    (message.expiry_seconds, message.received_at_ms) = (expiry_seconds, 0);
    publication_of(&message, Origin::Client)
        .expect("a QoS")
        .append_to(&mut frame);
    let options = Options {
        qos: 1,
        group,
        ..Options::default()
    };
    Target {
        session: claim.session,
        path: Path::Queue,
        options,
    }
    .append_to(&mut targets);
    for _ in 0..jobs {
        cluster.record(Record::Published {
            source: Source::Unchecked,
            at_ms: 0,
            frame: &frame,
            targets: &targets,
        });
    }
    claim
}

fn leave(cluster: &mut Cluster, claim: Claim) {
    cluster.record(Record::Disconnected {
        claim,
        sent_upto: Some(0),
    });
}

/// The test's queues have no log, so their size stands for its index.
pub(crate) fn revision(cluster: &Cluster) -> Revision {
    Revision {
        table: cluster.table.applied_index(),
        queues: cluster.queues.bytes(),
    }
}

/// Runs a pass, and applies each record twice, as with two leaders.
fn pass(search: &mut StaleSearch, cluster: &mut Cluster, rules: Rules, now_ms: u64) {
    let mut goes_on = true;
    while goes_on {
        let mut records = Records::default();
        goes_on = search.round(
            (&cluster.queues, &cluster.table),
            revision(cluster),
            &MemberRules::default(),
            rules,
            now_ms,
            &mut records,
        );
        cluster.apply(&records);
        cluster.apply(&records);
    }
}

pub(crate) fn length(cluster: &Cluster, claim: Claim) -> usize {
    cluster
        .queues
        .queue(claim.session)
        .expect("a queue")
        .after(0)
        .len()
}

#[test]
fn a_message_leaves_an_offline_queue_when_it_has_expired() {
    let (mut cluster, mut search) = (Cluster::up().formed(), StaleSearch::default());
    let claim = member(&mut cluster, "a", 5, Some(10));
    leave(&mut cluster, claim);
    for (now_ms, left) in [(2_000, 5), (8_000, 5), (10_000, 0)] {
        pass(&mut search, &mut cluster, MOVES, now_ms);
        assert_eq!(length(&cluster, claim), left);
    }
}

#[test]
fn jobs_go_to_a_member_that_connects_later_as_far_as_it_has_room_unless_they_are_pinned() {
    for (pins, moved) in [(false, true), (true, false)] {
        let (mut cluster, mut search) = (Cluster::up().formed(), StaleSearch::default());
        let absent = ["a", "b"].map(|id| member(&mut cluster, id, 90, None));
        absent
            .into_iter()
            .for_each(|claim| leave(&mut cluster, claim));
        pass(&mut search, &mut cluster, Rules { pins, ..MOVES }, 2_000);
        let new = member(&mut cluster, "new", 0, None);
        pass(&mut search, &mut cluster, Rules { pins, ..MOVES }, 4_000);
        let queue = cluster.queues.queue(new.session).expect("a queue");
        assert_eq!(cluster.queues.is_at_limit(queue, 4_000), moved);
        let all = absent
            .into_iter()
            .chain([new])
            .map(|claim| length(&cluster, claim));
        assert_eq!(all.sum::<usize>(), 180);
    }
}

#[test]
fn the_jobs_in_flight_of_an_absent_member_move_after_20_seconds_unless_they_are_pinned() {
    for (pins, moved) in [(false, 5), (true, 0)] {
        let mut cluster = Cluster::up().formed();
        let mut search = StaleSearch::default();
        cluster.record(Record::Spill(SpillRecord::Limits(SpillLimits::default())));
        let absent = member(&mut cluster, "a", 5, None);
        let other = member(&mut cluster, "b", 0, None);
        cluster.record(Record::Disconnected {
            claim: absent,
            sent_upto: Some(5),
        });
        for (now_ms, moved) in [(2_000, 0), (4_000, 0), (21_000, 0), (23_000, moved)] {
            pass(&mut search, &mut cluster, Rules { pins, ..MOVES }, now_ms);
            assert_eq!(length(&cluster, absent), 5 - moved);
            assert_eq!(length(&cluster, other), moved);
        }
    }
}

#[test]
fn an_ordinary_member_gets_a_part_in_each_pass() {
    let (mut cluster, mut search) = (Cluster::up().formed(), StaleSearch::default());
    let absent = member(&mut cluster, "a", 5, None);
    leave(&mut cluster, absent);
    cluster.connect(1, "ordinary", 0);
    cluster.subscribe("ordinary", "g/t", 1, 0);
    for (now_ms, left) in [(2_000, 5), (4_000, 2), (6_000, 0)] {
        pass(&mut search, &mut cluster, MOVES, now_ms);
        assert_eq!(length(&cluster, absent), left);
    }
}

#[test]
fn a_fleet_with_an_expiring_broadcast_is_searched_in_slices_and_without_notes() {
    let (mut cluster, mut search) = (Cluster::up().formed(), StaleSearch::default());
    let (mut frame, mut targets, mut message) = (Vec::new(), Vec::new(), message(1));
    (message.expiry_seconds, message.received_at_ms) = (Some(10), 0);
    let publication = publication_of(&message, Origin::Client).expect("a QoS");
    publication.append_to(&mut frame);
    let devices = 3 * Slice::STEPS as u64;
    for n in 0..devices {
        let claim = cluster.connect(1, &n.to_string(), 60);
        leave(&mut cluster, claim);
        Target {
            session: claim.session,
            path: Path::Queue,
            options: Options {
                qos: 1,
                ..Options::default()
            },
        }
        .append_to(&mut targets);
    }
    cluster.record(Record::Published {
        source: Source::Unchecked,
        at_ms: 0,
        frame: &frame,
        targets: &targets,
    });
    let waiting = |cluster: &Cluster| cluster.queues.offline_on(|_| true).waiting;
    pass(&mut search, &mut cluster, MOVES, 2_000);
    assert_eq!((waiting(&cluster), note_count(&search)), (devices, 0));
    let mut goes_on = true;
    while goes_on {
        let (mut records, before) = (Records::default(), waiting(&cluster));
        goes_on = search.round(
            (&cluster.queues, &cluster.table),
            revision(&cluster),
            &MemberRules::default(),
            MOVES,
            10_000,
            &mut records,
        );
        cluster.apply(&records);
        assert!(before - waiting(&cluster) <= Slice::STEPS as u64);
    }
    assert_eq!((waiting(&cluster), note_count(&search)), (0, 0));
}

/// Offers a pass every two seconds, and returns the seconds at which one ran.
fn passes(
    search: &mut StaleSearch,
    cluster: &mut Cluster,
    seconds: std::ops::Range<u64>,
) -> Vec<u64> {
    let runs = |second: &u64| {
        let before = search.next_pass_ms;
        pass(search, cluster, MOVES, second * 1_000);
        search.next_pass_ms != before
    };
    seconds.step_by(2).filter(runs).collect()
}

#[test]
fn offline_queues_are_searched_only_after_a_change_and_when_a_message_expires() {
    let (mut cluster, mut search) = (Cluster::up().formed(), StaleSearch::default());
    let queues = [
        ("empty", 0, None),
        ("lasting", 20, None),
        ("short", 2, Some(100)),
        ("long", 20, Some(200)),
    ];
    let claims = queues.map(|(id, count, expiry)| subscriber(&mut cluster, id, "", count, expiry));
    claims
        .into_iter()
        .for_each(|claim| leave(&mut cluster, claim));
    // A long queue is first read in its second pass, and each removal is a change.
    assert_eq!(
        passes(&mut search, &mut cluster, 2..1_000),
        [2, 4, 100, 102, 200, 202]
    );
    assert_eq!(claims.map(|claim| length(&cluster, claim)), [0, 20, 0, 0]);
    cluster.connect(1, "new", 60);
    assert_eq!(passes(&mut search, &mut cluster, 1_000..2_000), [1_000]);
}

fn note_count(search: &StaleSearch) -> usize {
    search.pages.iter().map(|page| page.notes.len()).sum()
}

#[test]
fn a_change_of_one_queue_does_not_make_a_pass_read_the_others() {
    let (mut cluster, mut search) = (Cluster::up().formed(), StaleSearch::default());
    let claims = Vec::from_iter((0..Slice::STEPS).map(|number| {
        let claim = subscriber(&mut cluster, &number.to_string(), "", 1, Some(100));
        leave(&mut cluster, claim);
        claim
    }));
    pass(&mut search, &mut cluster, MOVES, 2_000);
    subscriber(&mut cluster, "busy", "", 1, None);
    let goes_on = search.round(
        (&cluster.queues, &cluster.table),
        revision(&cluster),
        &MemberRules::default(),
        MOVES,
        4_000,
        &mut Records::default(),
    );
    assert!(!goes_on, "one slice is enough");
    pass(&mut search, &mut cluster, MOVES, 100_000);
    assert!(claims.iter().all(|claim| length(&cluster, *claim) == 0));
}
