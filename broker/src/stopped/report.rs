//! Tells the operator how recent the data of a stopped node is.

use raftmq_config::measures::rounded_time;
use raftmq_store::{LogEnd, StoppedNode};
use raftmq_telemetry::clock::machine_clock_ms;
use raftmq_tools::ctl::output::{count, list, printable, shown_ms};
use std::time::Duration;

/// The node, the end of each of its logs, and the known losses.
pub(super) fn recency(node: &StoppedNode) -> String {
    let (identity, now_ms) = (node.identity(), machine_clock_ms());
    let mut text = format!(
        "node: {} of cluster {}\nmembers: {}\n",
        identity.node_id,
        printable(identity.cluster_id.as_deref().unwrap_or_default()),
        list(&node.members()),
    );
    let ends = [("table", node.table_end()), ("queues", node.queues_end())];
    for (name, end) in ends {
        text += &format!("{name}: {}\n", position(end, now_ms));
    }
    text
}

fn position(end: LogEnd, now_ms: u64) -> String {
    let entry = format!("term {}, entry {}", end.term, end.index);
    match shown_ms(end.changed_at_ms).filter(|_| end.changed_at_ms != 0) {
        Some(time) => {
            let age = rounded_time(Duration::from_millis(
                now_ms.saturating_sub(end.changed_at_ms),
            ));
            format!("{entry}, last change {time} ({age} ago)")
        }
        None => entry,
    }
}

/// Sentences about the data that this copy lacks, or may lack.
pub(super) fn gaps(node: &StoppedNode) -> Vec<String> {
    let mut sentences = Vec::new();
    if node.members() != [node.identity().node_id] {
        sentences.push(
            "Writes that the cluster accepted without this node are missing, also acknowledged ones."
                .to_owned(),
        );
    }
    let lost = node.table_end().lost_entries + node.queues_end().lost_entries;
    if let Some(damage) = damage(node) {
        sentences.push(format!("With --salvage: {damage}."));
    } else if lost > 0 {
        let lost = count(lost, "entry", "entries");
        sentences.push(format!(
            "The end of the log is damaged: it has lost {lost}."
        ));
    }
    if let stranded @ 1.. = node.messages_without_session() {
        let stranded = count(stranded, "queued message", "queued messages");
        sentences.push(format!(
            "Left out: {stranded} for sessions that this node's cluster state does not know yet."
        ));
    }
    sentences
}

fn damage(node: &StoppedNode) -> Option<String> {
    let stranded = node.table_end().stranded_entries + node.queues_end().stranded_entries;
    let later = count(stranded, "later entry", "later entries");
    (stranded > 0).then(|| format!("the log is damaged, and the data lacks {later}"))
}

/// Refuses a directory whose log goes on behind damage that no snapshot covers.
pub(super) fn check_is_whole(node: &StoppedNode) -> Result<(), raftmq_tools::ctl::Failure> {
    match damage(node) {
        None => Ok(()),
        Some(damage) => Err(super::failed(format!(
            "{damage}. Use the directory of another member. To save the data from before the damage, copy the \
             directory, and give --salvage"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_has_an_age_only_if_the_log_carries_a_time() {
        let mut end = LogEnd {
            term: 3,
            index: 70,
            ..LogEnd::default()
        };
        assert_eq!(position(end, 9_000), "term 3, entry 70");
        end.changed_at_ms = 1_000;
        for (now_ms, age) in [(0, "0 s"), (601_000, "10 min"), (259_201_000, "3 days")] {
            let shown = position(end, now_ms);
            assert!(shown.ends_with(&format!("({age} ago)")), "{shown}");
        }
    }
}
