//! Clocks that differ from the cluster's time, or have jumped.

use std::time::Duration;

use raftmq_api_types::Severity;
use raftmq_config::measures::rounded_time;

use super::Evidence;
use super::Finding;
use crate::cluster::evidence::{ClockReading, NodeEvidence, answered};
use crate::node::InspectReply;

/// The smallest skew that is reported.
const SKEW_MS: u64 = 1_000;
/// With this skew, a node refuses new certificates and tokens, or accepts expired ones.
const SKEW_MS_CRITICAL: u64 = 60_000;
/// A jump is reported for this long.
const JUMP_SHOWN_MS: u64 = 3_600_000;
/// The plugins whose logins end at a time that another machine has chosen.
const WITH_TOKENS: [&str; 2] = ["rmqtt-auth-jwt", "rmqtt-auth-http"];

const FIX: &str = "Let the time service set the clocks: timedatectl set-ntp true on each machine; \
    timedatectl timesync-status shows the source.";

pub(super) fn findings(evidence: &Evidence) -> Vec<Finding> {
    let nodes = answered(&evidence.nodes);
    let each = nodes.filter_map(|(node, answer)| of_skew(node, answer).or(of_jump(node, answer)));
    each.collect()
}

fn of_skew(node: &NodeEvidence, answer: &InspectReply) -> Option<Finding> {
    let (clock, reference) = match answer.clock {
        Some(own) => {
            let clock = ClockReading {
                offset_ms: own.ahead_ms,
                uncertainty_ms: 0,
            };
            (clock, "the cluster's time")
        }
        // The node has not reached a leader.
        None => (node.clock?, "the time of the asked node"),
    };
    // A lower bound of the skew.
    let skew = clock
        .offset_ms
        .unsigned_abs()
        .saturating_sub(clock.uncertainty_ms);
    if skew < SKEW_MS {
        return None;
    }
    let severity = match skew < SKEW_MS_CRITICAL {
        true => Severity::Warning,
        false => Severity::Critical,
    };
    let direction = match clock.offset_ms > 0 {
        true => "ahead of",
        false => "behind",
    };
    let message = format!(
        "The clock of node {} is {} {direction} {reference}.{}",
        node.name,
        rounded_time(Duration::from_millis(skew)),
        uses_of_clock(answer)
    );
    Some(
        Finding::new(severity, "clock_skew", message)
            .at(node.id)
            .shown_by("offset_ms", clock.offset_ms)
            .shown_by("uncertainty_ms", clock.uncertainty_ms)
            .fixed_by(FIX),
    )
}

/// A sentence about the checks that cannot use the cluster's time, if the node makes any.
fn uses_of_clock(answer: &InspectReply) -> &'static str {
    let has_tokens = WITH_TOKENS
        .iter()
        .any(|it| answer.plugins.contains_key(*it));
    match (answer.tls_usages.is_empty(), has_tokens) {
        (true, false) => "",
        (true, true) => " The node checks tokens by its own clock.",
        (false, false) => " The node checks certificates by its own clock.",
        (false, true) => " The node checks certificates and tokens by its own clock.",
    }
}

fn of_jump(node: &NodeEvidence, answer: &InspectReply) -> Option<Finding> {
    let clock = answer.clock?;
    let direction = match clock.last_jump_ms > 0 {
        true => "forward",
        false => "back",
    };
    let message = format!(
        "The clock of node {} has jumped {direction} by {}. Nothing has expired for that.",
        node.name,
        rounded_time(Duration::from_millis(clock.last_jump_ms.unsigned_abs()))
    );
    let fix =
        "If the machine gets its time after its start, let the service wait for time-sync.target.";
    let finding = Finding::new(Severity::Notice, "clock_jumped", message)
        .at(node.id)
        .shown_by("jump_ms", clock.last_jump_ms)
        .fixed_by(fix);
    (clock.jumps > 0 && clock.last_jump_ago_ms < JUMP_SHOWN_MS).then_some(finding)
}

#[cfg(test)]
mod tests {
    use super::super::testing::{codes, healthy};
    use super::*;
    use raftmq_proto::v1::ClockState;

    fn with_clock(offset_ms: i64, uncertainty_ms: u64) -> Vec<Finding> {
        let mut evidence = healthy();
        evidence.nodes[1].clock = Some(ClockReading {
            offset_ms,
            uncertainty_ms,
        });
        findings(&evidence)
    }

    #[test]
    fn a_clock_that_is_off_by_a_second_is_found_in_either_direction() {
        for offset_ms in [1_100, -1_100] {
            let findings = with_clock(offset_ms, 50);
            assert_eq!(codes(&findings), ["clock_skew"]);
            assert_eq!(
                (findings[0].node_id, findings[0].severity),
                (Some(2), Severity::Warning)
            );
        }
        assert_eq!(with_clock(-3_600_000, 50)[0].severity, Severity::Critical);
    }

    fn with_state(clock: ClockState, change: impl FnOnce(&mut InspectReply)) -> Vec<Finding> {
        let mut evidence = healthy();
        // A wrong clock of the asked node makes all others look wrong.
        for node in &mut evidence.nodes {
            node.clock = Some(ClockReading::new(90_000, 0, 0));
            node.answer.as_mut().unwrap().clock = Some(ClockState::default());
        }
        let answer = evidence.nodes[0].answer.as_mut().unwrap();
        answer.clock = Some(clock);
        change(answer);
        findings(&evidence)
    }

    #[test]
    fn the_node_that_differs_from_the_cluster_is_named_with_the_checks_that_use_its_clock() {
        let ahead = ClockState {
            ahead_ms: 40 * 86_400_000,
            ..ClockState::default()
        };
        let found = with_state(ahead, |_| {});
        assert_eq!(
            (codes(&found), found[0].node_id),
            (vec!["clock_skew"], Some(1))
        );
        assert!(
            found[0]
                .message
                .ends_with("is 40 days ahead of the cluster's time.")
        );
        let found = with_state(ahead, |it| {
            _ = it.plugins.insert("rmqtt-auth-jwt".into(), 1)
        });
        assert!(
            found[0]
                .message
                .ends_with("checks tokens by its own clock.")
        );
    }

    #[test]
    fn a_jump_is_a_notice_for_an_hour() {
        let jumped = |last_jump_ago_ms| ClockState {
            jumps: 1,
            last_jump_ms: 90_000,
            last_jump_ago_ms,
            ..ClockState::default()
        };
        assert_eq!(codes(&with_state(jumped(0), |_| {})), ["clock_jumped"]);
        assert_eq!(with_state(jumped(JUMP_SHOWN_MS), |_| {}), []);
    }

    #[test]
    fn a_slow_answer_proves_nothing() {
        assert_eq!(with_clock(1_100, 500), []);
    }

    #[test]
    fn a_clock_that_could_not_be_read_is_no_finding() {
        let mut evidence = healthy();
        evidence.nodes[1].clock = None;
        assert_eq!(findings(&evidence), []);
    }
}
