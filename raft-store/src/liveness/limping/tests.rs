//! The rules for limping nodes, without a cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use raftmq_proto::v1::{Capacity, PeerDelay};

use super::capacity::Capacities;
use super::policy::{Action, Observation, Policy};
use super::reports::{LIMPING, Pace, Reports};
use super::waits::{Sample, Waits};
use crate::clock::Moment;
use crate::table::Drain;

const MS: Duration = Duration::from_millis(1);

/// The highest delay during 1,000 pings, whose waits in milliseconds depend on their number.
fn highest_delay(flush_ms: u32, wait_ms: impl Fn(u32) -> u32) -> Duration {
    let mut waits = Waits::default();
    let mut now = Moment::from_nanos(0);
    let delays = (0..1_000).map(|number| {
        let sample = Sample {
            pause: 50 * MS,
            wait: wait_ms(number) * MS,
            flush: Some(flush_ms * MS),
        };
        now = now + sample.pause + sample.wait;
        waits.add(sample, now);
        waits.delay()
    });
    delays.max().unwrap_or_default()
}

#[test]
fn distance_a_longer_route_and_one_stall_are_no_delay() {
    assert_eq!(highest_delay(1, |_| 80), MS);
    assert_eq!(highest_delay(1, |ping| if ping < 333 { 1 } else { 80 }), MS);
    assert_eq!(
        highest_delay(1, |ping| if ping == 333 { 4_000 } else { 1 }),
        MS
    );
}

#[test]
fn slow_flushes_lost_packets_and_rare_long_pauses_are_a_delay() {
    assert_eq!(highest_delay(300, |_| 1), 300 * MS);
    assert!(highest_delay(0, |ping| if ping % 10 == 0 { 205 } else { 1 }) > LIMPING);
    assert!(highest_delay(0, |ping| if ping % 80 == 0 { 1_000 } else { 1 }) > LIMPING);
}

/// Three nodes. The pairs with a delay of 100 ms or more are stalled now.
fn reports(delay_ms: impl Fn([u64; 2]) -> u64) -> Reports {
    let report = |from: u64| {
        let peers = (1..=3).filter(|to| *to != from).map(|to| PeerDelay {
            node_id: to,
            delay_us: delay_ms([from, to]) * 1_000,
            high_delay_us: delay_ms([from, to]) * 1_000,
            stalled_ms_ago: (delay_ms([from, to]) >= 100).then_some(0),
        });
        (from, peers.collect())
    };
    Reports {
        members: vec![1, 2, 3],
        by_observer: BTreeMap::from([1, 2, 3].map(report)),
    }
}

fn around(node: u64, delay_ms: u64) -> Reports {
    reports(|pair| if pair.contains(&node) { delay_ms } else { 1 })
}

fn between_1_and_2() -> Reports {
    reports(|pair| if pair.contains(&3) { 1 } else { 200 })
}

#[test]
fn only_the_common_end_of_the_slow_connections_is_named() {
    use Pace::{Limping, Normal, Slow};
    let paces = |reports: Reports| [1, 2, 3].map(|node| reports.pace(node));
    assert_eq!(paces(around(2, 200)), [Normal, Limping, Normal]);
    assert_eq!(paces(around(2, 15)), [Normal, Slow, Normal]);
    assert_eq!(paces(around(2, 9)), [Normal; 3]);
    assert_eq!(paces(between_1_and_2()), [Normal; 3]);
    assert_eq!(paces(reports(|[_, to]| 100 * to)), [Normal; 3]);
    let mut with_one_observer = around(2, 200);
    with_one_observer.by_observer.remove(&3);
    assert_eq!(with_one_observer.delay(1), Duration::ZERO);
    assert_eq!(paces(with_one_observer), [Normal; 3]);
}

#[test]
fn a_leader_is_to_blame_only_if_the_others_reach_each_other() {
    let blames = |reports: Reports| reports.blames_leader(1, 2, 1_500 * MS);
    assert!(blames(around(1, 200)));
    assert!(!blames(around(2, 200)));
    assert!(!blames(between_1_and_2()));
    assert!(!blames(reports(|_| 200)));
}

/// Plays 10 minutes in which a limping node has a delay of 200 ms.
fn play(limps: impl Fn(u64, usize, &[Observation]) -> bool) -> Vec<(u64, u64, Action)> {
    play_for(600, |second, nodes| {
        for node in 0..3 {
            nodes[node].delay = 200 * MS * u32::from(limps(second, node, nodes));
        }
    })
}

/// Plays three nodes that node 0 leads at first. Returns each action with its second and its node.
fn play_for(seconds: u64, change: impl Fn(u64, &mut [Observation])) -> Vec<(u64, u64, Action)> {
    let mut nodes = [0, 1, 2].map(|node_id| Observation {
        node_id,
        raft_id: node_id,
        pace: Pace::Normal,
        delay: MS,
        leads: node_id == 0,
        incarnation: Some(1),
        drain: None,
        is_kept_in_service: false,
    });
    let mut policy = Policy::new(6_000 * MS);
    let mut done = Vec::new();
    for second in 1..=seconds {
        change(second, &mut nodes);
        for node in &mut nodes {
            node.pace = if node.delay >= LIMPING {
                Pace::Limping
            } else {
                Pace::Normal
            };
        }
        for (node, action) in policy.step(&nodes) {
            done.push((second, node, action));
            let node = node as usize;
            let mut drain = Drain {
                is_automatic: true,
                ..Drain::default()
            };
            drain.is_standby = action == Action::Evict;
            match action {
                Action::HandOver => {
                    nodes[node].leads = false;
                    nodes[(node + 1) % 3].leads = true;
                }
                Action::Drain | Action::Evict => nodes[node].drain = Some(drain),
                Action::Return => nodes[node].drain = None,
                Action::ForgetUndrain => nodes[node].is_kept_in_service = false,
            }
        }
    }
    done
}

#[test]
fn a_limping_leader_hands_over_is_drained_and_returns() {
    let expected = [
        (5, 0, Action::HandOver),
        (25, 0, Action::Drain),
        (39, 0, Action::Evict),
        (130, 0, Action::Return),
    ];
    assert_eq!(play(|second, node, _| node == 0 && second <= 100), expected);
}

#[test]
fn bursts_take_no_follower_out() {
    assert_eq!(play(|second, node, _| node == 1 && second % 60 < 15), []);
}

#[test]
fn each_relapse_doubles_the_time_out() {
    let mut done = play(|_, node, all| node == 1 && all[1].drain.is_none());
    done.retain(|(.., action)| *action != Action::Evict);
    let (pairs, _) = done.as_chunks();
    let times = pairs.iter().map(|[first, second]| second.0 - first.0);
    assert_eq!(Vec::from_iter(times), [30, 60, 120, 240]);
}

#[test]
fn a_new_disk_ends_the_doubled_time_out() {
    let done = play_for(400, |second, nodes| {
        nodes[1].delay = 200 * MS * u32::from(second < 300 && nodes[1].drain.is_none());
        nodes[1].raft_id = if second <= 300 { 1 } else { 4 };
    });
    assert_eq!(done.last(), Some(&(330, 1, Action::Return)));
}

#[test]
fn a_small_delay_moves_the_leadership_but_no_client() {
    let done = play_for(600, |_, nodes| nodes[0].delay = 99 * MS);
    assert_eq!(done, [(5, 0, Action::HandOver)]);
}

#[test]
fn the_work_of_leading_moves_ever_more_seldom_and_drains_nobody() {
    let expected = [(5, 0), (25, 1), (105, 2), (425, 0)]
        .map(|(second, node)| (second, node, Action::HandOver));
    assert_eq!(play(|_, node, all| all[node].leads), expected);
}

#[test]
fn a_heavy_client_with_pauses_is_not_chased_round_the_nodes() {
    let done = play(|second, node, _| second % 90 < 55 && node == if second < 30 { 1 } else { 2 });
    assert!(
        !done.is_empty() && done.iter().all(|(_, node, _)| *node == 1),
        "{done:?}"
    );
}

#[test]
fn an_undrain_holds_until_the_node_has_been_well_for_an_hour() {
    let done = play_for(9_000, |second, nodes| {
        nodes[1].delay = 200 * MS * u32::from(second <= 5_000);
        if second == 25 {
            nodes[1].drain = None;
            nodes[1].is_kept_in_service = true;
            nodes[2].is_kept_in_service = true;
        }
    });
    let expected = [
        (20, 1, Action::Drain),
        (30, 2, Action::ForgetUndrain),
        (8_600, 1, Action::ForgetUndrain),
    ];
    assert_eq!(done, expected);
}

#[test]
fn clients_need_room_on_a_listener_of_the_same_name() {
    let report = |listener: &str, open, free| {
        vec![Capacity {
            listener: listener.to_owned(),
            open,
            free,
        }]
    };
    let capacities = Capacities::default();
    capacities.set(2, report("tls", 0, 6));
    capacities.set(3, report("tls", 0, 4));
    capacities.set(4, report("ws", 0, 99));
    assert!(!capacities.fit(1, &[2, 3]), "node 1 has not reported");
    capacities.set(1, report("tls", 10, 0));
    assert!(capacities.fit(1, &[2, 3]));
    assert!(!capacities.fit(1, &[2, 4]));
}

#[test]
fn a_node_is_fuller_only_while_another_has_room() {
    let report = |open, free| {
        let listener = String::new();
        vec![raftmq_proto::v1::Capacity {
            listener,
            open,
            free,
        }]
    };
    let capacities = Capacities::default();
    let is_fuller = || capacities.is_fuller(1, || vec![2, 3]);
    capacities.set(1, report(1_000, 10));
    capacities.set(2, report(1_000, 0));
    assert!(!is_fuller(), "node 3 has not reported");
    capacities.set(3, report(1_000, 11));
    assert!(is_fuller());
    capacities.set(1, report(1_000, 11));
    assert!(!is_fuller());
    capacities.set(1, report(0, 0));
    assert!(!is_fuller(), "a report from before the node was ready");
}
