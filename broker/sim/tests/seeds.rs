//! Runs the simulation. A failure prints the command that replays it.

use std::process::Command;

fn simulated(arguments: &[&str]) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_raftmq-sim"))
        .args(arguments)
        .output()
        .expect("the program starts");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "raftmq-sim {arguments:?}: {text}");
    text
}

#[test]
fn a_seed_repeats_its_run() {
    // The first one has streams, the second a connector, and the last one accounts.
    let runs = ["1", "2", "4"].map(|seed| {
        // The line has a checksum of all bytes on the network, with their times.
        let first = simulated(&[seed]);
        assert_eq!(first, simulated(&[seed]));
        first.rsplit(' ').next().map(str::to_owned)
    });
    assert!(runs[0] != runs[1] && runs[1] != runs[2], "{runs:?}");
}

#[test]
fn the_guarantees_hold_in_each_outage() {
    simulated(&["0..20"]);
}

/// This seed has a target without transactions, and an operator who resends nothing.
#[test]
fn the_retries_of_a_connector_leave_no_topic_on_an_older_value() {
    simulated(&["29..30"]);
}

#[test]
fn a_corrected_mistake_costs_no_message() {
    simulated(&["1000000000..1000000006"]);
}

#[test]
fn a_member_that_hangs_or_is_denied_costs_no_job() {
    simulated(&["1000000008..1000000010"]);
}

#[test]
fn withheld_messages_cost_no_live_one() {
    simulated(&["1000000006..1000000008"]);
}

/// Each of the eight cases on the leader, and the first one on a follower.
#[test]
fn the_guarantees_hold_beside_a_limping_node() {
    simulated(&["2000000000..2000000009"]);
}

#[test]
fn a_client_waits_for_few_flushes_and_a_majority_restarts_on_slow_disks() {
    simulated(&["3000000000..3000000002"]);
}

#[test]
fn writes_succeed_at_a_round_trip_of_200_ms() {
    simulated(&["3500000000..3500000002"]);
}

/// A roll-out on three nodes, and the restart of a single one.
#[test]
fn a_raised_default_saves_an_offline_session() {
    simulated(&["4000000000..4000000002"]);
}

/// A kill and a stop of all nodes, a time without a majority, and the pause of a single node.
#[test]
fn an_outage_counts_for_no_session() {
    simulated(&["4100000000..4100000004"]);
}

#[test]
fn clients_with_random_identifiers_do_not_fill_the_table() {
    simulated(&["4200000000..4200000001"]);
}

/// A queue's limits, its time, the session expiry, a mount point, and the size of a stream.
#[test]
fn a_change_loses_nothing_that_the_most_lenient_settings_keep() {
    simulated(&["4300000000..4300000005"]);
}

#[test]
fn the_unsent_messages_of_a_connector_take_half_of_the_disk_and_evict_no_backlog() {
    simulated(&["4400000000..4400000002"]);
}

#[test]
fn no_job_is_lost_or_waits_beside_an_idle_member_while_workers_come_and_go() {
    simulated(&["5000000000..5000000002"]);
    // A member has a backlog on disk, and a head that is smaller than its window.
    simulated(&["5000000028"]);
}

#[test]
fn a_consumer_group_survives_bad_jobs_and_keeps_the_order_of_its_keys() {
    simulated(&["5100000000..5100000004"]);
}

#[test]
fn a_request_with_a_key_is_published_once_through_all_faults() {
    simulated(&["5200000000..5200000003"]);
}

mod long {
    #[test]
    #[ignore = "long: scripts/test --long runs it"]
    fn the_guarantees_hold_in_a_thousand_seeds() {
        super::simulated(&["20..1000"]);
        super::simulated(&["1000000006..1000000100"]);
        super::simulated(&["2000000009..2000000200"]);
        super::simulated(&["4300000005..4300000200"]);
        super::simulated(&["5000000002..5000000100"]);
        super::simulated(&["5100000004..5100000100"]);
        super::simulated(&["5200000003..5200000100"]);
    }
}
