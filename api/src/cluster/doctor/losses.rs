//! The clients that lose the most messages, with the cause and the remedy. Intended discards share one notice.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use raftmq_api_types::Severity;
use raftmq_telemetry::counters::{Gravity, LossReason};

use super::Evidence;
use super::Finding;
use crate::cluster::evidence::answered;
use crate::node::ClientLoss;

/// From this many messages within the last five to ten minutes on, a [`Gravity::Passing`] loss is a warning.
const PASSING_MESSAGES: u64 = 10;
/// Maximum number of clients reported. A broken service can make a whole fleet lose messages.
const NAMED_MAX: usize = 5;

pub(super) fn findings(evidence: &Evidence) -> Vec<Finding> {
    let lost = answered(&evidence.nodes)
        .flat_map(|(node, answer)| answer.losses.iter().map(move |loss| (node.id, loss)));
    let (discarded, mut lost): (Vec<_>, Vec<_>) =
        lost.partition(|(_, loss)| gravity(loss) == Some(Gravity::Chosen));
    lost.sort_by_key(|(node, loss)| (severity(loss), Reverse(loss.count), &loss.client_id, *node));
    let (worst, others) = lost.split_at(lost.len().min(NAMED_MAX));
    let found = worst.iter().map(|(node, loss)| finding(*node, loss));
    let found = found.chain(of_others(others));
    found.chain(of_discards(&discarded)).collect()
}

/// Counts the losses that have no finding of their own. It is a lower bound, because each node reports only its worst.
fn of_others(others: &[(u64, &ClientLoss)]) -> Option<Finding> {
    let (_, worst) = others.first()?;
    let clients = BTreeSet::from_iter(others.iter().map(|(_, loss)| &loss.client_id)).len();
    let messages: u64 = others.iter().map(|(_, loss)| loss.count).sum();
    let plural = |count: u64| if count == 1 { "" } else { "s" };
    let message = format!(
        "Beside the named losses, at least {clients} client{} lost {messages} message{} in the last minutes.",
        plural(clients as u64),
        plural(messages)
    );
    let finding = Finding::new(severity(worst), "more_messages_lost", message)
        .shown_by("clients", clients)
        .shown_by("messages", messages);
    Some(finding.fixed_by("To see all losses: raftmq ctl tail --event dropped"))
}

/// Names the client with the most discards for each reason.
fn of_discards(discarded: &[(u64, &ClientLoss)]) -> Option<Finding> {
    let sentences: String = LossReason::ALL
        .iter()
        .filter_map(|reason| {
            let all = discarded.iter().map(|(_, loss)| loss);
            let most = all
                .filter(|loss| loss.reason == reason.name() && !loss.client_id.is_empty())
                .max_by_key(|loss| (loss.count, &loss.client_id))?;
            let ClientLoss {
                client_id, count, ..
            } = most;
            Some(format!(" {count} for {client_id:?}: {}.", reason.cause()))
        })
        .collect();
    let message = format!("Messages were discarded as intended. The most:{sentences}");
    let finding = Finding::new(Severity::Notice, "messages_discarded", message)
        .fixed_by("Nothing. To see all discards: raftmq ctl tail --event dropped");
    (!sentences.is_empty()).then_some(finding)
}

fn gravity(loss: &ClientLoss) -> Option<Gravity> {
    LossReason::named(&loss.reason).map(LossReason::gravity)
}

fn severity(loss: &ClientLoss) -> Severity {
    match gravity(loss) {
        Some(Gravity::Passing) if loss.count < PASSING_MESSAGES => Severity::Notice,
        _ => Severity::Warning,
    }
}

fn finding(node_id: u64, loss: &ClientLoss) -> Finding {
    let ClientLoss {
        client_id,
        reason,
        count,
    } = loss;
    let (why, fix) = match LossReason::named(reason) {
        Some(known) => (known.cause(), known.remedy()),
        None => (reason.as_str(), "Follow the client: raftmq ctl tail"),
    };
    let loser = match client_id.is_empty() {
        true => "Unnamed clients".to_owned(),
        false => format!("The client {client_id:?}"),
    };
    let plural = if *count == 1 { "" } else { "s" };
    let message = format!("{loser} lost {count} message{plural} in the last minutes: {why}.");
    Finding::new(severity(loss), "messages_lost", message)
        .at(node_id)
        .shown_by("client_id", client_id.as_str())
        .shown_by("messages", *count)
        .shown_by("reason", reason.as_str())
        .fixed_by(fix)
}

#[cfg(test)]
mod tests {
    use super::super::testing::{codes, healthy};
    use super::*;

    fn with_losses(losses: &[(usize, &str, &str, u64)]) -> Vec<Finding> {
        let mut evidence = healthy();
        for (at, client_id, reason, count) in losses {
            if let Ok(answer) = &mut evidence.nodes[*at].answer {
                answer.losses.push(ClientLoss {
                    client_id: (*client_id).into(),
                    reason: (*reason).into(),
                    count: *count,
                });
            }
        }
        findings(&evidence)
    }

    #[test]
    fn the_heaviest_losses_are_named_with_client_reason_and_setting() {
        let found = with_losses(&[
            (0, "slow", "slow_reader", 40),
            (1, "sleeper", "queue_full", 600),
        ]);
        assert_eq!(codes(&found), ["messages_lost"; 2]);
        let worst = &found[0];
        assert_eq!(worst.node_id, Some(2));
        assert_eq!(
            worst.message,
            "The client \"sleeper\" lost 600 messages in the last minutes: its queue is full."
        );
        assert!(worst.fix.contains("mqtt.max_queued_messages"), "{worst:?}");
        assert_eq!(found[1].evidence["client_id"], "slow");
    }

    #[test]
    fn one_expected_message_is_a_warning_and_a_chosen_loss_is_not() {
        let found = with_losses(&[
            (0, "emptied", "purged", 5_000),
            (0, "hasty", "link_full", 9),
            (1, "sleeper", "session_expired", 1),
        ]);
        let severities: Vec<_> = found.iter().map(|finding| finding.severity).collect();
        assert_eq!(
            severities,
            [Severity::Warning, Severity::Notice, Severity::Notice]
        );
        assert_eq!(found[0].evidence["client_id"], "sleeper");
        assert_eq!(codes(&found)[2], "messages_discarded");
    }

    #[test]
    fn a_fleet_that_loses_messages_does_not_fill_the_list() {
        let names: Vec<_> = (0..50).map(|n| format!("c{n:02}")).collect();
        let losses: Vec<_> = names
            .iter()
            .map(|name| (0, name.as_str(), "queue_full", 100))
            .collect();
        assert_eq!(with_losses(&losses[..NAMED_MAX]).len(), NAMED_MAX);
        assert_eq!(with_losses(&losses).len(), NAMED_MAX + 1);
    }

    #[test]
    fn the_clients_that_are_not_named_are_counted() {
        let names = ["a", "b", "c", "d", "e", "f", "g"];
        let mut losses = Vec::from(names.map(|name| (0, name, "unknown_alias", 10)));
        losses.push((1, "g", "unknown_alias", 3));
        let others = with_losses(&losses).pop().unwrap();
        assert_eq!(others.severity, Severity::Warning);
        assert_eq!(
            others.message,
            "Beside the named losses, at least 2 clients lost 23 messages in the last minutes."
        );
    }

    #[test]
    fn a_client_identifier_cannot_inject_a_line_break() {
        let found = with_losses(&[(0, "a\nb", "queue_full", 10)]);
        assert!(!found[0].message.contains('\n'), "{found:?}");
    }
}
