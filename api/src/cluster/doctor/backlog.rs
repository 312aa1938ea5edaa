//! Persistent sessions that will soon lose messages: their queue nears its limit, they are about to expire, or access
//! rules have suspended them.

use raftmq_api_types::Severity;
use raftmq_mqtt::budget::WARNING_PERCENT;
use raftmq_telemetry::counters::LossReason;

use super::Evidence;
use super::Finding;
use crate::cluster::evidence::answered;
use crate::node::Backlog;
use crate::time;

pub(super) fn findings(evidence: &Evidence) -> Vec<Finding> {
    // Every node has every queue.
    let newest = answered(&evidence.nodes)
        .filter_map(|(_, answer)| Some((answer.backlog.as_ref()?, answer.queues.as_ref()?)))
        .max_by_key(|(_, replica)| replica.applied_index);
    let Some((backlog, _)) = newest else {
        return Vec::new();
    };
    let found = [
        nearly_full(evidence, backlog),
        expiring(backlog),
        suspended(evidence),
    ];
    found.into_iter().flatten().collect()
}

/// The rule `losses` reports a queue that drops already.
fn nearly_full(evidence: &Evidence, backlog: &Backlog) -> Option<Finding> {
    let fullest = backlog.fullest_percent.as_ref()?;
    let (client_id, percent) = (fullest.client_id.as_str(), fullest.value);
    let drops = answered(&evidence.nodes)
        .flat_map(|(_, answer)| &answer.losses)
        .any(|loss| loss.client_id == client_id && loss.reason == LossReason::QueueFull.name());
    (percent >= WARNING_PERCENT && !drops).then(|| {
        let message = format!("The queue of the client {client_id:?} is {percent} % full.");
        Finding::new(Severity::Warning, "session_queue_nearly_full", message)
            .shown_by("client_id", client_id)
            .shown_by("percent", percent)
            .fixed_by(LossReason::QueueFull.remedy())
    })
}

fn expiring(backlog: &Backlog) -> Option<Finding> {
    let next = backlog.next_expiry_seconds.as_ref()?;
    let (client_id, seconds) = (next.client_id.as_str(), next.value);
    let message = format!(
        "The session of the client {client_id:?} expires in {seconds} s, with queued messages."
    );
    Some(
        Finding::new(Severity::Warning, "session_expires_with_messages", message)
            .shown_by("client_id", client_id)
            .shown_by("expires_in_seconds", seconds)
            .shown_by("messages_of_all_expiring", backlog.expiring_messages)
            .fixed_by("Let the client connect. If nobody needs the session, end it: raftmq ctl kick CLIENTID"),
    )
}

/// One finding for all sessions. It is a warning if the deadline will cost messages or positions in streams.
fn suspended(evidence: &Evidence) -> Option<Finding> {
    // A node before protocol version 17 reports none.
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

    fn found(backlog: &Backlog, losses: &[ClientLoss]) -> String {
        let evidence = healthy_with(2, |node| {
            node.queues = Some(Default::default());
            (node.backlog, node.losses) = (Some(backlog.clone()), losses.to_vec());
        });
        codes(&findings(&evidence)).join(" ")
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
