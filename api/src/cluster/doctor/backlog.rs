//! Persistent sessions that will soon lose messages: their queue nears its limit, they are about to expire, they have a
//! large backlog, or access rules have suspended them.

use std::time::Duration;

use raftmq_api_types::Severity;
use raftmq_config::measures::rounded_time;
use raftmq_mqtt::budget::WARNING_PERCENT;
use raftmq_proto::v1::{LossCause, LossForecast};
use raftmq_telemetry::counters::LossReason;

use super::Evidence;
use super::Finding;
use crate::cluster::evidence::answered;
use crate::node::Backlog;
use crate::time;

/// A large backlog is a warning from this time before its first loss, as in the alert `RaftmqBacklogAtRisk`.
const WARNING_SECONDS: u64 = 3_600;
const MIB: f64 = 1_048_576.0;

const CONNECT_FIX: &str =
    "Let the client connect. If nobody needs the session, end it: raftmq ctl kick CLIENTID";
const EXTEND_FIX: &str = "Let the client connect. To gain time, raise mqtt.session_expiry_default, above 7 days \
    also mqtt.max_session_expiry, and restart the nodes one by one: the first one extends the session. If nobody needs \
    it, end it: raftmq ctl kick CLIENTID";

pub(super) fn findings(evidence: &Evidence) -> Vec<Finding> {
    // Every node has every queue.
    let newest = answered(&evidence.nodes)
        .filter_map(|(_, answer)| Some((answer.backlog.as_ref()?, answer.queues.as_ref()?)))
        .max_by_key(|(_, replica)| replica.applied_index);
    let Some((backlog, _)) = newest else {
        return Vec::new();
    };
    let (nearly_full, expiring) = (nearly_full(evidence, backlog), expiring(backlog));
    let is_reported = |forecast: &&LossForecast| {
        let finding = match forecast.cause() {
            LossCause::Length => nearly_full.as_ref(),
            LossCause::Expiry => expiring.as_ref(),
            _ => None,
        };
        finding.is_some_and(|finding| finding.evidence["client_id"] == forecast.client_id)
    };
    let unreported = backlog
        .forecasts
        .iter()
        .filter(|forecast| !is_reported(forecast));
    let mut findings: Vec<_> = unreported.filter_map(at_risk).collect();
    findings.extend(
        [nearly_full, expiring, suspended(evidence)]
            .into_iter()
            .flatten(),
    );
    findings
}

fn forecast_of<'b>(backlog: &'b Backlog, client_id: &str) -> Option<&'b LossForecast> {
    let mut all = backlog.forecasts.iter();
    all.find(|forecast| forecast.client_id == client_id)
}

/// The backlog of a session, in words.
fn size_in_words(forecast: &LossForecast) -> String {
    let mib = forecast.queued_bytes as f64 / MIB;
    let queued = format!("queued messages ({mib:.1} MiB)");
    let parts = [
        ("", forecast.queued_messages, queued.as_str()),
        ("", forecast.unread_messages, "unread messages in streams"),
        (
            "up to ",
            forecast.possible_messages,
            "unread messages for its filters on streams",
        ),
    ];
    let parts = parts.into_iter().filter(|(_, count, _)| *count > 0);
    Vec::from_iter(parts.map(|(prefix, count, kind)| format!("{prefix}{count} {kind}")))
        .join(" and ")
}

/// The first loss, as a sentence without its full stop.
fn loss_in_words(forecast: &LossForecast) -> String {
    let limit = match forecast.cause() {
        LossCause::Expiry => "its session expires".to_owned(),
        LossCause::Length => "its queue is at mqtt.max_queued_messages".to_owned(),
        LossCause::Quota => "the queues of its user are at their limit".to_owned(),
        LossCause::Memory => "the queues lack memory".to_owned(),
        LossCause::Disk => "the backlogs lack disk space".to_owned(),
        LossCause::Stream => format!("the stream {:?} is at its limit", forecast.stream),
        LossCause::Unspecified => "it reaches a limit".to_owned(),
    };
    let effect = match forecast.refuses {
        true => "Its publishers are refused",
        false => "It loses messages",
    };
    match forecast.in_seconds {
        0 => format!("{effect} from now on, because {limit}"),
        seconds => format!(
            "{effect} in about {}, when {limit}",
            rounded_time(Duration::from_secs(seconds))
        ),
    }
}

fn shown_with_size(finding: Finding, forecast: &LossForecast) -> Finding {
    finding
        .shown_by("queued_messages", forecast.queued_messages)
        .shown_by("queued_bytes", forecast.queued_bytes)
        .shown_by("unread_messages", forecast.unread_messages)
        .shown_by("possibly_unread_messages", forecast.possible_messages)
}

fn expiry_fix(forecast: &LossForecast) -> &'static str {
    match forecast.has_default_expiry {
        true => EXTEND_FIX,
        false => CONNECT_FIX,
    }
}

/// A large backlog. That of a connected client is no news while its first loss is far away.
fn at_risk(forecast: &LossForecast) -> Option<Finding> {
    let is_near = forecast.in_seconds < WARNING_SECONDS;
    if !forecast.is_large || (forecast.is_connected && !is_near) {
        return None;
    }
    let (state, remedy) = match forecast.is_connected {
        true => (
            "falls behind",
            "Make the client faster, or share its load in a share group.",
        ),
        false => ("is offline", "Let the client connect."),
    };
    let gain_time = |how: &str| {
        format!(
            "{remedy} To gain time, {how}. If nobody needs the session, end it: raftmq ctl kick CLIENTID"
        )
    };
    let (cause, fix) = match forecast.cause() {
        LossCause::Expiry => ("expiry", expiry_fix(forecast).to_owned()),
        LossCause::Length => (
            "queue_length",
            gain_time(
                "raise mqtt.max_queued_messages, or that of its listener, and restart the nodes one by one: the first one raises the limit",
            ),
        ),
        LossCause::Quota => (
            "user_limit",
            gain_time("raise queue_bytes in the role of its user"),
        ),
        LossCause::Memory => (
            "memory",
            gain_time(
                "raise mqtt.max_queued_bytes on all nodes, if they have spare memory, or set mqtt.max_queued_disk above it",
            ),
        ),
        LossCause::Disk => (
            "disk",
            gain_time("free or add disk space on all nodes, or raise mqtt.max_queued_disk"),
        ),
        LossCause::Stream => (
            "stream_limit",
            gain_time("raise the limits of the stream with raftmq ctl stream change"),
        ),
        LossCause::Unspecified => ("unknown", remedy.to_owned()),
    };
    let client_id = forecast.client_id.as_str();
    let message = format!(
        "The client {client_id:?} {state}, and has {}. {}.",
        size_in_words(forecast),
        loss_in_words(forecast)
    );
    let severity = match is_near {
        true => Severity::Warning,
        false => Severity::Notice,
    };
    let finding = Finding::new(severity, "backlog_at_risk", message)
        .shown_by("client_id", client_id)
        .shown_by("cause", cause)
        .shown_by("first_loss_in_seconds", forecast.in_seconds);
    Some(shown_with_size(finding, forecast).fixed_by(fix))
}

/// The rule `losses` reports a queue that drops already.
fn nearly_full(evidence: &Evidence, backlog: &Backlog) -> Option<Finding> {
    let fullest = backlog.fullest_percent.as_ref()?;
    let (client_id, percent) = (fullest.client_id.as_str(), fullest.value);
    let drops = answered(&evidence.nodes)
        .flat_map(|(_, answer)| &answer.losses)
        .any(|loss| loss.client_id == client_id && loss.reason == LossReason::QueueFull.name());
    if percent < WARNING_PERCENT || drops {
        return None;
    }
    let forecast = forecast_of(backlog, client_id);
    let outlook = forecast.map(|forecast| {
        format!(
            " The client has {}. {}.",
            size_in_words(forecast),
            loss_in_words(forecast)
        )
    });
    let message = format!(
        "The queue of the client {client_id:?} is {percent} % full.{}",
        outlook.unwrap_or_default()
    );
    let mut finding = Finding::new(Severity::Warning, "session_queue_nearly_full", message)
        .shown_by("client_id", client_id)
        .shown_by("percent", percent)
        .fixed_by(LossReason::QueueFull.remedy());
    if let Some(forecast) = forecast {
        finding = shown_with_size(finding, forecast)
            .shown_by("first_loss_in_seconds", forecast.in_seconds);
    }
    Some(finding)
}

/// It is only a notice if all messages at stake lie behind topic filters, which may match none of them.
fn expiring(backlog: &Backlog) -> Option<Finding> {
    let next = backlog.next_expiry_seconds.as_ref()?;
    let (client_id, seconds) = (next.client_id.as_str(), next.value);
    let forecast = forecast_of(backlog, client_id);
    let size = forecast.map_or_else(|| "queued messages".to_owned(), size_in_words);
    let message = format!(
        "The session of the client {client_id:?} expires in {}, with {size}.",
        rounded_time(Duration::from_secs(seconds))
    );
    let severity = match backlog.expiring_messages {
        0 => Severity::Notice,
        _ => Severity::Warning,
    };
    let finding = Finding::new(severity, "session_expires_with_messages", message)
        .shown_by("client_id", client_id)
        .shown_by("expires_in_seconds", seconds)
        .shown_by("messages_of_all_expiring", backlog.expiring_messages);
    Some(match forecast {
        Some(forecast) => shown_with_size(finding, forecast).fixed_by(expiry_fix(forecast)),
        None => finding.fixed_by(CONNECT_FIX),
    })
}

/// One finding for all sessions. It is a warning if the deadline will cost messages or positions in streams.
fn suspended(evidence: &Evidence) -> Option<Finding> {
    let (backlog, parts) = answered(&evidence.nodes)
        .filter_map(|(_, answer)| answer.backlog.as_ref())
        .find_map(|backlog| Some((backlog, backlog.suspended?)))?;
    let client_id = backlog.first_suspended_client_id.as_str();
    let deadline = parts.until_ms.map(time::rfc3339);
    let end = match &deadline {
        Some(deadline) => format!("are deleted first, at {deadline}"),
        None => "wait until the nodes have the same rules".to_owned(),
    };
    let message = format!(
        "Access rules deny parts of sessions (sessions: {}, suspended subscriptions: {}, withheld messages: {}). Those \
         of the client {client_id:?} {end}.",
        backlog.suspended_sessions, parts.subscriptions, parts.withheld_messages
    );
    let severity = match parts.withheld_messages + parts.stream_readers {
        0 => Severity::Notice,
        _ => Severity::Warning,
    };
    let fix = "If the denial is a mistake, restore the permission. Otherwise wait, or delete the messages with \
               'raftmq ctl purge queue CLIENTID' and the session with 'raftmq ctl kick CLIENTID'.";
    let finding = Finding::new(severity, "sessions_suspended", message)
        .shown_by("client_id", client_id)
        .shown_by("sessions", backlog.suspended_sessions)
        .shown_by("subscriptions", parts.subscriptions)
        .shown_by("stream_readers", parts.stream_readers)
        .shown_by("withheld_messages", parts.withheld_messages)
        .shown_by("deadline", deadline);
    Some(finding.fixed_by(fix))
}

#[cfg(test)]
mod tests {
    use super::super::testing::{codes, healthy_with};
    use super::*;
    use crate::node::{ClientLoss, QueueMark};

    fn mark(value: u64) -> Option<QueueMark> {
        let client_id = "worker".into();
        Some(QueueMark { client_id, value })
    }

    fn diagnosed(backlog: &Backlog, losses: &[ClientLoss]) -> Vec<Finding> {
        let evidence = healthy_with(2, |node| {
            node.queues = Some(Default::default());
            (node.backlog, node.losses) = (Some(backlog.clone()), losses.to_vec());
        });
        findings(&evidence)
    }

    fn found(backlog: &Backlog, losses: &[ClientLoss]) -> String {
        codes(&diagnosed(backlog, losses)).join(" ")
    }

    fn large(cause: LossCause, in_seconds: u64) -> Backlog {
        let forecast = LossForecast {
            client_id: "worker".into(),
            cause: cause.into(),
            in_seconds,
            queued_messages: 50_000,
            queued_bytes: 20 << 20,
            is_large: true,
            ..Default::default()
        };
        Backlog {
            forecasts: vec![forecast],
            ..Default::default()
        }
    }

    #[test]
    fn a_large_backlog_is_named_with_its_size_and_its_first_loss_and_is_a_warning_in_the_last_hour()
    {
        let near = &diagnosed(&large(LossCause::Memory, 900), &[])[0];
        let expected = "The client \"worker\" is offline, and has 50000 queued messages (20.0 MiB). It loses messages \
                        in about 15 min, when the queues lack memory.";
        assert_eq!(
            (near.severity, &*near.message),
            (Severity::Warning, expected)
        );
        let mut far = large(LossCause::Memory, WARNING_SECONDS);
        assert_eq!(diagnosed(&far, &[])[0].severity, Severity::Notice);
        far.forecasts[0].is_connected = true;
        assert_eq!(found(&far, &[]), "");
        let mut small = large(LossCause::Memory, 900);
        small.forecasts[0].is_large = false;
        assert_eq!(found(&small, &[]), "");
    }

    #[test]
    fn an_expiring_backlog_is_one_finding_that_offers_the_default_only_where_it_helps() {
        for has_default_expiry in [false, true] {
            let mut backlog = large(LossCause::Expiry, 600);
            (backlog.next_expiry_seconds, backlog.expiring_messages) = (mark(600), 50_500);
            backlog.forecasts[0].unread_messages = 500;
            backlog.forecasts[0].has_default_expiry = has_default_expiry;
            assert_eq!(found(&backlog, &[]), "session_expires_with_messages");
            let finding = &diagnosed(&backlog, &[])[0];
            let size = "in 10 min, with 50000 queued messages (20.0 MiB) and 500 unread messages in streams.";
            assert!(finding.message.ends_with(size), "{finding:?}");
            assert_eq!(finding.severity, Severity::Warning);
            assert_eq!(
                finding.fix.contains("session_expiry_default"),
                has_default_expiry
            );
        }
    }

    #[test]
    fn a_queue_near_its_limit_is_reported_until_it_drops() {
        let filled = |percent| Backlog {
            fullest_percent: mark(percent),
            ..Default::default()
        };
        assert_eq!(found(&filled(79), &[]), "");
        assert_eq!(found(&filled(80), &[]), "session_queue_nearly_full");
        let loss = ClientLoss {
            client_id: "worker".into(),
            reason: "queue_full".into(),
            count: 1,
        };
        assert_eq!(found(&filled(100), &[loss]), "");
    }

    #[test]
    fn suspended_sessions_share_one_finding_with_their_number_and_the_first_deadline() {
        for (withheld_messages, severity) in [(0, Severity::Notice), (20, Severity::Warning)] {
            let parts = raftmq_proto::v1::SuspendedParts {
                subscriptions: 1_000,
                stream_readers: 0,
                withheld_messages,
                until_ms: Some(86_400_000),
            };
            let evidence = healthy_with(2, |node| {
                node.backlog = Some(Backlog {
                    suspended: Some(parts),
                    suspended_sessions: 900,
                    ..Default::default()
                });
            });
            let finding = suspended(&evidence).expect("a finding");
            assert_eq!(finding.severity, severity);
            for text in ["sessions: 900", "1970-01-02T00:00:00"] {
                assert!(finding.message.contains(text), "{finding:?}");
            }
        }
    }

    #[test]
    fn a_session_that_will_expire_with_messages_is_reported() {
        let backlog = Backlog {
            next_expiry_seconds: mark(600),
            ..Default::default()
        };
        assert_eq!(found(&backlog, &[]), "session_expires_with_messages");
    }
}
