//! Clusters of keepers with clocks that the test sets.

use super::*;

const START_MS: i64 = 1_800_000_000_000;
const DAY_MS: i64 = 24 * 3_600_000;
const ROUND_MS: i64 = 200;

struct Node {
    keeper: Keeper,
    is_up: bool,
    /// The errors of its two clocks.
    machine_ahead_ms: i64,
    boot_ahead_ms: i64,
}

struct Cluster {
    nodes: Vec<Node>,
    leader: usize,
    elapsed_ms: i64,
    processes: u64,
}

impl Cluster {
    fn with_clocks(errors_ms: &[i64]) -> Self {
        let node = |(error_ms, id): (&i64, u64)| Node {
            keeper: Keeper::new(id, Saved::default(), Duration::ZERO),
            is_up: true,
            machine_ahead_ms: *error_ms,
            boot_ahead_ms: 77_000 * id as i64,
        };
        Self {
            nodes: errors_ms.iter().zip(1..).map(node).collect(),
            leader: 0,
            elapsed_ms: 0,
            processes: 100,
        }
    }

    fn clocks(&self, id: usize) -> Clocks {
        Clocks {
            boot_ms: self.elapsed_ms + self.nodes[id].boot_ahead_ms,
            machine_ms: START_MS + self.elapsed_ms + self.nodes[id].machine_ahead_ms,
        }
    }

    fn restart(&mut self, id: usize) {
        self.processes += 1;
        let node = &mut self.nodes[id];
        node.keeper = Keeper::new(self.processes, node.keeper.saved(), Duration::ZERO);
    }

    /// All nodes are off for a day.
    fn restart_all(&mut self) {
        (0..self.nodes.len()).for_each(|id| self.restart(id));
        self.elapsed_ms += DAY_MS;
    }

    fn round(&mut self) {
        self.elapsed_ms += ROUND_MS;
        let (leader, at_leader) = (self.leader, self.clocks(self.leader));
        let voters = Vec::from_iter(0..self.nodes.len() as u64);
        self.nodes[leader]
            .keeper
            .lead(leader as u64, &voters, at_leader);
        for id in (0..self.nodes.len()).filter(|id| *id != leader) {
            if self.nodes[id].is_up {
                let now = self.clocks(id);
                let report = self.nodes[id].keeper.report(now);
                self.nodes[leader].keeper.note(id as u64, report);
                let answer = self.nodes[leader].keeper.answer(at_leader);
                self.nodes[id].keeper.follow(answer, now.boot_ms, now);
            }
        }
    }

    /// The errors of the steady time and of the calendar, if the node would act on its time.
    fn errors_ms(&self, id: usize) -> Option<(i64, i64)> {
        let (keeper, now) = (&self.nodes[id].keeper, self.clocks(id));
        let base_ms = keeper.base_ms().filter(|_| keeper.is_trusted(now))?;
        let steady_ms = now.boot_ms + base_ms - START_MS - self.elapsed_ms;
        Some((steady_ms, steady_ms + keeper.saved().offset_ms))
    }

    /// The error of the steady time, once the leader has one.
    fn settled_error_ms(&mut self) -> i64 {
        (0..5).for_each(|_| self.round());
        self.errors_ms(self.leader).expect("a time").0
    }

    /// Runs for 12 s. No node may ever have another steady time than this.
    #[track_caller]
    fn expect(&mut self, steady_error_ms: i64, calendar_error_ms: i64) {
        let up = Vec::from_iter((0..self.nodes.len()).filter(|id| self.nodes[*id].is_up));
        for _ in 0..60 {
            self.round();
            for (steady_ms, _) in up.iter().filter_map(|id| self.errors_ms(*id)) {
                assert_eq!(steady_ms, steady_error_ms);
            }
        }
        for id in up {
            assert_eq!(
                self.errors_ms(id),
                Some((steady_error_ms, calendar_error_ms))
            );
        }
    }
}

const ERRORS_MS: [i64; 4] = [40 * DAY_MS, 10_000, -40 * DAY_MS, -START_MS];

#[test]
fn one_wrong_clock_changes_nothing_at_a_start_or_later_on_any_node() {
    for (error_ms, id) in ERRORS_MS.iter().flat_map(|it| [(*it, 0), (*it, 1)]) {
        let mut cluster = Cluster::with_clocks(&[0; 3]);
        for error_ms in [error_ms, 0, error_ms] {
            cluster.nodes[id].machine_ahead_ms = error_ms;
            cluster.expect(0, 0);
        }
        cluster.nodes[2].is_up = false;
        cluster.expect(0, 0);
        cluster.restart(0);
        cluster.expect(0, 0);
        cluster.restart_all();
        cluster.expect(0, 0);
    }
}

#[test]
fn two_wrong_clocks_of_five_change_nothing_even_if_only_three_nodes_start() {
    let mut cluster = Cluster::with_clocks(&[40 * DAY_MS, -40 * DAY_MS, 0, 0, 0]);
    cluster.expect(0, 0);
    (cluster.nodes[3].is_up, cluster.nodes[4].is_up) = (false, false);
    cluster.restart_all();
    cluster.expect(0, 0);
}

#[test]
fn a_jump_of_the_majority_moves_only_the_calendar_and_outlasts_a_restart() {
    for (error_ms, nodes) in ERRORS_MS.iter().flat_map(|it| [(*it, 1), (*it, 3)]) {
        let mut cluster = Cluster::with_clocks(&vec![0; nodes]);
        cluster.expect(0, 0);
        for node in &mut cluster.nodes[..=nodes / 2] {
            node.machine_ahead_ms = error_ms;
        }
        cluster.expect(0, error_ms);
        // After a jump back, the advance of the clocks during a stop may be its correction.
        let uncounted_ms = if error_ms < 0 { DAY_MS } else { 0 };
        cluster.restart_all();
        let steady_ms = cluster.settled_error_ms();
        assert!(
            (steady_ms + uncounted_ms).abs() <= STEP_MS_MAX,
            "{steady_ms}"
        );
        cluster.expect(steady_ms, error_ms);
    }
}

#[test]
fn a_wrong_clock_does_not_decide_while_the_clocks_jump_one_after_another() {
    let mut cluster = Cluster::with_clocks(&[0, 0, DAY_MS]);
    cluster.expect(0, 0);
    cluster.nodes[0].machine_ahead_ms = 40 * DAY_MS;
    for _ in 0..25 {
        cluster.round();
        assert_eq!(cluster.errors_ms(0), Some((0, 0)));
    }
    cluster.nodes[1].machine_ahead_ms = 40 * DAY_MS;
    cluster.expect(0, 40 * DAY_MS);
    // Clocks that never agree still move the calendar to their median.
    cluster.nodes[0].machine_ahead_ms = 2 * DAY_MS;
    cluster.expect(0, 2 * DAY_MS);
}

#[test]
fn a_board_that_starts_in_1970_goes_on_at_its_last_time() {
    let mut board = Cluster::with_clocks(&[0]);
    board.expect(0, 0);
    board.restart_all();
    let in_1970_ms = -START_MS - board.elapsed_ms;
    board.nodes[0].machine_ahead_ms = in_1970_ms;
    board.expect(-DAY_MS - ROUND_MS, in_1970_ms);
    board.nodes[0].machine_ahead_ms = 0;
    board.expect(-DAY_MS - ROUND_MS, 0);
}

#[test]
fn the_steady_time_follows_small_corrections() {
    let mut cluster = Cluster::with_clocks(&[0]);
    cluster.expect(0, 0);
    cluster.nodes[0].machine_ahead_ms = STEP_MS_MAX;
    cluster.expect(STEP_MS_MAX, STEP_MS_MAX);
}

#[test]
fn a_leader_whose_boot_clock_jumps_takes_the_time_of_the_others() {
    let mut cluster = Cluster::with_clocks(&[0; 3]);
    cluster.expect(0, 0);
    let leader = &mut cluster.nodes[0];
    leader.boot_ahead_ms += 40 * DAY_MS;
    leader.machine_ahead_ms += 40 * DAY_MS;
    cluster.expect(0, 0);
}

#[test]
fn a_new_leader_needs_no_report_and_a_late_report_is_no_jump() {
    let mut cluster = Cluster::with_clocks(&[0; 3]);
    cluster.expect(0, 0);
    assert_eq!(cluster.errors_ms(1), Some((0, 0)));
    let held_up = [1, 2].map(|id| cluster.nodes[id].keeper.report(cluster.clocks(id)));
    for _ in 0..70 {
        cluster.elapsed_ms += ROUND_MS;
        let (now, leader) = (cluster.clocks(0), &mut cluster.nodes[0].keeper);
        leader.note(1, held_up[0]);
        leader.note(2, held_up[1]);
        leader.lead(0, &[0, 1, 2], now);
        assert_eq!(leader.saved().offset_ms, 0);
    }
    assert_eq!(cluster.errors_ms(0), None, "no majority has confirmed it");
}

#[test]
fn a_start_that_undoes_a_jump_back_lets_no_time_pass() {
    // A board can also have had its very first start in 1970. Its offset is then never negative.
    for first_error_ms in [0, -START_MS] {
        for nodes in [1, 3] {
            let mut cluster = Cluster::with_clocks(&vec![first_error_ms; nodes]);
            cluster.expect(first_error_ms, first_error_ms);
            cluster
                .nodes
                .iter_mut()
                .for_each(|node| node.machine_ahead_ms = 0);
            cluster.expect(first_error_ms, 0);
            for error_ms in [-START_MS, -30 * DAY_MS, 0] {
                cluster
                    .nodes
                    .iter_mut()
                    .for_each(|node| node.machine_ahead_ms = error_ms);
                cluster.restart_all();
                let steady_ms = cluster.settled_error_ms();
                assert!(steady_ms <= first_error_ms, "{steady_ms}");
                cluster.expect(steady_ms, error_ms);
            }
            // The jump is undone, so all stops have counted, and the next one does.
            cluster.restart_all();
            cluster.expect(first_error_ms, 0);
        }
    }
}

#[test]
fn one_wrong_file_is_no_evidence() {
    for id in [0, 1] {
        for is_third_up in [false, true] {
            let mut cluster = Cluster::with_clocks(&[0; 3]);
            cluster.expect(0, 0);
            cluster.nodes[id].keeper.saved.confirmed_ms += START_MS;
            cluster.nodes[2].is_up = is_third_up;
            cluster.restart_all();
            cluster.expect(0, 0);
        }
    }
}
