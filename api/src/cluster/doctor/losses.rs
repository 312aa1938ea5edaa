//! The clients that lose the most messages, with the cause and the remedy.

use std::cmp::Reverse;

use super::{Evidence, Finding, Severity};
use crate::cluster::evidence::answered;
use crate::node::ClientLoss;

/// Threshold for messages lost within the last five to ten minutes. Fewer losses count as transient.
const MESSAGES: u64 = 10;
/// Maximum number of clients reported. A broken service can make a whole fleet lose messages.
const NAMED_MAX: usize = 5;

pub(super) fn findings(evidence: &Evidence) -> Vec<Finding> {
    let lost = answered(&evidence.nodes)
        .flat_map(|(node, answer)| answer.losses.iter().map(move |loss| (node.id, loss)));
    let mut heavy: Vec<_> = lost.filter(|(_, loss)| loss.count >= MESSAGES).collect();
    heavy.sort_by_key(|(node, loss)| (Reverse(loss.count), &loss.client_id, *node));
    let heavy = heavy.into_iter().take(NAMED_MAX);
    heavy.map(|(node, loss)| finding(node, loss)).collect()
}

fn finding(node_id: u64, loss: &ClientLoss) -> Finding {
    let ClientLoss {
        client_id,
        reason,
        count,
    } = loss;
    let (why, fix) = explained(reason);
    let message =
        format!("The client {client_id:?} lost {count} messages in the last minutes: {why}.");
    Finding::new(Severity::Warning, "messages_lost", message)
        .at(node_id)
        .shown_by("client_id", client_id.as_str())
        .shown_by("messages", *count)
        .shown_by("reason", reason.as_str())
        .fixed_by(fix)
}

/// The cause and the remedy.
fn explained(reason: &str) -> (&str, &'static str) {
    match reason {
        "queue_full" => (
            "its queue is full",
            "Find out why the client is offline or slow, or raise mqtt.max_queued_messages. If nobody needs the session any \
             more, end it: raftmq ctl kick CLIENTID",
        ),
        "slow_reader" => (
            "it reads more slowly than QoS 0 messages arrive",
            "Subscribe with QoS 1, so that messages wait in the queue; spread the topics over more clients; or raise \
             mqtt.out_buffer.",
        ),
        "too_large" => (
            "they are larger than the client accepts",
            "Raise the Maximum Packet Size that the client announces in CONNECT.",
        ),
        "link_full" => (
            "it published them with QoS 0, and the link to the node of a subscriber was full",
            "Publish with QoS 1, or raise cluster.link_window; raftmq ctl doctor names slow links.",
        ),
        "shard_full" => (
            "it published them with QoS 0, and the node was overloaded",
            "Publish with QoS 1, or add nodes.",
        ),
        "publisher_moved" => (
            "it published them, and connected to another node while they were held up on a link",
            "raftmq ctl doctor names slow links. A persistent session repeats its QoS 1 and 2 messages.",
        ),
        "no_session" => (
            "its session had ended or moved when they arrived",
            "If the client is in a share group: keep at least two clients in the group.",
        ),
        other => (other, "Follow the client: raftmq ctl tail"),
    }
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
            (2, "once", "queue_full", 9),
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
    fn a_fleet_that_loses_messages_does_not_fill_the_list() {
        let names: Vec<_> = (0..50).map(|n| format!("c{n:02}")).collect();
        let losses: Vec<_> = names
            .iter()
            .map(|name| (0, name.as_str(), "queue_full", 100))
            .collect();
        assert_eq!(with_losses(&losses).len(), NAMED_MAX);
    }

    #[test]
    fn a_client_identifier_cannot_inject_a_line_break() {
        let found = with_losses(&[(0, "a\nb", "queue_full", 10)]);
        assert!(!found[0].message.contains('\n'), "{found:?}");
    }
}
