//! Episodes as the nodes record them, and the incidents that they make. Times are in seconds.

use raftmq_api_types::Severity::{self, Critical, Notice, Warning};
use raftmq_proto::v1::{Condition, Episode, condition::Kind};

use super::super::timeline::row_of;
use super::*;

const ONGOING: u64 = u64::MAX;

/// The kind, the code, the node or 0, the start and the end of an episode.
type Seen = (Kind, &'static str, u64, u64, u64);

fn incidents_at(now_s: u64, seen: &[Seen]) -> Vec<EpisodeRow> {
    let mut episodes =
        Vec::from_iter(
            seen.iter()
                .map(|&(kind, code, node_id, start_s, end_s)| Episode {
                    condition: Some(Condition {
                        kind: kind.into(),
                        code: code.to_owned(),
                        node_id: Some(node_id).filter(|id| *id > 0),
                        // The peer of a link.
                        subject: "2".to_owned(),
                    }),
                    message: code.to_owned(),
                    start_ms: start_s * 1_000,
                    end_ms: end_s.checked_mul(1_000),
                }),
        );
    episodes.sort_by_key(|episode| episode.start_ms);
    let all = Vec::from_iter(episodes.iter().filter_map(|episode| {
        let condition = episode.condition.as_ref()?;
        Some(Observation::new(condition, row_of(condition, episode, 1)))
    }));
    let mut rows = incidents(&all, &Witnesses::default(), now_s * 1_000);
    rows.reverse();
    rows
}

#[track_caller]
fn assert_rows(now_s: u64, seen: &[Seen], expected: &[(Severity, &str)]) {
    let rows = incidents_at(now_s, seen);
    let found = rows
        .iter()
        .map(|row| (row.severity.unwrap_or(Notice), row.code.as_str()));
    assert_eq!(Vec::from_iter(found), expected, "{rows:#?}");
}

fn silence(node_id: u64, start_s: u64, end_s: u64) -> Vec<Seen> {
    vec![
        (Kind::NodeState, "unreachable", node_id, start_s, end_s),
        (Kind::Critical, "node_unreachable", node_id, start_s, end_s),
    ]
}

/// A step of `cluster.sh rollout` that takes 12 s, as version 0.5.0 records it.
fn drained_restart(node_id: u64, at: u64) -> Vec<Seen> {
    let around = vec![
        (Kind::NodeState, "drained", node_id, at, at + 3),
        (Kind::Notice, "node_draining", node_id, at, at + 8),
        (Kind::Leader, "leader", node_id % 3 + 1, at + 1, at + 21),
        (Kind::NodeState, "starting", node_id, at + 8, at + 10),
        (
            Kind::Warning,
            "drained_node_behind",
            node_id,
            at + 8,
            at + 10,
        ),
        (Kind::NodeState, "drained", node_id, at + 10, at + 12),
        (Kind::Notice, "node_draining", node_id, at + 10, at + 12),
    ];
    [silence(node_id, at + 3, at + 8), around].concat()
}

#[test]
fn a_roll_out_has_one_notice_for_each_node_and_a_failure_after_it_is_critical() {
    let mut seen = [(1, 100), (2, 120), (3, 140)]
        .map(|(id, at)| drained_restart(id, at))
        .concat();
    seen.extend([
        (Kind::Leader, "leader", 1, 0, 101),
        (Kind::Critical, "setting_differs", 0, 108, 149),
        (Kind::Critical, "link_down", 1, 128, 131),
    ]);
    let planned = (Notice, "planned_stop");
    assert_rows(200, &seen, &[planned; 3]);
    let first = &incidents_at(200, &seen)[0];
    assert_eq!((first.start_ms, first.end_ms), (100_000, Some(112_000)));

    seen.extend(silence(3, 153, 160));
    assert_rows(
        200,
        &seen,
        &[planned, planned, planned, (Critical, "node_unreachable")],
    );
}

#[test]
fn a_stop_without_a_drain_is_planned_unless_the_node_had_failed_before() {
    let mut seen = silence(2, 101, 110);
    seen.push((Kind::Notice, "node_stop_requested", 2, 100, 105));
    assert_rows(200, &seen, &[(Notice, "planned_stop")]);
    seen.push((Kind::Critical, "node_not_ready", 2, 60, 101));
    assert_rows(200, &seen, &[(Critical, "node_not_ready")]);
}

/// Node 1 is the observer, so these are its records about itself. The finding is that of the other nodes.
fn restarts_of_node_1(requests: &[(u64, u64)], downtimes: &[(u64, u64)]) -> Vec<Seen> {
    let mut seen = vec![(Kind::Critical, "node_unreachable", 1, 101, 108)];
    for &(start_s, end_s) in requests {
        seen.push((Kind::Notice, "node_stop_requested", 1, start_s, end_s));
    }
    for &(start_s, end_s) in downtimes {
        seen.push((Kind::NodeState, "unreachable", 1, start_s, end_s));
    }
    seen
}

#[test]
fn a_planned_stop_hides_no_crash_just_before_or_after_it() {
    let crash = [(Critical, "node_unreachable")];
    let before = restarts_of_node_1(&[(102, 103)], &[(100, 101), (103, 108)]);
    assert_rows(200, &before, &crash);
    let after = restarts_of_node_1(&[(99, 100)], &[(100, 104), (106, 108)]);
    assert_rows(200, &after, &crash);
}

#[test]
fn a_slow_stop_just_after_a_restart_is_planned_too() {
    let seen = restarts_of_node_1(&[(99, 100), (109, 115)], &[(100, 108), (115, 120)]);
    assert_rows(200, &seen, &[(Notice, "planned_stop")]);
}

#[test]
fn a_drained_node_that_stays_away_becomes_critical() {
    let mut seen = silence(2, 100, ONGOING);
    seen.push((Kind::Notice, "node_draining", 2, 90, ONGOING));
    assert_rows(400, &seen, &[(Notice, "planned_stop")]);
    assert_rows(401, &seen, &[(Critical, "node_unreachable")]);
}

#[test]
fn neither_an_automatic_drain_nor_a_fault_during_a_drain_is_planned() {
    let mut seen = silence(2, 100, 110);
    seen.extend([
        (Kind::NodeState, "drained", 2, 90, 100),
        (Kind::Warning, "node_auto_drained", 2, 90, 110),
        (Kind::Notice, "node_draining", 3, 200, 220),
        (Kind::NodeState, "behind", 3, 220, 230),
        (Kind::Warning, "drained_node_behind", 3, 220, 230),
    ]);
    let expected = [
        (Warning, "node_auto_drained"),
        (Critical, "node_unreachable"),
        (Notice, "node_draining"),
        (Warning, "drained_node_behind"),
    ];
    assert_rows(300, &seen, &expected);
}

#[test]
fn the_death_of_the_leader_is_one_row_with_its_election() {
    let mut seen = silence(1, 100, 160);
    seen.extend([
        (Kind::Leader, "leader", 1, 0, 100),
        (Kind::Critical, "no_leader", 0, 100, 102),
        (Kind::NodeState, "no_quorum", 2, 100, 102),
        (Kind::Leader, "leader", 2, 102, 500),
        (Kind::Leader, "leader", 3, 500, ONGOING),
    ]);
    assert_rows(
        600,
        &seen,
        &[(Critical, "node_unreachable"), (Notice, "leader")],
    );
    assert!(incidents_at(600, &seen)[0].message.ends_with(PAUSED));
}

#[test]
fn an_election_in_a_quick_roll_out_is_no_outage() {
    let mut seen = [silence(1, 100, 103), silence(2, 102, 104)].concat();
    seen.extend([
        (Kind::Notice, "node_stop_requested", 1, 99, 100),
        (Kind::Notice, "node_stop_requested", 2, 101, 102),
        (Kind::Critical, "no_leader", 0, 101, 103),
    ]);
    assert_rows(200, &seen, &[(Notice, "planned_stop"); 2]);
}

#[test]
fn planned_stops_hide_no_outage_and_no_fault_that_outlasts_them() {
    let mut seen = [drained_restart(1, 100), drained_restart(2, 101)].concat();
    seen.extend([
        (Kind::Critical, "no_quorum", 0, 104, 108),
        (Kind::NodeState, "no_quorum", 3, 104, 108),
        (Kind::Critical, "setting_differs", 0, 109, 900),
        (Kind::Critical, "link_down", 1, 110, ONGOING),
    ]);
    let expected = [
        (Notice, "planned_stop"),
        (Notice, "planned_stop"),
        (Critical, "no_quorum"),
        (Critical, "setting_differs"),
        (Critical, "link_down"),
    ];
    assert_rows(1_000, &seen, &expected);
}

#[test]
fn a_finding_that_comes_and_goes_is_one_row() {
    let starts = (0..400).map(|round| round * 60).chain([90_000]);
    let seen = Vec::from_iter(starts.map(|at| (Kind::Warning, "client_denied", 1, at, at + 30)));
    let times = incidents_at(100_000, &seen)
        .into_iter()
        .map(|row| row.times);
    assert_eq!(Vec::from_iter(times), [Some(400), None]);
}
