//! Connectors that fail, fall behind or have dead letters.

use std::time::Duration;

use raftmq_api_types::{ConnectorState, Severity};
use raftmq_config::measures::rounded_time;
use raftmq_connector_api::Direction;
use raftmq_mqtt::text::shell_word;

use super::Evidence;
use super::Finding;
use crate::cluster::connectors::Report;

/// A target that is down for less than this is not a fault yet: a database restarts in this time.
const OUTAGE_MS: u64 = 10_000;
/// A running connector whose oldest unsent message is this old does not keep up. `deploy/alerts.yml` has it, too.
const BEHIND_SECONDS: u64 = 300;
/// Unsent messages are at risk from this part of the stream's limit on. `deploy/alerts.yml` has it, too.
const AT_RISK: f64 = 0.8;
/// A lost position is past, and nothing can end it. So it is a warning for an hour, and then a notice for a week.
const BREAK_WARNING_MINUTES: u64 = 60;
const BREAK_NOTICE_MINUTES: u64 = 7 * 24 * 60;

pub(super) fn findings(evidence: &Evidence) -> Vec<Finding> {
    let of_one = |report: &Report| {
        let found = [
            of_state(report),
            of_room(report),
            of_dead_letters(report),
            of_losses(report),
            of_position(report),
            of_skips(report),
        ];
        found.map(|finding| Some(with_figures(finding?, report)))
    };
    evidence
        .connectors
        .iter()
        .flat_map(of_one)
        .flatten()
        .collect()
}

fn with_figures(finding: Finding, report: &Report) -> Finding {
    finding
        .shown_by("connector", report.known.definition.name.as_str())
        .shown_by("lag", report.lag())
        .shown_by("lag_seconds", report.lag_seconds)
}

fn of_state(report: &Report) -> Option<Finding> {
    let (name, lag, age) = (
        &report.known.definition.name,
        report.lag(),
        report.lag_seconds,
    );
    let waiting = format!("Waiting messages: {lag}, the oldest for {age} s.");
    let whole = report
        .last_error()
        .map_or("", |(text, _)| text.trim_end_matches('.'));
    let error = report.public(crate::http::access::visible_error(whole));
    let lasted_ms = report
        .run()
        .map_or(0, |run| report.now_ms.saturating_sub(run.since_ms));
    let skipping = match report.known.definition.direction {
        Direction::Out if lag > 0 => format!(
            " Its position holds until the target accepts a new message. To skip the next one: raftmq ctl connector \
             rewind {name} --to {}",
            report.known.next + 1,
            name = shell_word(&name)
        ),
        _ => String::new(),
    };
    let (severity, code, message, fix) = match report.state() {
        ConnectorState::Misconfigured => (
            Severity::Critical,
            "connector_misconfigured",
            format!("The connector {name} cannot use its target: {error}. {waiting}"),
            format!(
                "Correct the target, or the connector with 'raftmq ctl connector set {name}'. It then goes on.{skipping}",
                name = shell_word(&name)
            ),
        ),
        ConnectorState::Held => (
            // No other message waits behind a refused one that is the latest.
            if whole.contains("has taken no other yet") { Severity::Warning } else { Severity::Critical },
            "connector_held",
            format!("The connector {name} is held: {error}. {waiting}"),
            match whole.strip_prefix("no node has ").and_then(|it| it.split_once("intact; ")) {
                Some((_, remedy)) => format!("The messages cannot be recovered. So, {remedy}"),
                None if whole.contains("has taken no other yet") => format!("Correct the target or the mapping. If the message \
                    is at fault, it becomes a dead letter when the target has taken a later one.{skipping}"),
                None => format!(
                    "'raftmq ctl connector dead-letters {name}' shows the reasons. Correct them, then use 'resend'.",
                    name = shell_word(&name)
                ),
            },
        ),
        ConnectorState::Retrying if lasted_ms >= OUTAGE_MS => (
            Severity::Warning,
            "connector_retrying",
            format!("The connector {name} has failed for {} s: {error}. {waiting}", lasted_ms / 1_000),
            format!("Start the target, or repair the network. The connector goes on by itself.{skipping}"),
        ),
        ConnectorState::Paused => (
            Severity::Notice,
            "connector_paused",
            format!("The connector {name} is paused. {waiting}"),
            format!(
                "raftmq ctl connector resume {name}",
                name = shell_word(&name)
            ),
        ),
        ConnectorState::Running | ConnectorState::Starting if age >= BEHIND_SECONDS => (
            Severity::Warning,
            "connector_behind",
            format!("The connector {name} is behind. {waiting}"),
            "Wait if the number falls, as after an outage or a rewind. Otherwise the target is too slow.".to_owned(),
        ),
        _ => return None,
    };
    let finding = Finding::new(severity, code, message).fixed_by(fix);
    Some(
        match report.known.node.filter(|_| report.state().is_failing()) {
            Some(node) => finding.at(node).shown_by("last_error", error),
            None => finding,
        },
    )
}

fn of_room(report: &Report) -> Option<Finding> {
    let definition = &report.known.definition;
    let name = &definition.name;
    let finding = if report.known.is_full {
        let message =
            format!("The stream of the connector {name} is full, and refuses publishers (0x97).");
        Finding::new(Severity::Critical, "connector_full", message)
    } else if report.fill() >= AT_RISK {
        let percent = 100.0 * report.fill().min(1.0);
        let message = format!(
            "The unsent messages of the connector {name} fill {percent:.0} % of its stream."
        );
        Finding::new(Severity::Warning, "connector_at_risk", message)
    } else {
        return None;
    };
    let raising = match &definition.stream {
        Some(stream) => format!(
            "raftmq ctl stream change {stream}",
            stream = shell_word(&stream)
        ),
        None => format!("raftmq ctl connector set {name}", name = shell_word(&name)),
    };
    Some(finding.fixed_by(format!(
        "Let the connector send, or raise the limit: {raising} --max-bytes SIZE"
    )))
}

fn of_dead_letters(report: &Report) -> Option<Finding> {
    let (name, count) = (&report.known.definition.name, report.known.dead_letters);
    let message = format!("The connector {name} has dead letters: {count}.");
    let fix = format!(
        "'raftmq ctl connector dead-letters {name}' shows the reasons. Then use 'resend' or 'discard'.",
        name = shell_word(&name)
    );
    let finding = Finding::new(Severity::Warning, "connector_dead_letters", message);
    (count > 0 && report.state() != ConnectorState::Held)
        .then(|| finding.shown_by("dead_letters", count).fixed_by(fix))
}

fn of_skips(report: &Report) -> Option<Finding> {
    let (name, skipped, sent) = (
        &report.known.definition.name,
        report.skipped(),
        report.known.sent,
    );
    let message = format!(
        "The mapping of the connector {name} has made no row of {skipped} of its {sent} messages."
    );
    let fix = format!(
        "If that is not intended, check its 'when' and 'each': raftmq ctl connector test {name}",
        name = shell_word(&name)
    );
    let finding = Finding::new(Severity::Notice, "connector_skips", message);
    (skipped > 0 && 2 * skipped >= sent).then(|| finding.shown_by("skipped", skipped).fixed_by(fix))
}

fn of_position(report: &Report) -> Option<Finding> {
    let (text, at_ms) = report.known.last_break.as_ref()?;
    let age = Duration::from_millis(report.now_ms.abs_diff(*at_ms));
    let severity = match age.as_secs() / 60 {
        ..BREAK_WARNING_MINUTES => Severity::Warning,
        BREAK_WARNING_MINUTES..BREAK_NOTICE_MINUTES => Severity::Notice,
        _ => return None,
    };
    let name = &report.known.definition.name;
    let age = rounded_time(age);
    let message = format!("The connector {name} had to find its position again {age} ago: {text}.");
    let fix = "Nothing, if that was planned. Records that the target has lost before they were read must be written again.";
    Some(Finding::new(severity, "connector_position_lost", message).fixed_by(fix))
}

fn of_losses(report: &Report) -> Option<Finding> {
    let (name, missed) = (&report.known.definition.name, report.known.missed);
    let (message, fix) = match report.known.definition.direction {
        Direction::Out => (
            format!(
                "The stream has dropped messages before the connector {name} had sent them: {missed}."
            ),
            "Raise the limits of the stream, or let it refuse publishers: --when-full refuse.",
        ),
        Direction::In => (
            format!(
                "The target has deleted messages before the connector {name} had read them: {missed}."
            ),
            "Let the target keep its messages for longer than a pause or an outage of the connector.",
        ),
    };
    let finding = Finding::new(Severity::Notice, "connector_missed", message);
    (missed > 0).then(|| finding.shown_by("missed", missed).fixed_by(fix))
}

#[cfg(test)]
mod tests {
    use super::super::testing::{codes, healthy};
    use super::*;
    use crate::node::ConnectorRun;
    use crate::replicated::connectors::KnownConnector;

    /// The findings for a connector that has been in `state` for 10 s, with a stream of 1,000 bytes.
    fn found(state: &str, change: impl FnOnce(&mut Report)) -> Vec<Finding> {
        let run = ConnectorRun {
            state: state.into(),
            last_error: "https://hooks.example/s3cret answers 401: no POST /s3cret?k=s3cret".into(),
            ..ConnectorRun::default()
        };
        let known = KnownConnector {
            node: Some(2),
            stream_max_bytes: 1_000,
            ..KnownConnector::default()
        };
        let mut report = Report {
            known,
            lag_seconds: 0,
            runs: vec![(2, run)],
            is_node_silent: false,
            now_ms: 10_000,
        };
        change(&mut report);
        findings(&Evidence {
            connectors: vec![report],
            ..healthy()
        })
    }

    #[test]
    fn each_fault_has_its_finding() {
        for (findings, expected) in [
            (
                found("running", |it| {
                    (it.lag_seconds, it.known.lag_bytes) = (299, 799)
                }),
                &[][..],
            ),
            (found("retrying", |it| it.now_ms = 9_999), &[]),
            (found("retrying", |_| ()), &["connector_retrying"]),
            (
                found("misconfigured", |it| it.known.is_full = true),
                &["connector_misconfigured", "connector_full"],
            ),
            (
                found("held", |it| it.known.dead_letters = 9),
                &["connector_held"],
            ),
            (
                found("running", |it| it.known.dead_letters = 1),
                &["connector_dead_letters"],
            ),
            (
                found("running", |it| it.lag_seconds = 300),
                &["connector_behind"],
            ),
            (
                found("running", |it| it.known.lag_bytes = 800),
                &["connector_at_risk"],
            ),
            (
                found("running", |it| it.known.missed = 1),
                &["connector_missed"],
            ),
            (
                found("misconfigured", |it| it.known.is_paused = true),
                &["connector_paused"],
            ),
        ] {
            assert_eq!(codes(&findings), expected);
        }
    }

    #[test]
    fn a_lost_position_is_a_warning_then_a_notice_and_then_forgotten() {
        let after = |minutes: u64| {
            let findings = found("running", |report| {
                report.known.last_break = Some(("the topic t is a new one".into(), 0));
                report.now_ms = minutes * 60_000;
            });
            findings.first().map(|finding| finding.severity)
        };
        assert_eq!(
            [59, 60, 10_080].map(after),
            [Some(Severity::Warning), Some(Severity::Notice), None]
        );
    }

    #[test]
    fn the_error_is_quoted_without_the_path_of_its_url() {
        let url = "https://hooks.example/s3cret?k=s3cret";
        let text = format!(
            "{:?}",
            found("misconfigured", |it| it.known.definition.url = url.into())
        );
        assert!(
            text.contains("hooks.example/(hidden) answers 401") && !text.contains("s3cret"),
            "{text}"
        );
    }
}
