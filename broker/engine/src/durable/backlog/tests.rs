//! Rounds through real queues.

use super::*;
use crate::node::router::testing::Cluster;
use raftmq_proto::v1::LossCause;
use raftmq_store::{
    queues::{
        Claim, Options, Owner, Path, QueueLimits, Record, Records, Room, Source, SpillLimits,
        SpillRecord, Target,
    },
    streams::{ReaderKey, StreamId, StreamRecord, When},
};

fn enqueue(cluster: &mut Cluster, claim: Claim, frame: &[u8], at_ms: u64) {
    let mut targets = Vec::new();
    let target = Target {
        session: claim.session,
        path: Path::Queue,
        options: Options {
            qos: 1,
            ..Options::default()
        },
    };
    target.append_to(&mut targets);
    let (source, targets) = (Source::Unchecked, &targets[..]);
    cluster.record(Record::Published {
        source,
        at_ms,
        frame,
        targets,
    });
}

/// The result of a round, and its number of steps.
fn round(cluster: &Cluster, now_ms: u64) -> (Backlog, usize) {
    round_of(&mut BacklogScan::default(), cluster, now_ms)
}

fn round_of(scan: &mut BacklogScan, cluster: &Cluster, now_ms: u64) -> (Backlog, usize) {
    let revision = Revision {
        table: cluster.table.applied_index(),
        queues: 0,
    };
    let step = |count| {
        Some((
            scan.advance(&cluster.queues, &cluster.table, revision, now_ms)?,
            count,
        ))
    };
    (1..100).find_map(step).expect("an end")
}

fn shown(mark: &Option<QueueMark>) -> Option<(&str, u64)> {
    mark.as_ref().map(|it| (it.client_id.as_str(), it.value))
}

#[test]
fn a_round_finds_the_extremes_in_bounded_steps() {
    let mut cluster = Cluster::up().formed();
    for n in 0..2 * PIECE_SESSIONS {
        cluster.connect(1, &format!("idle-{n}"), 60);
    }
    let [large, long, old] = ["big", "long", "old"].map(|id| cluster.connect(1, id, 60));
    enqueue(&mut cluster, large, &[0; 100_000], 9_000);
    (0..90).for_each(|_| enqueue(&mut cluster, long, b"x", 9_000));
    enqueue(&mut cluster, old, b"x", 3_000);
    let (found, steps) = round(&cluster, 10_000);
    assert_eq!(steps, 3);
    assert_eq!(shown(&found.longest_messages), Some(("long", 90)));
    assert_eq!(shown(&found.fullest_percent), Some(("long", 80)));
    assert_eq!(shown(&found.oldest_seconds), Some(("old", 7)));
    assert_eq!(shown(&found.largest_bytes).map(|it| it.0), Some("big"));
}

#[test]
fn a_change_or_a_deadline_costs_no_visit_of_all_sessions_and_the_result_stays_current() {
    let mut cluster = Cluster::up().formed();
    for n in 0..PIECE_SESSIONS {
        cluster.connect(1, &format!("idle-{n}"), 60);
    }
    let claim = cluster.connect(2, "away", 100);
    cluster.lose_node_2();
    let sent_upto = Some(0);
    cluster.record(Record::Disconnected { claim, sent_upto });
    enqueue(&mut cluster, claim, b"x", 0);
    // The deadlines then lie on a page that does not change any more.
    for n in 0..PIECE_SESSIONS {
        cluster.connect(1, &format!("later-{n}"), 60);
    }
    let mut scan = BacklogScan::default();
    let visits = |second: &u64| {
        if *second == 30 {
            cluster.connect(1, "new", 60);
        }
        let mut fresh = BacklogScan::default();
        let (found, steps) = round_of(&mut scan, &cluster, second * 1_000);
        assert_eq!(found, round_of(&mut fresh, &cluster, second * 1_000).0);
        assert_eq!(scan.waiting(), fresh.waiting());
        steps > 1
    };
    // Later rounds read only the pages of the change and of the deadlines.
    assert_eq!(Vec::from_iter((0..100).filter(visits)), [0]);
}

#[test]
fn a_session_with_messages_is_expiring_in_the_last_quarter_of_its_interval() {
    let mut cluster = Cluster::up().formed();
    let claim = cluster.connect(2, "away", 100);
    cluster.connect(2, "empty", 90);
    cluster.lose_node_2();
    let sent_upto = Some(0);
    cluster.record(Record::Disconnected { claim, sent_upto });
    (0..3).for_each(|_| enqueue(&mut cluster, claim, b"x", 0));
    assert_eq!(round(&cluster, 75_000).0.expiring_messages, 0);
    let (found, _) = round(&cluster, 80_000);
    assert_eq!(found.expiring_messages, 3);
    assert_eq!(shown(&found.next_expiry_seconds), Some(("away", 20)));
}

const ROOM_BYTES: u64 = 4 << 20;

/// A cluster in which only the memory limits the queues of these clients. They are connected to node 2.
fn with_room<const N: usize>(client_ids: [&str; N], expiry_seconds: u32) -> (Cluster, [Claim; N]) {
    let mut cluster = Cluster::up().formed();
    let room = Room {
        bytes: ROOM_BYTES,
        ..Room::default()
    };
    cluster.record(Record::Room { room, at_ms: 0 });
    let claims = client_ids.map(|client_id| {
        let mut claim = cluster.connect(2, client_id, expiry_seconds);
        claim.epoch += 1;
        let limits = QueueLimits {
            growth: Growth::Auto,
            ..cluster
                .queues
                .queue(claim.session)
                .expect("a queue")
                .limits()
        };
        cluster.record(Record::Claimed(Owner {
            claim,
            client_id,
            node: 2,
            limits,
        }));
        claim
    });
    (cluster, claims)
}

/// Ends the connections of node 2 at the time 0.
fn leave(cluster: &mut Cluster, claims: &[Claim]) {
    cluster.lose_node_2();
    for &claim in claims {
        let sent_upto = Some(0);
        cluster.record(Record::Disconnected { claim, sent_upto });
    }
}

/// A round through a few sessions, after new entries in the log of the queues.
fn look(scan: &mut BacklogScan, cluster: &Cluster, now_ms: u64) -> Backlog {
    let revision = Revision {
        table: cluster.table.applied_index(),
        queues: now_ms,
    };
    let found = scan.advance(&cluster.queues, &cluster.table, revision, now_ms);
    found.expect("one step")
}

fn first_losses(backlog: &Backlog) -> Vec<(&str, LossCause, u64)> {
    let large = backlog
        .forecasts
        .iter()
        .filter(|forecast| forecast.is_large);
    Vec::from_iter(
        large.map(|forecast| (&*forecast.client_id, forecast.cause(), forecast.in_seconds)),
    )
}

#[test]
fn the_forecast_names_the_largest_queue_and_the_second_in_which_it_drops() {
    let (mut cluster, claims) = with_room(["device", "second", "worker"], 7_200);
    let [device, second, worker] = claims;
    leave(&mut cluster, &claims);
    enqueue(&mut cluster, device, &[0; ROOM_BYTES as usize / 16], 0);
    (0..100).for_each(|_| enqueue(&mut cluster, second, &[0; 3_000], 0));
    let (mut scan, mut foretold) = (BacklogScan::default(), None);
    let mut now = 0;
    while cluster
        .queues
        .queue(worker.session)
        .expect("a queue")
        .counts()
        .waiting
        == 20 * now
    {
        now += 1;
        (0..20).for_each(|_| enqueue(&mut cluster, worker, &[0; 1_000], now * 1_000));
        let found = look(&mut scan, &cluster, now * 1_000);
        if now == 60 {
            let [("worker", LossCause::Memory, seconds), other] = first_losses(&found)[..] else {
                panic!("{found:?}");
            };
            assert_eq!(other, ("second", LossCause::Expiry, 7_140));
            assert_eq!(found.forecasts[0].queued_messages, 1_200);
            foretold = Some(now + seconds + 1);
        }
    }
    assert_eq!(foretold, Some(now));
    let found = look(&mut scan, &cluster, now * 1_000);
    assert_eq!(first_losses(&found)[0], ("worker", LossCause::Memory, 0));
}

#[test]
fn a_disk_that_other_programs_fill_threatens_only_while_messages_arrive() {
    let (mut cluster, [claim]) = with_room(["worker"], 1_000_000);
    leave(&mut cluster, &[claim]);
    (0..1_500).for_each(|_| enqueue(&mut cluster, claim, &[0; 1_000], 0));
    let mut scan = BacklogScan::default();
    let mut run = |seconds: std::ops::Range<u64>, messages: u64| {
        let found = seconds.map(|now| {
            cluster.record(Record::Spill(SpillRecord::Limits(SpillLimits {
                disk_bytes: (1_000 - now) << 20,
                may_begin: true,
                memory_bytes: ROOM_BYTES,
            })));
            (0..messages).for_each(|_| enqueue(&mut cluster, claim, &[0; 1_000], now * 1_000));
            look(&mut scan, &cluster, now * 1_000)
        });
        let last = found.last().expect("a round");
        Vec::from_iter(last.forecasts.iter().map(LossForecast::cause))
    };
    assert!(!run(0..60, 0).contains(&LossCause::Disk));
    assert_eq!(run(60..120, 1), [LossCause::Disk]);
}

#[test]
fn a_connected_client_has_a_forecast_only_while_it_falls_behind() {
    let (mut cluster, [claim]) = with_room(["worker"], 7_200);
    let (mut scan, mut last) = (BacklogScan::default(), 0);
    let mut run = |seconds: std::ops::Range<u64>, acknowledged: u64| {
        let found = seconds.map(|now| {
            (0..20).for_each(|_| enqueue(&mut cluster, claim, &[0; 1_000], now * 1_000));
            for _ in 0..acknowledged {
                last += 1;
                let first = last;
                cluster.record(Record::Done { claim, first, last });
            }
            look(&mut scan, &cluster, now * 1_000)
        });
        let last = found.last().expect("a round");
        Vec::from_iter(last.forecasts.iter().map(LossForecast::cause))
    };
    assert_eq!(run(0..30, 20), []);
    assert_eq!(run(30..130, 10), [LossCause::Memory]);
    assert_eq!(run(130..140, 30), []);
}

/// Offline readers with these filters, which are also their client identifiers. The stream captures the topic `t`.
fn with_readers<const N: usize>(filters: [&str; N], max_age_seconds: u64) -> (Cluster, StreamId) {
    let (mut cluster, claims) = with_room(filters, 100);
    let stream = cluster.add_stream("s", |stream| {
        (stream.max_bytes, stream.max_age_seconds) = (1 << 40, max_age_seconds);
    });
    let mut records = Records::default();
    crate::streams::push_definitions(&cluster.queues, &cluster.table, &mut records);
    cluster.apply(&records);
    for (filter, Claim { session, .. }) in filters.into_iter().zip(claims) {
        cluster.subscribe(filter, &format!("/{filter}"), 1, 0);
        cluster.record(Record::Stream(StreamRecord::ReaderSet {
            stream,
            reader: ReaderKey::Session { session, filter },
            next: 1,
            start: "",
            when: When::New,
        }));
    }
    leave(&mut cluster, &claims);
    (cluster, stream)
}

#[test]
fn unread_messages_count_for_an_expiring_reader_and_are_only_possible_behind_a_narrower_filter() {
    for (filter, certain, possible) in [
        ("$stream/s", 5, 0),
        ("$stream/s/+", 5, 0),
        ("$stream/s/u", 0, 5),
    ] {
        let (mut cluster, stream) = with_readers([filter], 0);
        let mut scan = BacklogScan::default();
        assert_eq!(look(&mut scan, &cluster, 80_000), Backlog::default());
        (0..5).for_each(|_| cluster.capture(stream, 80_000));
        // The page of the reader has no new version.
        let found = look(&mut scan, &cluster, 80_000 + UNREAD_REFRESH_MS);
        assert_eq!(shown(&found.next_expiry_seconds), Some((filter, 10)));
        assert_eq!(found.expiring_messages, certain);
        let forecast = &found.forecasts[0];
        assert_eq!(
            (forecast.unread_messages, forecast.possible_messages),
            (certain, possible)
        );
    }
}

#[test]
fn a_large_backlog_in_a_stream_ends_with_the_session_or_with_the_retention() {
    for (max_age_seconds, cause, seconds) in
        [(0, LossCause::Expiry, 90), (50, LossCause::Stream, 40)]
    {
        let (mut cluster, stream) = with_readers(["$stream/s", "$stream/s/u"], max_age_seconds);
        (0..9_999).for_each(|_| cluster.capture(stream, 0));
        assert_eq!(round(&cluster, 10_000).0.forecasts, []);
        cluster.capture(stream, 0);
        let (found, _) = round(&cluster, 10_000);
        assert_eq!(first_losses(&found), [("$stream/s", cause, seconds)]);
    }
}
