//! Rounds through real queues.

use super::*;
use crate::node::router::testing::Cluster;
use raftmq_store::queues::{Claim, Options, Path, Record, Source, Target};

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
