//! Parts of the memory budget, and the places for delayed messages, that are nearly used up, and the sessions that have
//! ended for that.

use std::time::Duration;

use raftmq_api_types::Severity;
use raftmq_config::measures::rounded_time;
use raftmq_mqtt::budget::{LENDER_FILL_PERCENT, Part, WARNING_PERCENT};

use super::Evidence;
use super::Finding;
use crate::cluster::evidence::answered;
use crate::node::MemoryPart;

const MIB: f64 = 1_048_576.0;
/// Machines of one type report slightly different memory. A share of this percentage of another counts as the same.
const SIMILAR_PERCENT: u64 = 90;
/// The end of an abandoned session is reported for a day, so that an operator sees the ends of the night.
const ABANDONED_SHOWN_MS: u64 = 86_400_000;

const ABANDONED_FIX: &str = "Look for clients that connect with a new identifier each time (raftmq ctl tail), and give \
    them a fixed one or a clean session. If real devices stay away after their first connection, raise \
    mqtt.max_table_bytes. If mqtt.session_expiry_default is set, no session ends early, and a full cluster state \
    refuses new ones.";

pub(super) fn findings(evidence: &Evidence) -> Vec<Finding> {
    let of_parts = Part::ALL.into_iter().flat_map(|it| of_part(evidence, it));
    let small = [Part::Queues, Part::Table]
        .into_iter()
        .find_map(|part| small_node(evidence, part));
    small
        .into_iter()
        .chain(of_parts)
        .chain(delayed(evidence))
        .chain(abandoned(evidence))
        .collect()
}

/// Names the node with the least memory for a replicated part, once its share matters.
fn small_node(evidence: &Evidence, part: Part) -> Option<Finding> {
    let accounts = || {
        answered(&evidence.nodes).filter_map(|(node, answer)| {
            let mut parts = answer.memory.as_ref()?.parts.iter();
            Some((
                node,
                parts.find(|account| account.name == part.name() && account.share_bytes > 0)?,
            ))
        })
    };
    let (node, smallest) = accounts().min_by_key(|(_, account)| account.share_bytes)?;
    let (_, largest) = accounts().max_by_key(|(_, account)| account.share_bytes)?;
    if percent(smallest.share_bytes, largest.share_bytes) >= SIMILAR_PERCENT
        || percent(smallest.used_bytes, smallest.share_bytes) < LENDER_FILL_PERCENT
    {
        return None;
    }
    let sets_limit = largest.limit_bytes <= smallest.share_bytes;
    let effect = match sets_limit {
        true => "It sets the limit of the whole cluster",
        false => "The others do not follow it, so it can run out of memory",
    };
    let [own, other, used] = [
        smallest.share_bytes,
        largest.share_bytes,
        smallest.used_bytes,
    ]
    .map(|bytes| bytes as f64 / MIB);
    let message = format!(
        "Node {} has {own:.1} MiB for the {}, another node has {other:.1} MiB, and {used:.1} MiB are in use. {effect}.",
        node.name,
        part.name()
    );
    let finding = Finding::new(Severity::Warning, "node_memory_small", message)
        .at(node.id)
        .shown_by("part", part.name())
        .shown_by("share_bytes", smallest.share_bytes)
        .shown_by("sets_limit", sets_limit)
        .fixed_by(
            "Before you delete anything, give this node the same node.max_memory, mqtt.max_queued_bytes and \
             mqtt.max_table_bytes as the others, and restart it.",
        );
    Some(finding)
}

/// The content of a part, and the remedy. Caches and connectors may fill their shares, and the rule `queues` reports the queues.
fn explained(part: Part) -> Option<(&'static str, &'static str)> {
    Some(match part {
        Part::Table => (
            "Sessions, subscriptions, wills, retained and delayed messages",
            "Delete retained and delayed messages, or end sessions that nobody needs. If all nodes have spare memory, \
             raise mqtt.max_table_bytes.",
        ),
        Part::Sessions => (
            "Messages for clients without a persistent session",
            "raftmq ctl clients --sort queue shows the slowest subscribers. Spread their load with a share group, or \
             raise node.max_memory.",
        ),
        Part::Connections => (
            "MQTT connections and their buffers",
            "Add nodes, lower mqtt.max_packet_size and mqtt.out_buffer, or raise node.max_memory.",
        ),
        Part::Replication => (
            "Changes on their way to other nodes or to the disk",
            "See whether a disk or the network is the bottleneck: raftmq ctl cluster --verbose. Otherwise publish \
             fewer large messages at once, or raise node.max_memory.",
        ),
        Part::Http => (
            "HTTP requests and answers",
            "Send fewer large requests at once, ask for smaller pages, or raise node.max_memory.",
        ),
        Part::Readers => (
            "Messages that persistent sessions have taken from streams",
            "raftmq ctl stream readers NAME shows the readers with messages in flight. Make them acknowledge, end their \
             sessions, or raise node.max_memory.",
        ),
        Part::Queues | Part::Caches | Part::Connectors => return None,
    })
}

fn percent(used: u64, limit: u64) -> u64 {
    used.saturating_mul(100) / limit.max(1)
}

fn of_part(evidence: &Evidence, part: Part) -> Vec<Finding> {
    let Some((content, remedy)) = explained(part) else {
        return Vec::new();
    };
    let filled = |account: &MemoryPart| percent(account.used_bytes, account.limit_bytes);
    let accounts = answered(&evidence.nodes).filter_map(|(node, answer)| {
        let mut parts = answer.memory.as_ref()?.parts.iter();
        Some((node, parts.find(|account| account.name == part.name())?))
    });
    let accounts = accounts.filter(|(_, account)| filled(account) >= WARNING_PERCENT);
    let finding = |account: &MemoryPart, place: &str| {
        let (used, limit) = (account.used_bytes as f64, account.limit_bytes as f64);
        let (used, limit) = (used / MIB, limit / MIB);
        let message = format!("{content} hold {used:.1} of {limit:.1} MiB{place}.");
        Finding::new(Severity::Warning, "memory_nearly_full", message)
            .shown_by("part", part.name())
            .shown_by("used_bytes", account.used_bytes)
            .shown_by("limit_bytes", account.limit_bytes)
            .shown_by("limited", account.limited)
            .fixed_by(format!("{remedy} See docs/reference/memory.md."))
    };
    if part == Part::Table {
        // Every node holds the same table.
        let fullest = accounts.max_by_key(|(_, account)| filled(account));
        return Vec::from_iter(fullest.map(|(_, account)| finding(account, "")));
    }
    accounts
        .map(|(node, account)| finding(account, &format!(" on node {}", node.name)).at(node.id))
        .collect()
}

fn delayed(evidence: &Evidence) -> Option<Finding> {
    let counts = answered(&evidence.nodes)
        .map(|(_, answer)| (answer.delayed_messages, answer.delayed_messages_max));
    let (count, limit) = counts
        .filter(|(_, limit)| *limit > 0)
        .max_by_key(|(count, limit)| percent(*count, *limit))?;
    (percent(count, limit) >= WARNING_PERCENT).then(|| {
        let message = format!("The cluster holds {count} of at most {limit} delayed messages.");
        Finding::new(Severity::Warning, "delayed_nearly_full", message)
            .shown_by("messages", count)
            .shown_by("max_messages", limit)
            .fixed_by(
                "At the limit, the delayed messages of all clients are refused. Delete those that nobody needs, or \
                 raise mqtt.max_delayed_messages on all nodes.",
            )
    })
}

fn abandoned(evidence: &Evidence) -> Option<Finding> {
    let answers = answered(&evidence.nodes).map(|(_, answer)| answer);
    let answer = answers.max_by_key(|answer| answer.abandoned_sessions)?;
    let count = answer.abandoned_sessions;
    let ago_ms = answer.last_abandoned_ago_ms;
    if count == 0 || ago_ms >= ABANDONED_SHOWN_MS {
        return None;
    }
    let message = format!(
        "The cluster state was nearly full, so abandoned sessions of MQTT 3 have ended early: {count} so far, the last \
         one {} ago. Their clients had connected only once.",
        rounded_time(Duration::from_millis(ago_ms))
    );
    let finding = Finding::new(Severity::Warning, "abandoned_sessions_ended", message)
        .shown_by("sessions", count)
        .shown_by("last_ago_ms", ago_ms)
        .fixed_by(ABANDONED_FIX);
    Some(finding)
}

#[cfg(test)]
mod tests {
    use super::super::testing::{codes, healthy, healthy_with, node};
    use super::*;
    use crate::node::MemoryState;

    /// The nodes of the findings if all three nodes use so many of a part's 100 bytes.
    fn found(part: Part, used_bytes: u64) -> Vec<Option<u64>> {
        let memory = MemoryState {
            budget_bytes: 1_000,
            parts: vec![MemoryPart {
                name: part.name().into(),
                used_bytes,
                limit_bytes: 100,
                limited: 0,
                share_bytes: 0,
            }],
        };
        let nodes = (1..=3).map(|id| node(id, |answer| answer.memory = Some(memory.clone())));
        let evidence = Evidence {
            nodes: nodes.collect(),
            ..healthy()
        };
        findings(&evidence).iter().map(|it| it.node_id).collect()
    }

    #[test]
    fn a_part_is_reported_from_80_percent_on_and_the_table_only_once() {
        assert_eq!(found(Part::Table, 79), []);
        assert_eq!(found(Part::Table, 80), [None]);
        assert_eq!(found(Part::Sessions, 130), [1, 2, 3].map(Some));
    }

    #[test]
    fn caches_may_be_full_and_the_queues_have_their_own_rule() {
        assert_eq!(found(Part::Caches, 100), []);
        assert_eq!(found(Part::Queues, 100), []);
    }

    #[test]
    fn the_end_of_abandoned_sessions_is_reported_for_a_day() {
        let found = |count, ago_ms| {
            findings(&healthy_with(2, |node| {
                node.abandoned_sessions = count;
                node.last_abandoned_ago_ms = ago_ms;
            }))
        };
        assert_eq!(found(0, 0), []);
        assert_eq!(found(7, ABANDONED_SHOWN_MS), []);
        let recent = found(7, ABANDONED_SHOWN_MS - 1);
        assert_eq!(codes(&recent), ["abandoned_sessions_ended"]);
        assert_eq!(recent[0].evidence["sessions"], 7);
    }

    #[test]
    fn delayed_messages_are_reported_near_their_limit() {
        let found = |counts| {
            findings(&healthy_with(2, |node| {
                (node.delayed_messages, node.delayed_messages_max) = counts;
            }))
        };
        assert_eq!(found((79, 100)), []);
        assert_eq!(found((5, 0)), []);
        assert_eq!(codes(&found((80, 100))), ["delayed_nearly_full"]);
    }
}
